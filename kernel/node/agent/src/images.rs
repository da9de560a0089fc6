//! Provides images for containers: pulls, unpacking, compilation, and which pod uses which image.
mod loads;
mod source;

use crate::{
    compiled_images::{CannotRun, Compilation, CompiledImages},
    config::AgentConfig,
    image_peers::ImagePeers,
    pinned_code::PinnedCode,
    reconcile,
};
use futures::FutureExt;
use loads::Loads;
use parking_lot::Mutex;
use sampan_client::ControlPlane;
use sampan_images::{
    Auth, Digest, Image, ImageError, Kind, NodeOptions, Prepared, Progress, PullOptions, Reference, Store, Verification,
};
use sampan_tls::Credentials;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// The node's images. Clones share them.
#[derive(Clone)]
pub struct Images {
    pub store: Store,
    options: Arc<PullOptions>,
    verification: Arc<Verification>,
    pub compiled: CompiledImages,
    pub pinned: Arc<PinnedCode>,
    pub loads: Arc<Loads>,
    /// Manifests whose images are already unpacked.
    ready: Arc<Mutex<HashSet<Digest>>>,
    rootless: bool,
    peers: Option<ImagePeers>,
    builtin: &'static [(&'static str, &'static [u8])],
    /// Manifests in use, by pod uid.
    used: Arc<Mutex<HashMap<String, HashSet<Digest>>>>,
}

/// An image that is present, with the milliseconds and bytes of its pull if it was pulled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PresentImage {
    pub image: reconcile::Image,
    pub pulled: Option<(u64, u64)>,
    /// A warning for the user, although the image can be used.
    pub warning: Option<String>,
}

/// A pod's claim to an image.
#[derive(Default)]
pub struct PullRights {
    /// Tried before the node's own credentials.
    pub auths: Vec<Auth>,
    /// True if the pod has had the present image, and keeps it without credentials.
    pub has_had_image: bool,
    /// True if the pod has had an image of this name, and so needs neither a server nor a registry to start again.
    pub is_restart: bool,
}

/// Why an image is unavailable, with Kubernetes' reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImagePullError {
    pub reason: &'static str,
    pub message: String,
}

impl ImagePullError {
    fn new(reason: &'static str, cause: &impl std::fmt::Display) -> Self {
        let message = cause.to_string();
        ImagePullError { reason, message }
    }
}

/// Why a present image is not ready for pods.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    #[error(transparent)]
    Store(#[from] ImageError),
    #[error("image {0} is stored, but {1}")]
    Wasm(String, CannotRun),
}

impl Images {
    /// Wraps an image store, with the agent's settings for registries.
    pub fn new(store: Store, config: &AgentConfig) -> Self {
        Images {
            store,
            options: Arc::new(config.registries.pull_options()),
            verification: Arc::new(config.registries.verification.clone()),
            compiled: CompiledImages::new(config),
            pinned: Arc::new(PinnedCode::new(&config.cache)),
            loads: Arc::default(),
            ready: Arc::default(),
            rootless: config.rootless,
            peers: None,
            builtin: config.builtin_images,
            used: Arc::default(),
        }
    }

    /// Lets the pulls for pods fetch from other nodes.
    pub fn with_peers(self, plane: &ControlPlane, credentials: &Arc<Credentials>) -> Self {
        let peers = Some(ImagePeers {
            plane: plane.clone(),
            credentials: credentials.clone(),
        });
        Images { peers, ..self }
    }

    /// Ensures that the image which a name means is present, and that the pod may use it. `pulling` is called before a registry is
    /// contacted.
    ///
    /// # Errors
    /// If the image is unavailable.
    pub async fn ensure(
        &self,
        name: &str,
        policy: &str,
        rights: PullRights,
        pulling: impl FnOnce() + Send,
    ) -> Result<PresentImage, ImagePullError> {
        let reference: Reference = name
            .parse()
            .map_err(|error: ImageError| ImagePullError::new("InvalidImageName", &error))?;
        let provided = self.store.provide_builtin(&reference, self.builtin).await;
        let warning = provided.map_err(|error| ImagePullError::new("ErrImagePull", &error))?;

        let request = source::Request {
            images: self,
            name,
            reference: &reference,
            policy,
            rights,
        };
        let mut ensured = request.ensure(pulling).await?;
        ensured.warning = warning.or(ensured.warning);

        let ready = self.unpack(&reference).await;
        ready.map_err(|error| ImagePullError::new("ErrImagePull", &error))?;
        Ok(ensured)
    }

