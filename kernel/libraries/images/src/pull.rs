//! Pulls images: resolves the name, selects the variant for this node, and fetches missing blobs.

use crate::{
    config::ConfigFile,
    digest::Digest,
    download::Download,
    error::{ImageError, Result, blocking},
    manifest::{Descriptor, Manifest, OCI_MANIFEST, WASM_CONFIG, is_wasm_layer},
    peers::{FindPeers, Peer, Peers},
    platform,
    pull_options::PullOptions,
    reference::Reference,
    registry::{Registry, transfer_time},
    resolve,
    selection::Selected,
    store::{ActivePull, Arrival, Image, Lease, Store},
};
use futures::{
    FutureExt,
    stream::{self, StreamExt, TryStreamExt},
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Progress of a pull.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The registry resolves the name.
    Resolving,
    /// A blob is being fetched. It is complete if `done` equals `total`.
    Blob {
        digest: Digest,
        /// Received bytes.
        done: u64,
        /// Size in bytes.
        total: u64,
    },
    /// The image is complete.
    Done {
        /// Digest of the manifest or index that the name refers to.
        digest: Digest,
    },
}

/// What a node does in a pull besides fetching from the registry.
#[derive(Clone, Copy, Default)]
pub struct NodeOptions<'a> {
    /// Unpack the layers of a container while they arrive, which needs root. [`Store::prepare`] reports what fails in that.
    pub unpacks: bool,
    pub peers: Option<FindPeers<'a>>,
}

/// The arguments of a pull.
struct Pull<'a> {
    store: &'a Store,
    reference: &'a Reference,
    options: &'a PullOptions,
    node: NodeOptions<'a>,
    report: &'a (dyn Fn(Progress) + Send + Sync),
}

/// How the nodes that an image is copied from have got it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Loaded,
    /// From its registry, without credentials.
    Public,
}

/// Where the blobs of a manifest come from.
struct Sources<'a> {
    peers: Peers<'a>,
    registry: Option<&'a Registry>,
    is_public: bool,
}

impl Store {
    /// Pulls an image and stores its name. Blobs that are present are not fetched again, and one that another pull is
    /// fetching is waited for. The registry always resolves the name; for an image that is present or being
    /// pulled, a HEAD request does.
    /// Dropping the future cancels the pull. The next pull continues the blobs that a failed or cancelled one has begun.
    ///
    /// # Errors
    /// [`ImageError::NotFound`], [`ImageError::Unauthorized`], [`ImageError::DigestMismatch`],
    /// [`ImageError::WrongPlatform`], [`ImageError::Unreachable`], [`ImageError::Malformed`], [`ImageError::NoSpace`].
    pub async fn pull(
        &self,
        reference: &Reference,
        options: &PullOptions,
        progress: impl Fn(Progress) + Send + Sync,
    ) -> Result<Image> {
        self.pull_on_node(reference, options, NodeOptions::default(), &progress)
            .await
    }

    /// Like [`Store::pull`], with what only a node can do.
    ///
    /// # Errors
    /// As [`Store::pull`].
    pub async fn pull_on_node(
        &self,
        reference: &Reference,
        options: &PullOptions,
        node: NodeOptions<'_>,
        report: &(dyn Fn(Progress) + Send + Sync),
    ) -> Result<Image> {
        let pull = Pull {
            store: self,
            reference,
            options,
            node,
            report,
        };
        report(Progress::Resolving);

        let mut failures = String::new();
        for mirror in options.mirrors.iter().filter(|mirror| mirror.serves(reference)) {
            let from_mirror = async {
                let registry = Registry::connect_mirror(mirror, reference, options).await?;
                pull.run(&registry, "").await
            };
            match from_mirror.await {
                done @ (Ok(_) | Err(ImageError::NoSpace { .. })) => return done,
                Err(error) => {
                    tracing::info!(%mirror, %error, "cannot pull from a mirror");
                    failures += &format!("; mirror {mirror}: {error}");
                }
            }
        }

        let registry = Registry::connect(reference, options).await?;
        pull.run(&registry, &failures).await
    }

    /// Copies an image from other nodes, and stores it with the origin that it has there, in place of the name's image.
    /// The caller vouches that the name refers to `top`, whose manifest for this node is `manifest`.
    ///
    /// # Errors
    /// [`ImageError::NotFound`] with the failure of each peer, [`ImageError::WrongPlatform`], [`ImageError::NoSpace`].
    pub async fn copy_from_peers(
        &self,
        reference: &Reference,
        [top, manifest]: [Digest; 2],
        peers: Vec<Peer>,
        origin: Origin,
        unpacks: bool,
    ) -> Result<Image> {
        let peers = Peers::only_source(peers, manifest);
        let bytes = peers.manifest().await.ok_or_else(|| peers.not_found(reference))?;
        let selected = Selected {
            top,
            descriptor: Descriptor::new(OCI_MANIFEST, manifest, bytes.len() as u64),
            manifest: Manifest::parse(&bytes, &format!("manifest {manifest}"))?,
            bytes,
        };
        let pull = Pull {
            store: self,
            reference,
            options: &PullOptions::default(),
            node: NodeOptions { unpacks, peers: None },
            report: &|_| {},
        };
        let sources = Sources {
            peers,
            registry: None,
            is_public: origin == Origin::Public,
        };
        pull.fetch_image(&sources, selected).await
    }
}

