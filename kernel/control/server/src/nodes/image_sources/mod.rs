//! The gRPC service that tells a node from which other nodes it can fetch an image. No byte of an image passes through it.
//!
//! Keeps the invariant N29 of `docs/internals/node.md`.
mod copies;
pub(super) mod loaded;
mod tracker;

use crate::node_clients::{NodeClients, address, is_ready};
use futures::future::join_all;
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key, Object, Reason, Selection,
    rpc::{self, image_sources_client::ImageSourcesClient},
    views::{Container, EphemeralContainer, PodSpec},
};
use sampan_auth::{authentication::caller, authorization::runs_agent, pki::Identity};
use sampan_objects::RpcResult;
use sampan_replica::{ReplicaHandle, peers::Peers};
use sampan_state::Snapshot;
use std::{sync::Arc, time::Duration};
use tonic::{Request, Response};
use tracker::Tracker;

/// Each peer that fails delays the turn to the registry.
const PEERS_BEFORE_REGISTRY: usize = 2;

/// The nodes that are asked for their copy of an image, and the time that each has.
const MAX_ASKED: usize = 100;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The nodes that an answer names for one copy.
const PEERS_OF_COPY: usize = 4;

/// The length of `sha256:` and 64 digits.
const MAX_DIGEST: usize = 71;

/// Implementation of the service `ImageSources`.
pub struct ImageSources {
    replica: ReplicaHandle,
    peers: Arc<Peers>,
    nodes: Arc<NodeClients>,
    /// For pulls only the leader's is used, so that all nodes of a rollout learn of each other.
    tracker: Mutex<Tracker>,
}

impl ImageSources {
    pub fn new(replica: ReplicaHandle, peers: Arc<Peers>, nodes: Arc<NodeClients>) -> Self {
        let tracker = Mutex::default();
        ImageSources {
            replica,
            peers,
            nodes,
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

    /// Returns the images that the ready nodes have under a name. Those of servers are asked first.
    async fn images_named(&self, name: &str, state: &Snapshot) -> Vec<rpc::Image> {
        let all = Selection::of("nodes");
        let mut ready = Vec::from_iter(state.list(&all).filter(|(_, node)| is_ready(node)));
        ready.sort_by_cached_key(|(key, _)| runs_agent(&key.name, state) != Some(true));

        let asked = ready
            .iter()
            .take(MAX_ASKED)
            .filter_map(|(_, node)| self.nodes.node(node).ok());
        let answers = asked.map(async |node| {
            let mut client = node.client.clone();
            let call = client.list_images(rpc::ListImagesRequest {
                node: node.name.clone(),
            });
            let mut images = node.answer(ANSWER_TIMEOUT, call).await.unwrap_or_default().images;
            images.retain(|image| copies::is_named(image, name));
            // A node must not speak under the name of another.
            images.iter_mut().for_each(|image| image.node.clone_from(&node.name));
            images
        });
        join_all(Vec::from_iter(answers)).await.concat()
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

    async fn find_copies(&self, request: Request<rpc::FindCopiesRequest>) -> RpcResult<rpc::FindCopiesResponse> {
        let who = caller(&request)?;
        let asker = calling_node(&who)?;
        let rpc::FindCopiesRequest { image, name } = request.get_ref();
        let state = self.check(asker, image).await?;
        let images = self.images_named(name, &state).await;

        let offer = |copy: copies::Holding<'_>| {
            let nodes = Vec::from_iter(copy.nodes.into_iter().map(str::to_owned));
            rpc::ImageCopy {
                digest: copy.digest.to_owned(),
                manifest: copy.manifest.to_owned(),
                peers: reachable(nodes, &state).take(PEERS_OF_COPY).collect(),
            }
        };
        let mut response = rpc::FindCopiesResponse::default();
        match copies::choose(name, asker, &images, &|node| runs_agent(node, &state) == Some(true)) {
            Ok(copies) => response.copies = copies.into_iter().map(offer).collect(),
            Err(refusal) => response.refusal = refusal.to_string(),
        }
        Ok(Response::new(response))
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