    /// Pulls with each of the credentials in turn, and then with the node's own.
    async fn pull(&self, name: &str, reference: &Reference, auths: Vec<Auth>) -> Result<Image, ImageError> {
        let find = |manifest| match self.peers.clone() {
            Some(peers) => peers.of_manifest(name.to_owned(), manifest).boxed(),
            None => std::future::ready(Vec::new()).boxed(),
        };
        let node = NodeOptions {
            unpacks: !self.rootless,
            peers: Some(&find),
        };
        let mut refused = None;
        let auths: Vec<Auth> = auths
            .into_iter()
            .flat_map(|auth| auth.alternatives(reference))
            .collect();
        for auth in auths {
            let options = PullOptions {
                auth,
                ..(*self.options).clone()
            };
            match self.store.pull_on_node(reference, &options, node, &|_| {}).await {
                Err(error @ (ImageError::Unauthorized { .. } | ImageError::NotFound { .. })) => refused = Some(error),
                result => return result,
            }
        }
        match self.store.pull_on_node(reference, &self.options, node, &|_| {}).await {
            Err(error @ ImageError::Unauthorized { .. }) => Err(refused.unwrap_or(error)),
            result => result,
        }
    }

    /// Pulls an image on a user's request, and reports to `progress`.
    pub async fn pull_for(
        &self,
        reference: &Reference,
        auth: Option<Auth>,
        progress: impl Fn(Progress) + Send + Sync,
    ) -> Result<Image, ImageError> {
        let mut options = (*self.options).clone();
        if let Some(auth) = auth {
            options.auth = auth;
        }
        let node = NodeOptions {
            unpacks: !self.rootless,
            peers: None,
        };
        self.store.pull_on_node(reference, &options, node, &progress).await
    }

    /// Returns the `imageID` of a present image.
    pub fn id(&self, name: &str) -> Option<String> {
        let reference = name.parse().ok()?;
        Some(ensured(&reference, &self.store.resolve(&reference)?, None).image.id)
    }

    /// Returns the kind of an image, or `None` if it is not present.
    pub fn kind(&self, name: &str) -> Option<Kind> {
        Some(self.store.resolve(&name.parse().ok()?)?.kind)
    }

    /// Unpacks or compiles a present image in advance, so that no pod waits for it.
    pub async fn make_ready(&self, reference: &Reference) -> Result<(), NotReady> {
        self.unpack(reference).await?;
        self.compile(&reference.to_string(), "", |_| {}).await
    }

    async fn unpack(&self, reference: &Reference) -> Result<(), ImageError> {
        let present = self.store.resolve(reference);
        if let Some(image) = &present
            && (self.ready.lock().contains(&image.manifest) || (image.kind == Kind::Container && self.rootless))
        {
            // Unpacking needs root. That containers need root, too, is reported when one is started.
            return Ok(());
        }
        let manifest = self.store.prepare(reference).await?.digest();
        self.ready.lock().insert(manifest);
        Ok(())
    }

    /// Checks and compiles a present image if it is Wasm.
    ///
    /// # Errors
    /// See [`NotReady`].
    pub async fn compile(
        &self,
        name: &str,
        namespace: &str,
        progress: impl Fn(Compilation) + Send + Sync,
    ) -> Result<(), NotReady> {
        let reference: Reference = name.parse()?;
        let is_done = |image: Image| image.kind == Kind::Container || self.compiled.contains(&image.manifest);
        if self.store.resolve(&reference).is_some_and(is_done) {
            return Ok(());
        }
        let prepared = self.store.prepare(&reference).await?;
        let compiled = self.compiled.compile(&prepared, namespace, progress).await;
        compiled
            .map(drop)
            .map_err(|error| NotReady::Wasm(reference.familiar(), error))
    }

    /// Prepares an image for a pod, and records that the pod uses it.
    pub async fn prepare(&self, name: &str, uid: &str) -> Result<Prepared, ImageError> {
        let prepared = self.store.prepare(&name.parse()?).await?;
        self.used
            .lock()
            .entry(uid.to_owned())
            .or_default()
            .insert(prepared.digest());
        Ok(prepared)
    }

    /// Records the images of a pod that was adopted from an earlier agent.
    pub fn keep(&self, uid: &str, manifests: impl IntoIterator<Item = Digest>) {
        self.used.lock().entry(uid.to_owned()).or_default().extend(manifests);
    }

    /// Returns the manifests that a pod uses.
    pub fn used_by(&self, uid: &str) -> Vec<Digest> {
        self.used.lock().get(uid).into_iter().flatten().copied().collect()
    }

    /// Forgets the images of a pod that is gone.
    pub fn release(&self, uid: &str) {
        self.used.lock().remove(uid);
    }

    /// Removes the pulled image of that name, if any, and content without a name. Returns the freed bytes.
    pub async fn collect(&self, name: Option<&str>, needed: &HashSet<Digest>) -> Result<u64, ImageError> {
        if let Some(name) = name {
            self.store.forget_pulled(name, needed).await?;
        }
        let removed = self.store.collect(needed).await?;
        self.ready
            .lock()
            .retain(|manifest| !removed.manifests.contains(manifest));
        self.compiled.forget(&removed.manifests);
        Ok(removed.freed_bytes)
    }

    /// Returns the manifests that any pod uses.
    pub fn used(&self) -> HashSet<Digest> {
        self.used.lock().values().flatten().copied().collect()
    }
}

