//! Pulls the images of Plugin objects for the server, with this machine's settings for registries.
use futures::{FutureExt, future::BoxFuture};
use sampan_images::{
    Auth, ImageError, PublicKey, PullOptions, Reference,
    artifact::{self, ArtifactError},
};
use sampan_server::{PluginSource, PullError, PulledComponent, RegistryCredentials};
use std::path::PathBuf;

/// The registries as a source of plugins.
#[derive(Debug)]
pub(super) struct PluginImages {
    pub options: PullOptions,
    /// Unless this is empty, one of the keys must have signed each image.
    pub keys: Vec<PublicKey>,
}

/// Reads the files of `--plugin-key`.
pub(super) fn read_keys(files: &[PathBuf]) -> Result<Vec<PublicKey>, ImageError> {
    let keys: Result<Vec<Vec<PublicKey>>, ImageError> = files.iter().map(|file| PublicKey::read_all(file)).collect();
    Ok(keys?.concat())
}

fn reference(image: &str) -> Result<Reference, PullError> {
    let name = image.strip_prefix("oci://").unwrap_or(image);
    name.parse()
        .map_err(|error: ImageError| PullError::Image(error.to_string()))
}

impl PluginImages {
    /// Makes a request with each of the credentials, and then with the machine's own, until the registry accepts some.
    async fn with_credentials<T, F>(
        &self,
        image: &Reference,
        credentials: &[RegistryCredentials],
        request: impl Fn(PullOptions) -> F,
    ) -> Result<T, PullError>
    where
        F: Future<Output = Result<T, ArtifactError>>,
    {
        let mut auths = Vec::new();
        for given in credentials {
            match given {
                RegistryCredentials::Config(config) => auths.extend(Auth::Config(config.clone()).alternatives(image)),
                RegistryCredentials::Entry(entry) => auths.push(Auth::Entry(entry.clone())),
            }
        }
        auths.push(self.options.auth.clone());

        let mut refusal = None;
        for auth in auths {
            let options = PullOptions {
                auth,
                ..self.options.clone()
            };
            match request(options).await {
                Ok(answer) => return Ok(answer),
                // Some registries answer a caller without access as if the image did not exist.
                Err(ArtifactError::Image(error @ (ImageError::Unauthorized { .. } | ImageError::NotFound { .. }))) => {
                    refusal = refusal.or(Some(error.to_string()));
                }
                Err(ArtifactError::Image(error)) => return Err(PullError::Image(error.to_string())),
                Err(error) => return Err(PullError::Signature(error.to_string())),
            }
        }
        Err(PullError::Image(refusal.unwrap_or_default()))
    }
}

impl PluginSource for PluginImages {
    fn requires_signatures(&self) -> bool {
        !self.keys.is_empty()
    }

    fn is_built_in(&self, component: &[u8]) -> bool {
        component == sampan_builtin::FEDERATION_CONTROLLER
    }

    fn check_name(&self, image: &str) -> Result<(), PullError> {
        reference(image).map(drop)
    }

    fn pull<'a>(
        &'a self,
        image: &'a str,
        credentials: &'a [RegistryCredentials],
        limit: usize,
    ) -> BoxFuture<'a, Result<PulledComponent, PullError>> {
        async move {
            let image = &reference(image)?;
            let request = |mut options: PullOptions| async move {
                options.max_blob = limit as u64;
                artifact::pull(image, &options, &self.keys).await
            };
            let pulled = self.with_credentials(image, credentials, request).await?;
            Ok(PulledComponent {
                image_digest: pulled.digest.to_string(),
                bytes: pulled.component,
            })
        }
        .boxed()
    }

    fn resolve<'a>(
        &'a self,
        image: &'a str,
        credentials: &'a [RegistryCredentials],
    ) -> BoxFuture<'a, Result<String, PullError>> {
        async move {
            let image = &reference(image)?;
            let request = |options: PullOptions| async move {
                let digest = artifact::resolve(image, &options).await;
                digest.map_err(ArtifactError::Image)
            };
            Ok(self.with_credentials(image, credentials, request).await?.to_string())
        }
        .boxed()
    }
}
