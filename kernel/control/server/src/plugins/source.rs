//! The source of the components that Plugin objects name by an image. The server knows no registry; the program that starts it
//! brings one.
use futures::future::BoxFuture;
use std::fmt::Debug;

/// Credentials for one pull. They have no `Debug`, so that no log shows them.
#[derive(Clone, PartialEq, Eq)]
pub enum RegistryCredentials {
    /// The `.dockerconfigjson` or `.dockercfg` of a pull secret.
    Config(Vec<u8>),
    /// Base64 of `user:password`, from the user who loads a plugin.
    Entry(String),
}

/// A component and its origin.
pub struct PulledComponent {
    /// Digest of the manifest that the image's name refers to.
    pub image_digest: String,
    pub bytes: Vec<u8>,
}

/// The reason why a source has no component for an image.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PullError {
    /// The name is wrong, or the registry does not deliver a component.
    #[error("{0}")]
    Image(String),
    /// None of the cluster's keys has signed it.
    #[error("{0}")]
    Signature(String),
}

/// Pulls components. Each call tries the credentials in their order, and then the source's own.
pub trait PluginSource: Debug + Send + Sync {
    /// Returns true if [`PluginSource::pull`] accepts only signed components. The server then refuses uploads.
    fn requires_signatures(&self) -> bool;

    /// Returns true for a component that this binary carries for one of its commands. Its upload needs no signature.
    fn is_built_in(&self, _component: &[u8]) -> bool {
        false
    }

    /// Checks the syntax of an image's name.
    ///
    /// # Errors
    /// What is wrong with it.
    fn check_name(&self, image: &str) -> Result<(), PullError>;

    /// Pulls a component of at most `limit` bytes.
    fn pull<'a>(
        &'a self,
        image: &'a str,
        credentials: &'a [RegistryCredentials],
        limit: usize,
    ) -> BoxFuture<'a, Result<PulledComponent, PullError>>;

    /// Returns the digest of the manifest that an image's name refers to now.
    fn resolve<'a>(
        &'a self,
        image: &'a str,
        credentials: &'a [RegistryCredentials],
    ) -> BoxFuture<'a, Result<String, PullError>>;
}