fn ensured(reference: &Reference, image: &Image, pulled: Option<(u64, u64)>) -> PresentImage {
    let id = format!("{}@{}", reference.name(), image.digest);
    PresentImage {
        image: reconcile::Image {
            name: reference.familiar(),
            id,
        },
        pulled,
        warning: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn images() -> (tempfile::TempDir, Images) {
        let dir = tempfile::tempdir().unwrap();
        let config = AgentConfig::new(dir.path().to_owned(), "n1", "https://127.0.0.1:1");
        let images = Images::new(Store::open(dir.path().join("images")).unwrap(), &config);
        (dir, images)
    }

    #[tokio::test]
    async fn a_built_image_does_where_no_registry_answers() {
        sampan_tls::install_provider();
        let (dir, images) = images();
        let path = dir.path().join("empty.wasm");
        std::fs::write(&path, b"\0asm\x0d\0\x01\0").unwrap();
        let name = "localhost:1/hello:latest";
        let source = sampan_images::BuildSource::Wasm { path };
        images.store.build(&name.parse().unwrap(), source).await.unwrap();
        let present = images
            .ensure(name, "IfNotPresent", PullRights::default(), || {
                panic!("nothing is pulled")
            })
            .await
            .unwrap();
        assert_eq!((present.warning, present.pulled), (None, None));
        let asked = std::sync::atomic::AtomicBool::new(false);
        let pulling = || asked.store(true, std::sync::atomic::Ordering::Relaxed);
        let kept = images
            .ensure(name, "Always", PullRights::default(), pulling)
            .await
            .unwrap();
        assert!(kept.warning.unwrap().contains("cannot reach registry localhost:1"));
        assert!(asked.into_inner());
        let missing = images
            .ensure("localhost:1/none:1", "Always", PullRights::default(), || {})
            .await
            .unwrap_err();
        assert_eq!(missing.reason, "ErrImagePull");
    }

    #[tokio::test]
    async fn a_pulled_image_stands_in_for_its_registry_only_at_a_restart_or_by_its_digest() {
        sampan_tls::install_provider();
        let (dir, images) = images();
        let (path, name) = (dir.path().join("empty.wasm"), "localhost:1/hello:latest");
        std::fs::write(&path, b"\0asm\x0d\0\x01\0").unwrap();
        let source = sampan_images::BuildSource::Wasm { path };
        let built = images
            .store
            .build(&"localhost:1/hello:built".parse().unwrap(), source)
            .await;
        let mut image = built.unwrap();
        image.pulled = true;
        let image = images.store.rename(image, &name.parse().unwrap()).await.unwrap();

        let ensure = async |name: &str, is_restart| {
            let rights = PullRights {
                is_restart,
                ..PullRights::default()
            };
            images.ensure(name, "Always", rights, || {}).await
        };
        let error = ensure(name, false).await.unwrap_err();
        assert_eq!(error.reason, "ErrImagePull");
        assert!(error.message.contains("cannot reach registry"), "{error:?}");
        ensure(name, true).await.unwrap();
        ensure(&format!("localhost:1/hello@{}", image.digest), false)
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn a_missing_builtin_image_comes_from_the_binary() {
        const WASM: &[u8] = b"\0asm\x0d\0\x01\0";
        let (_dir, mut images) = images();
        images.builtin = &[("localhost/sampan/tool", WASM)];
        let ensure = async |name: &str| images.ensure(name, "Never", PullRights::default(), || {}).await;
        let own = sampan_images::builtin_name(images.builtin[0]);
        assert_eq!(ensure(&own).await.unwrap().warning, None);
        let of_other_version = ensure("localhost/sampan/tool:0123456789ab").await.unwrap();
        assert!(of_other_version.warning.unwrap().contains(&own));
        assert!(ensure("localhost/sampan/other:0123456789ab").await.is_err());
    }

    #[tokio::test]
    async fn an_import_that_cannot_be_linked_is_named() {
        let (dir, images) = images();
        let path = dir.path().join("odd.wasm");
        // A module that imports the global `env::sun` and the function `env::moon`, which it exports as `_start`.
        let module = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x02\x17\x02\x03env\x03sun\x03\x7f\0\x03env\x04moon\0\0\
            \x07\x0a\x01\x06_start\0\0";
        std::fs::write(&path, module).unwrap();
        let (name, source) = ("odd:1".parse().unwrap(), sampan_images::BuildSource::Wasm { path });
        images.store.build(&name, source).await.unwrap();
        let error = images.make_ready(&name).await.unwrap_err().to_string();
        assert!(
            error.contains("odd:1 is stored, but cannot run") && error.contains("sun"),
            "{error}"
        );
    }

    #[tokio::test]
    async fn an_unavailable_image_has_a_reason() {
        let (_dir, images) = images();
        let never = images
            .ensure("web:1", "Never", PullRights::default(), || panic!("nothing is pulled"))
            .await
            .unwrap_err();
        assert_eq!(never.reason, "ErrImageNeverPull");
        let invalid = images
            .ensure("Web:1", "Always", PullRights::default(), || {})
            .await
            .unwrap_err();
        assert_eq!(invalid.reason, "InvalidImageName");
        assert!(invalid.message.contains("lower case"));
    }
}
