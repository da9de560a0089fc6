//! The flags with this machine's credentials for image registries.
use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use sampan_agent::RegistrySettings;
use sampan_images::{Auth, CredentialProvider, Verification};
use sampan_manifests::manifest;
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

#[derive(Debug, Args)]
pub struct RegistryAuthArgs {
    /// Docker config file with credentials for image registries
    #[arg(long, value_name = "FILE")]
    registry_auth: Option<PathBuf>,
    /// The kubelet's CredentialProviderConfig, or a directory of them: programs that give credentials for image registries
    #[arg(long, value_name = "PATH", requires = "image_credential_provider_bin_dir")]
    image_credential_provider_config: Option<PathBuf>,
    /// Directory with the programs of the image credential providers
    #[arg(long, value_name = "DIR", requires = "image_credential_provider_config")]
    image_credential_provider_bin_dir: Option<PathBuf>,
    /// The present images that a pod may use without credentials for them: NeverVerify (all), NeverVerifyPreloadedImages (built
    /// and loaded ones), NeverVerifyAllowlistedImages or AlwaysVerify
    #[arg(long, value_name = "POLICY", default_value = Verification::default().name())]
    image_pull_credentials_verification_policy: String,
    /// Repositories for NeverVerifyAllowlistedImages, as in 'example.com/web,example.com/team/*'
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    preloaded_images_verification_allowlist: Vec<String>,
}

impl RegistryAuthArgs {
    /// # Errors
    /// If the policy is invalid, or the providers' config cannot be read or is invalid.
    pub fn add_to(self, settings: RegistrySettings) -> Result<RegistrySettings> {
        Ok(RegistrySettings {
            verification: self.verification()?,
            auth: self.auth()?,
            ..settings
        })
    }

    fn verification(&self) -> Result<Verification> {
        let policy = &self.image_pull_credentials_verification_policy;
        Verification::parse(policy, &self.preloaded_images_verification_allowlist)
            .context("--image-pull-credentials-verification-policy")
    }

    fn auth(self) -> Result<Auth> {
        let Some((config, dir)) = self
            .image_credential_provider_config
            .zip(self.image_credential_provider_bin_dir)
        else {
            return Ok(self.registry_auth.map_or(Auth::Anonymous, Auth::ConfigFile));
        };
        let providers = read_providers(&config, &std::path::absolute(dir)?);
        let providers = providers.context("--image-credential-provider-config")?;
        Ok(Auth::Providers(providers.into(), self.registry_auth))
    }
}

fn read_providers(config: &Path, dir: &Path) -> Result<Vec<CredentialProvider>> {
    let mut providers = Vec::new();
    for path in files(config).with_context(|| format!("cannot read {}", config.display()))? {
        let name = path.display().to_string();
        let file = File::open(path).with_context(|| format!("cannot read {name}"))?;
        for document in manifest::parse_file(&name, &manifest::read_text(file, &name)?)? {
            let found = CredentialProvider::all_of(&document.value, dir)
                .map_err(|error| anyhow!("{name}:{}: {error}", document.positions.nearest(&error.field).0))?;
            providers.extend(found);
        }
    }
    ensure!(!providers.is_empty(), "{} names no provider", config.display());
    Ok(providers)
}

fn files(config: &Path) -> io::Result<Vec<PathBuf>> {
    if !config.is_dir() {
        return Ok(vec![config.to_owned()]);
    }
    let paths = fs::read_dir(config)?.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| {
        path.extension()
            .is_some_and(|end| end == "json" || end == "yaml" || end == "yml")
    });
    paths.sort();
    Ok(paths)
}
