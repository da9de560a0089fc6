//! Plugins in registries: `plugin push`, and the argument `oci://…` of `plugin load` and `plugin install`.
use anyhow::{Context, Result};
use clap::Args;
use sampan_api::rpc::PluginHeader;
use sampan_authoring::{component, package};
use sampan_oci::{Auth, PullOptions, Reference, artifact};
use sampan_output::progress::{self, size};
use std::path::{Path, PathBuf};

pub const SCHEME: &str = "oci://";

/// The size limit of all files that `plugin install` pulls.
const MAX_PACKAGE_BYTES: u64 = 256 << 20;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan plugin push my-policy.wasm registry.example/policies/mine:1.0
  sampan plugin push plugins/gatekeeper registry.example/gatekeeper:0.4    # for `plugin install`

The credentials are those of `docker login`.
The output is the image with its digest, for spec.image and for `cosign sign`.")]
pub struct PushArgs {
    /// Path to the plugin's .wasm file, or to a directory as `plugin install` takes it
    file: PathBuf,
    /// Name of the image, with its tag
    image: String,
    #[command(flatten)]
    registry: RegistryArgs,
}

#[derive(Debug, Args)]
pub struct RegistryArgs {
    /// Access the registry without TLS
    #[arg(long)]
    plain_http: bool,
    /// File with CA certificates of the registry, in PEM
    #[arg(long, value_name = "FILE")]
    registry_ca: Vec<PathBuf>,
}

impl RegistryArgs {
    pub fn is_given(&self) -> bool {
        self.plain_http || !self.registry_ca.is_empty()
    }

    fn options(self, image: &Reference) -> PullOptions {
        // It fails only if a provider is installed already.
        sampan_tls::install_provider();
        PullOptions {
            auth: Auth::of_user(),
            extra_ca: self.registry_ca,
            plain_http: Vec::from_iter(self.plain_http.then(|| image.registry().to_owned())),
            ..PullOptions::default()
        }
    }

    /// Pulls the files of a pushed directory into another.
    pub async fn pull(self, image: &str, directory: &Path) -> Result<()> {
        let reference = image.parse()?;
        let spinner = progress::spinner(&format!("pulling {image}"));
        let files = artifact::files::pull(&reference, MAX_PACKAGE_BYTES, &self.options(&reference)).await;
        spinner.finish_and_clear();
        let mut files = files?.into_iter();
        files.try_for_each(|(name, bytes)| {
            std::fs::write(directory.join(&name), bytes).with_context(|| format!("cannot store {name}"))
        })
    }
}

/// Publishes a component, or the files of a directory, as an OCI artifact.
///
/// # Errors
/// If the file is no WebAssembly, or the registry does not accept it.
pub async fn push(args: PushArgs) -> Result<()> {
    let image: Reference = args.image.strip_prefix(SCHEME).unwrap_or(&args.image).parse()?;
    let options = args.registry.options(&image);
    let spinner = |bytes: usize| progress::spinner(&format!("pushing {} ({})", image.familiar(), size(bytes as u64)));
    let (spinner, pushed) = if args.file.is_dir() {
        let files = package::files(&args.file)?;
        (
            spinner(files.values().map(Vec::len).sum()),
            artifact::files::push(&image, files, &options).await,
        )
    } else {
        let bytes = component::read_unbundled(&args.file)?;
        (
            spinner(bytes.len()),
            artifact::push(&image, bytes, &args.file, &options).await,
        )
    };
    spinner.finish_and_clear();
    let digest = pushed.with_context(|| format!("cannot push {}", args.file.display()))?;
    println!("{}@{digest}", image.familiar());
    Ok(())
}

/// Returns the bytes to upload for the argument of `plugin load`, and a header with the default name. An image has no bytes: the
/// header names it with the user's credentials, and the server pulls it.
///
/// # Errors
/// If the file or the credentials cannot be read, or the image's name is invalid.
pub async fn upload_of(file: &Path) -> Result<(PluginHeader, Vec<u8>)> {
    let Some(image) = file.to_str().and_then(|text| text.strip_prefix(SCHEME)) else {
        let header = PluginHeader {
            name: name_of(&file.file_stem().unwrap_or_default().to_string_lossy()),
            ..PluginHeader::default()
        };
        return Ok((header, component::read(file)?));
    };
    let reference: Reference = image.parse()?;
    let (auth, _) = Auth::of_user().entry(&reference).await?;
    let header = PluginHeader {
        name: name_of(reference.repository().rsplit('/').next().unwrap_or_default()),
        image: image.to_owned(),
        auth: auth.unwrap_or_default(),
        ..PluginHeader::default()
    };
    Ok((header, Vec::new()))
}

/// Returns the default name of a plugin, from the stem of its file or the end of its repository.
pub fn name_of(stem: &str) -> String {
    stem.replace('_', "-").to_lowercase()
}
