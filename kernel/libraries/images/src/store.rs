//! The image store of a node: blobs by digest, unpacked layers, and names.
//!
//! ```text
//! <dir>/lock                     locked while a process uses the store
//! <dir>/index.json               names -> manifests; replaced atomically
//! <dir>/blobs/sha256/<digest>    manifests, configs, compressed layers, Wasm modules
//! <dir>/layers/<chain id>/       overlay lowers; a chain id names a layer and all below it
//! <dir>/modules/<manifest>.wasm  modules extracted from layers
//! <dir>/modules/<manifest>.files/  the other files of a Wasm image
//! <dir>/partial/<digest>         the start of a blob, which the next pull continues
//! <dir>/tmp/                     unfinished files; removed when the store is opened
//! ```

mod arriving;
mod blobs;
mod gc;
pub(crate) mod inspect;
mod lease;
mod names;
mod resolutions;
mod single_flight;

use crate::{
    Auth,
    digest::Digest,
    error::{ImageError, Result, blocking},
    manifest::Descriptor,
    platform,
    reference::Reference,
    reserve::FreeSpace,
    verification::Verification,
};
use inspect::{Content, Inspected};
use names::Names;
use parking_lot::Mutex;
use resolutions::Resolutions;
use rustix::fs::FlockOperation;
use serde::{Deserialize, Serialize};
use single_flight::SingleFlight;
use std::{
    collections::{HashMap, HashSet},
    fmt,
    fs::{self, File, OpenOptions, Permissions},
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

pub use arriving::BlobReader;
pub(crate) use arriving::{ActivePull, Arrival};
pub(crate) use blobs::{BlobWriter, Blobs};
pub use gc::Removed;
pub use lease::Lease;

/// Most credentials that an image remembers. Pods with an earlier one ask the registry again.
const MAX_LOGINS: usize = 100;

/// The type of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A root filesystem for processes.
    Container,
    /// A module, a component, or a Spin application.
    Wasm,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Container => "container",
            Self::Wasm => "wasm",
        })
    }
}

/// An image in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// The whole name, as [`Reference`] formats it.
    pub name: String,
    /// What the name refers to: the manifest, or the index from which it was selected.
    pub digest: Digest,
    /// Digest of the manifest for this node.
    pub manifest: Digest,
    /// Size in bytes of the manifest, config and compressed layers.
    pub size: u64,
    /// Build time (RFC 3339), if the image has one.
    pub created: Option<String>,
    /// `linux/amd64`, `wasip2/wasm`.
    pub platform: String,
    pub kind: Kind,
    /// Whether it came only from a registry. An image that was built or loaded may exist nowhere else.
    #[serde(default)]
    pub pulled: bool,
    /// True if the node pulled the image with no credentials at all: neither a pod's nor its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub public: bool,
    /// The fingerprints of the pods' credentials with which it was pulled, the latest first. Empty: every pod may use it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    logins: Vec<Digest>,
}

impl Image {
    /// Keeps the origin and the logins that the same manifest had before a pull.
    fn inherit(&mut self, before: &Image) {
        self.pulled = before.pulled;
        self.public |= before.public;
        if self.logins.is_empty() || before.logins.is_empty() {
            return self.logins.clear();
        }
        self.logins.retain(|login| !before.logins.contains(login));
        self.logins.extend(&before.logins);
        self.logins.truncate(MAX_LOGINS);
    }

    fn is_of(&self, repository: &str) -> bool {
        let version = self.name.strip_prefix(repository);
        version.is_some_and(|version| version.starts_with([':', '@']))
    }
}

/// The image store. Clones share it.
#[derive(Clone)]
pub struct Store {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) root: PathBuf,
    pub(crate) blobs: Blobs,
    pub(crate) single_flight: SingleFlight,
    /// By chain id, which is also the digest of a first layer that is not compressed.
    pub(crate) unpacking: SingleFlight,
    pub(crate) resolutions: Resolutions,
    pulls: Mutex<Vec<Weak<ActivePull>>>,
    names: Mutex<Names>,
    /// Reference counts of leased digests. Lock `names` first.
    pins: Mutex<HashMap<Digest, usize>>,
    /// Holds the file lock while the store exists.
    _lock: File,
}

