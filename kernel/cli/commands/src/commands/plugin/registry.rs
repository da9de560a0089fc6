//! Plugins in registries: `plugin push`, and the argument `oci://…` of `plugin load`.
use anyhow::{Context, Result};
use clap::Args;
use sampan_api::rpc::PluginHeader;
use sampan_authoring::component;
use sampan_oci::{Auth, PullOptions, Reference, artifact};
use sampan_output::progress::{self, size};
use std::path::{Path, PathBuf};

const SCHEME: &str = "oci://";

#[derive(Debug, Args)]
#[command(after_help = "Example:
  sampan plugin push my-policy.wasm registry.example/policies/mine:1.0

The credentials are those of `docker login`.
The output is the image with its digest, for spec.image and for `cosign sign`.")]
pub struct PushArgs {
    /// Path to the plugin's .wasm file
    file: PathBuf,
    /// Name of the image, with its tag
    image: String,
    /// Access the registry without TLS
    #[arg(long)]
    plain_http: bool,
    /// File with CA certificates of the registry, in PEM
    #[arg(long, value_name = "FILE")]
    registry_ca: Vec<PathBuf>,
}

/// Publishes a component as an OCI artifact.
///
/// # Errors
/// If the file is no WebAssembly, or the registry does not accept it.
pub async fn push(args: PushArgs) -> Result<()> {
    let image: Reference = args.image.strip_prefix(SCHEME).unwrap_or(&args.image).parse()?;
    let bytes = component::read_unbundled(&args.file)?;
    // It fails only if a provider is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let options = PullOptions {
        auth: Auth::of_user(),
        extra_ca: args.registry_ca,
        plain_http: Vec::from_iter(args.plain_http.then(|| image.registry().to_owned())),
        ..PullOptions::default()
    };
    let spinner = progress::spinner(&format!("pushing {} ({})", image.familiar(), size(bytes.len() as u64)));
    let pushed = artifact::push(&image, bytes, &args.file, &options).await;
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
