//! `plugin install`: applies the `manifests.yaml` of a directory, and activates each of its `.wasm` files.
//!
//! A new plugin also gets the grants in its file `NAME.grants`. An installed one keeps its grants and its config.
use super::{
    ActivationArgs, LoadArgs, WriteArgs, load,
    registry::{RegistryArgs, SCHEME, name_of},
};
use crate::commands::apply::write_each;
use anyhow::{Context, Result, ensure};
use clap::Args;
use sampan_api::{Key, plugin, views::Plugin};
use sampan_authoring::package;
use sampan_manifests::manifest::Files;
use sampan_session::{Session, WriteOptions};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan plugin install gatekeeper            # from the package
  sampan plugin install plugins/gatekeeper    # in a clone
  sampan plugin install oci://registry.example/gatekeeper:0.4")]
pub struct InstallArgs {
    /// Name of an optional plugin, oci://IMAGE, or a path with '/' to its directory; a script `build` there is run first
    name: String,
    #[command(flatten)]
    registry: RegistryArgs,
    #[command(flatten)]
    waiting: ActivationArgs,
}

pub async fn run(args: InstallArgs, session: &Session) -> Result<()> {
    let pulled;
    let directory = if let Some(image) = args.name.strip_prefix(SCHEME) {
        pulled = tempfile::tempdir().context("cannot create a temporary directory")?;
        args.registry.pull(image, pulled.path()).await?;
        pulled.path().to_owned()
    } else {
        ensure!(
            !args.registry.is_given(),
            "--plain-http and --registry-ca are for oci://IMAGE"
        );
        package::directory(&args.name)?
    };
    let components = package::components(&directory)?;

    let mut files = Files::default();
    files
        .filename
        .push(directory.join(package::MANIFESTS).display().to_string());
    write_each(&files, "applied", &WriteArgs::default(), session, async |doc| {
        session.apply(&doc.value, WriteOptions::default()).await
    })
    .await?;

    for file in components {
        let name = name_of(&file.file_stem().unwrap_or_default().to_string_lossy());
        let (grant, plugin_config) = match session.find(&Key::new(plugin::RESOURCE, "", &name)).await? {
            Some(installed) => {
                let config = Plugin::new(&installed.value).spec().config();
                (Vec::new(), config.is_object().then(|| config.to_string()))
            }
            None => (package::first_grants(&file)?, None),
        };
        let plugin = LoadArgs {
            grant,
            plugin_config,
            file,
            replace: true,
            activate: true,
            waiting: args.waiting,
            ..LoadArgs::default()
        };
        load(plugin, session).await.context("the installation is incomplete")?;
    }
    Ok(())
}
