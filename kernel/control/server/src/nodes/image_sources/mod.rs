//! The gRPC service that tells a node from which other nodes it can fetch an image. No byte of an image passes through it.
//!
//! Keeps the invariant N29 of `docs/internals/node.md`.
pub(super) mod loaded;
mod tracker;

use crate::node_clients::{address, is_ready};
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key, Object, Reason,
    rpc::{self, image_sources_client::ImageSourcesClient},
    views::{Container, EphemeralContainer, PodSpec},
};
use sampan_auth::{authentication::caller, pki::Identity};
use sampan_objects::RpcResult;
use sampan_replica::{ReplicaHandle, peers::Peers};
use sampan_state::Snapshot;
use std::sync::Arc;
use tonic::{Request, Response};
use tracker::Tracker;

/// Each peer that fails delays the turn to the registry.
const PEERS_BEFORE_REGISTRY: usize = 2;

/// The length of `sha256:` and 64 digits.
const MAX_DIGEST: usize = 71;

/// Implementation of the service `ImageSources`.
pub struct ImageSources {
    replica: ReplicaHandle,
    peers: Arc<Peers>,
    /// For pulls only the leader's is used, so that all nodes of a rollout learn of each other.
    tracker: Mutex<Tracker>,
}

impl ImageSources {
    pub fn new(replica: ReplicaHandle, peers: Arc<Peers>) -> Self {
        let tracker = Mutex::default();
        ImageSources {
            replica,
            peers,
            tracker,
        }
    }

    /// Checks that a pod of a node names an image, and returns the state in which it does.
    async fn check(&self, node: &str, image: &str) -> Result<Snapshot, ApiError> {
        let has_pod = |state: &Snapshot| {
            let mut pods = state.pods_on(node).filter_map(|key| state.get(key));
            pods.any(|pod| pod.may_mention("spec", image) && names_image(&pod, image))
        };
        let mut state = self.replica.snapshot();
        if !has_pod(&state) {
            // The node may have learnt of the pod from another server.
            self.replica.barrier().await?;
            state = self.replica.snapshot();
            if !has_pod(&state) {
                let message = format!("no pod of node \"{node}\" has the image {image:?}");
                return Err(ApiError::new(Reason::Forbidden, message));
            }
        }
        Ok(state)
    }

    async fn find_here(&self, request: &rpc::FindImageRequest) -> Result<rpc::FindImageResponse, ApiError> {
        let rpc::FindImageRequest { node, image, .. } = request;
        let state = self.check(node, image).await?;
        let earlier = |manifest: &str| self.tracker.lock().add(image, manifest, node);
        if !request.manifest.is_empty() {
            let peers = reachable(earlier(&request.manifest), &state).take(PEERS_BEFORE_REGISTRY);
            return Ok(rpc::FindImageResponse {
                peers: peers.collect(),
                loaded: None,
            });
        }

        let Some((loaded, holders)) = loaded::find(&request.loaded_name, &state) else {
            return Ok(rpc::FindImageResponse::default());
        };
        let mut names = earlier(&loaded.manifest);
        names.truncate(PEERS_BEFORE_REGISTRY);
        names.extend(holders.into_iter().filter(|holder| holder != node));
        Ok(rpc::FindImageResponse {
            peers: reachable(names, &state).collect(),
            loaded: Some(loaded),
        })
    }
}

impl rpc::image_sources_server::ImageSources for ImageSources {
    async fn find(&self, request: Request<rpc::FindImageRequest>) -> RpcResult<rpc::FindImageResponse> {
        let who = caller(&request)?;
        let mut request = request.into_inner();
        if request.manifest.len() > MAX_DIGEST {
            return Err(ApiError::bad_request("the manifest is not named by a digest").into());
        }
        if who.server().is_none() {
            calling_node(&who)?.clone_into(&mut request.node);
            let leader = self.replica.status().leader;
            // The start of each pod asks for a record, which must neither load the leader nor wait for its election.
            if !request.manifest.is_empty() && leader != self.peers.own().member {
                return ImageSourcesClient::new(self.peers.channel(leader).await?)
                    .find(request)
                    .await;
            }
        }
        Ok(Response::new(self.find_here(&request).await?))
    }

    async fn authorize(&self, request: Request<rpc::AuthorizeImageRequest>) -> RpcResult<rpc::AuthorizeImageResponse> {
        calling_node(&caller(&request)?)?;
        let rpc::AuthorizeImageRequest { node, image } = request.get_ref();
        self.check(node, image).await?;
        Ok(Response::new(rpc::AuthorizeImageResponse {}))
    }
}

fn calling_node(who: &Identity) -> Result<&str, ApiError> {
    who.node().ok_or_else(|| {
        let message = format!(
            "user \"{}\" may not exchange images: only the agents of nodes may",
            who.user
        );
        ApiError::new(Reason::Forbidden, message)
    })
}

fn names_image(pod: &Object, image: &str) -> bool {
    let spec = pod.field_value("spec");
    let spec = PodSpec::new(&spec);

    let containers = spec
        .containers()
        .iter()
        .chain(spec.init_containers())
        .map(Container::image);
    let ephemeral = spec.ephemeral_containers().iter().map(EphemeralContainer::image);
    let of_volumes = spec.volumes().iter().map(|volume| volume.image().reference());
    // The other volumes read as an empty name.
    !image.is_empty()
        && containers
            .chain(ephemeral)
            .chain(of_volumes)
            .any(|named| named == image)
}

/// Returns those of the nodes that are ready, with their addresses.
fn reachable(names: Vec<String>, state: &Snapshot) -> impl Iterator<Item = rpc::ImagePeer> {
    names.into_iter().filter_map(|node| {
        let object = state
            .get(&Key::new("nodes", "", &node))
            .filter(|object| is_ready(object))?;
        let address = address(&object.field_value("status"))?;
        Some(rpc::ImagePeer { node, address })
    })
}