impl Store {
    /// Opens the store in `dir` and removes what a killed process left behind. A new directory gets the mode 0700.
    /// Blocks.
    ///
    /// # Errors
    /// [`ImageError::Busy`] if another process has opened the store, [`ImageError::Malformed`] if its index is damaged.
    pub fn open(dir: impl AsRef<Path>) -> Result<Self> {
        let root = dir.as_ref().to_owned();
        make_private_dir(&root)?;
        fs::set_permissions(&root, Permissions::from_mode(0o700))
            .map_err(|error| ImageError::io("setting the mode of", &root, error))?;
        let lock = lock(&root)?;
        for name in ["tmp", "partial", "layers", "modules"] {
            make_private_dir(&root.join(name))?;
        }
        let blobs = Blobs::open(&root)?;
        let names = Names::read(root.join("index.json"), root.join("tmp"))?;
        let inner = Inner {
            blobs,
            single_flight: SingleFlight::default(),
            unpacking: SingleFlight::default(),
            resolutions: Resolutions::default(),
            pulls: Mutex::default(),
            names: Mutex::new(names),
            pins: Mutex::default(),
            _lock: lock,
            root,
        };
        let store = Self { inner: Arc::new(inner) };
        make_private_dir(&store.inner.layers_tmp())?;
        store.inner.sweep_unfinished()?;
        Ok(store)
    }

    /// Sets what a pull does before it fails for lack of space. Only the first call counts.
    pub fn set_free_space(&self, free: FreeSpace) {
        self.inner.blobs.reserve.set_free_space(free);
    }

    /// Returns the image of a name, if it is present. A name with a digest matches any image of its repository with
    /// that digest.
    pub fn resolve(&self, reference: &Reference) -> Option<Image> {
        self.inner.names.lock().find(reference).cloned()
    }

    /// Returns whether a pod with these credentials may use a present image without asking its registry.
    pub fn admits(&self, reference: &Reference, image: &Image, auths: &[Auth], policy: &Verification) -> bool {
        let repository = reference.name();
        let is_open =
            |image: &Image| policy.exempts(&repository, image.pulled) || (image.pulled && image.logins.is_empty());
        if is_open(image) {
            return true;
        }
        let auths = auths.iter().flat_map(|auth| auth.clone().alternatives(reference));
        let own: Vec<Digest> = auths.filter_map(|auth| auth.fingerprint(reference)).collect();
        let names = self.inner.names.lock();
        let mut same = names
            .all()
            .filter(|other| other.manifest == image.manifest && other.is_of(&repository));
        same.any(|other| is_open(other) || other.logins.iter().any(|login| own.contains(login)))
    }

    /// Returns true if an image of the repository is present, by [`Reference::name`].
    pub(crate) fn has_repository(&self, repository: &str) -> bool {
        self.inner.names.lock().all().any(|image| image.is_of(repository))
    }

    /// Returns all images, sorted by name.
    pub fn list(&self) -> Vec<Image> {
        self.inner.names.lock().all().cloned().collect()
    }

    /// Removes a name, and all content that neither another name nor a manifest in `used` needs. The last name of a
    /// manifest in `used` cannot be removed.
    ///
    /// # Errors
    /// [`ImageError::NotFound`], [`ImageError::InUse`].
    pub async fn remove(&self, reference: &Reference, used: &HashSet<Digest>) -> Result<Removed> {
        let inner = self.inner.clone();
        let reference = reference.clone();
        let used = used.clone();
        blocking(move || inner.remove(&reference, &used)).await
    }

    /// Removes content that neither a name nor a manifest in `used` needs, such as remains of retagged images and
    /// interrupted pulls.
    pub async fn collect(&self, used: &HashSet<Digest>) -> Result<Removed> {
        let inner = self.inner.clone();
        let used = used.clone();
        blocking(move || inner.collect(&used)).await
    }

    /// As [`Store::collect`], but removes nothing if a pull was interrupted within the last day: the next pull needs its blobs,
    /// which have no name yet.
    pub async fn collect_unless_pulling(&self, used: &HashSet<Digest>) -> Result<Removed> {
        let inner = self.inner.clone();
        if blocking(move || inner.has_recent_download()).await? {
            return Ok(Removed::default());
        }
        self.collect(used).await
    }

    /// Removes the name of an image that was pulled and is not in `used`. [`Store::collect`] then frees its content.
    ///
    /// # Errors
    /// If the index cannot be written.
    pub async fn forget_pulled(&self, name: &str, used: &HashSet<Digest>) -> Result<()> {
        let inner = self.inner.clone();
        let name = name.to_owned();
        let used = used.clone();
        blocking(move || {
            let mut names = inner.names.lock();
            let is_spare = names
                .all()
                .any(|image| image.name == name && image.pulled && !used.contains(&image.manifest));
            if is_spare { names.remove(&name) } else { Ok(()) }
        })
        .await
    }