impl Pull<'_> {
    /// `failures` of the mirrors are added to an error.
    async fn run(&self, registry: &Registry, failures: &str) -> Result<Image> {
        let store = self.store;
        let reference = self.reference;
        let mut share = store.inner.resolutions.join(registry.name(), reference).await;
        let selected = resolve::manifest(store, registry, reference, share.received(), failures).await?;
        share.offer(&selected);
        let sources = Sources {
            peers: Peers::before_registry(self.node.peers, selected.descriptor.digest),
            registry: Some(registry),
            is_public: registry.is_anonymous(),
        };
        self.fetch_image(&sources, selected).await
    }

    /// Fetches what a manifest refers to, and stores it under the pull's name.
    async fn fetch_image(&self, sources: &Sources<'_>, selected: Selected) -> Result<Image> {
        let Selected {
            top,
            descriptor,
            bytes,
            manifest,
        } = selected;
        let before = self.store.resolve(self.reference);

        let mut lease = self.store.lease();
        lease.add(descriptor.digest);
        for blob in manifest.blobs() {
            if blob.size > self.options.max_blob {
                let what = format!("blob {} of {}", blob.digest, self.reference.familiar());
                return Err(ImageError::too_large(what, format!("{} bytes", self.options.max_blob)));
            }
            lease.add(blob.digest);
        }

        let active = self.store.begin_pull(self.reference, &manifest);
        self.fetch(sources, &manifest.config, &active).await?;
        if platform::declared(&descriptor).is_none() {
            self.check_platform(&manifest).await?;
        }

        // Boxed, because otherwise the compiler cannot prove that the future is `Send`.
        let fetches = Vec::from_iter(
            manifest
                .layers
                .iter()
                .map(|layer| self.fetch(sources, layer, &active).boxed()),
        );
        let fetches = stream::iter(fetches).buffer_unordered(self.options.parallel.max(1));
        let unpacking = self.unpack(&manifest, descriptor.digest, &active, &mut lease);
        futures::future::try_join(fetches.try_collect::<()>(), unpacking.map(Ok)).await?;

        let store = self.store.clone();
        let name = self.reference.clone();
        let login = sources.registry.and_then(|registry| registry.login);
        let is_public = sources.is_public;
        let is_pulled = is_public || sources.registry.is_some();
        let image = blocking(move || {
            store.inner.blobs.put(&bytes)?;
            if is_pulled {
                return store.adopt_pulled(&name, top, &descriptor, login, is_public);
            }
            // A load during the copy has brought a newer image.
            let newer = store.resolve(&name).filter(|now| Some(now) != before.as_ref());
            newer.map_or_else(|| store.adopt(&name, top, &descriptor), Ok)
        });
        let image = image.await?;

        drop((lease, active));
        (self.report)(Progress::Done { digest: top });
        Ok(image)
    }

    /// A failure may come from bytes that the download then replaces, so it does not fail the pull.
    #[cfg(target_os = "linux")]
    async fn unpack(&self, manifest: &Manifest, digest: Digest, active: &Arc<ActivePull>, lease: &mut Lease) {
        if !self.node.unpacks {
            return;
        }
        let blobs = self.store.inner.blobs.clone();
        let manifest = manifest.clone();
        let layers = blocking(move || crate::store::inspect::Inspected::container_layers(&blobs, &manifest, &digest));
        let layers = layers.await.unwrap_or_default();
        layers.iter().for_each(|layer| lease.add(layer.chain_id));
        if let Err(error) = self.store.unpack_layers(&layers, Some(active)).await {
            tracing::debug!(%error, "cannot unpack a layer during its download");
        }
    }

    #[cfg(not(target_os = "linux"))]
    async fn unpack(&self, _: &Manifest, _: Digest, _: &Arc<ActivePull>, _: &mut Lease) {}

    /// Checks the platform before gigabytes of layers are fetched.
    async fn check_platform(&self, manifest: &Manifest) -> Result<()> {
        let reference = self.reference;
        let is_wasm = manifest.layers.iter().any(|layer| is_wasm_layer(&layer.media_type));
        if is_wasm || manifest.config.media_type == WASM_CONFIG {
            return Ok(());
        }
        let blobs = self.store.inner.blobs.clone();
        let digest = manifest.config.digest;
        let what = format!("config of {}", reference.familiar());
        let platform = blocking(move || Ok(ConfigFile::parse(&blobs.document(&digest)?, &what)?.platform())).await?;
        if platform.runs_here() {
            Ok(())
        } else {
            Err(platform::wrong(reference, platform.to_string()))
        }
    }

    /// Fetches a blob unless it is present.
    async fn fetch(&self, sources: &Sources<'_>, blob: &Descriptor, active: &ActivePull) -> Result<()> {
        let inner = &self.store.inner;
        let digest = blob.digest;
        let total = blob.size;
        let done = |done| (self.report)(Progress::Blob { digest, done, total });

        let mut may_start_over = true;
        let mut peers_tried = 0;
        loop {
            let flight = inner.single_flight.enter(digest).await;
            if inner.blobs.has(blob) {
                break;
            }

            done(0);
            let blobs = inner.blobs.clone();
            let wanted = blob.clone();
            let writer = blocking(move || blobs.resume(&wanted, flight)).await?;

            if let Some(peer) = sources.peers.next(&mut peers_tried).await {
                sources.peers.download(peer, blob, writer).await?;
                continue;
            }

            let registry = sources
                .registry
                .ok_or_else(|| sources.peers.not_found(self.reference))?;
            let is_resumed = writer.written() > 0;
            if !is_resumed {
                active.advance(digest, Arrival::Streaming);
            }

            let deadline = Instant::now() + Duration::from_secs(60) + transfer_time(total);
            let download = Download {
                registry,
                blob,
                done: &done,
                deadline,
            };
            match download.run(writer).await {
                // A power cut, another registry or a peer may have left wrong bytes, which are gone now.
                Err(ImageError::DigestMismatch { .. }) if is_resumed && may_start_over => may_start_over = false,
                result => break result?,
            }
        }

        active.advance(digest, Arrival::Verified);
        done(total);
        Ok(())
    }
}