    /// Moves a present image to another name of its repository, in place of that name's image.
    ///
    /// # Errors
    /// If the index cannot be written.
    pub async fn rename(&self, mut image: Image, to: &Reference) -> Result<Image> {
        let inner = self.inner.clone();
        let former = std::mem::replace(&mut image.name, to.to_string());
        blocking(move || {
            let mut names = inner.names.lock();
            names.put(image.clone())?;
            names.remove(&former).map(|()| image)
        })
        .await
    }

    /// Creates a lease, which protects its digests from collection.
    pub(crate) fn lease(&self) -> Lease {
        Lease::new(self.inner.clone())
    }

    /// Stores the name of a manifest whose blobs are all present. Blocks.
    pub(crate) fn adopt(&self, reference: &Reference, top: Digest, manifest: &Descriptor) -> Result<Image> {
        let image = self.describe(reference, top, manifest)?;
        self.inner.names.lock().put(image.clone())?;
        Ok(image)
    }

    /// As [`Store::adopt`], for an image from a registry. One that was also built or loaded here stays marked as such.
    pub(crate) fn adopt_pulled(
        &self,
        reference: &Reference,
        top: Digest,
        manifest: &Descriptor,
        login: Option<Digest>,
        is_public: bool,
    ) -> Result<Image> {
        let mut image = self.describe(reference, top, manifest)?;
        (image.pulled, image.public, image.logins) = (true, is_public, Vec::from_iter(login));
        let mut names = self.inner.names.lock();
        let named = names.all().find(|known| known.name == image.name);
        if let Some(before) = named
            .or_else(|| names.find(reference))
            .filter(|known| known.manifest == image.manifest)
        {
            image.inherit(before);
        }
        names.put(image.clone())?;
        Ok(image)
    }

    fn describe(&self, reference: &Reference, top: Digest, manifest: &Descriptor) -> Result<Image> {
        let mut inspected = Inspected::read(&self.inner.blobs, &manifest.digest)?;
        if !inspected.platform.runs_here() {
            let wrong = || platform::wrong(reference, inspected.platform.to_string());
            inspected.platform = platform::declared(manifest).ok_or_else(wrong)?;
        }
        for blob in inspected.manifest.blobs() {
            self.inner.blobs.check_present(blob)?;
        }
        let size = manifest.size + inspected.manifest.blobs().map(|blob| blob.size).sum::<u64>();
        Ok(Image {
            name: reference.to_string(),
            digest: top,
            manifest: manifest.digest,
            size,
            pulled: false,
            public: false,
            logins: Vec::new(),
            created: inspected.created,
            platform: inspected.platform.to_string(),
            kind: match inspected.content {
                Content::Container { .. } => Kind::Container,
                Content::Wasm { .. } | Content::Spin(_) => Kind::Wasm,
            },
        })
    }
}

impl Inner {
    pub(crate) fn tmp(&self) -> PathBuf {
        self.root.join("tmp")
    }

    /// Returns the directory for unfinished layers. A rename cannot cross mounts, so it is among the layers if these have a file
    /// system of their own.
    pub(crate) fn layers_tmp(&self) -> PathBuf {
        let layers = self.root.join("layers");
        let device = |dir: &Path| fs::metadata(dir).map(|found| found.dev()).ok();
        if device(&layers) == device(&self.root) {
            self.tmp()
        } else {
            layers.join("tmp")
        }
    }

    pub(crate) fn layer_path(&self, chain_id: &Digest) -> PathBuf {
        self.root.join("layers").join(chain_id.hex())
    }

    pub(crate) fn module_path(&self, manifest: &Digest) -> PathBuf {
        self.root.join("modules").join(format!("{}.wasm", manifest.hex()))
    }

    pub(crate) fn files_path(&self, manifest: &Digest) -> PathBuf {
        self.module_path(manifest).with_extension("files")
    }
}

fn make_private_dir(path: &Path) -> Result<()> {
    let made = sampan_atomic_file::private_dir(path);
    made.map_err(|error| ImageError::io("creating", path, error))
}

fn lock(root: &Path) -> Result<File> {
    let path = root.join("lock");
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path);
    let file = file.map_err(|error| ImageError::io("opening", &path, error))?;
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(ImageError::Busy { path: root.to_owned() }),
        Err(error) => Err(ImageError::io("locking", &path, error)),
    }
}
