//! The gRPC service for the files of claims. It forwards calls to the node that has the volume.
use crate::node_clients::{NodeClient, NodeClients, address, is_ready};
use futures::{StreamExt, future::join_all, stream};
use sampan_api::{
    ApiError, Key, Object, Operation, Selection, Write,
    rpc::{self, volumes_client::VolumesClient},
    storage::{self, PodClaim, Topology},
    views::{PersistentVolumeClaimSpec, PersistentVolumeStatus},
};
use sampan_auth::{authentication::caller, authorization};
use sampan_objects::{ResponseStream, RpcResult};
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tonic::{Code, Request, Response, Status, Streaming, transport::Channel};

/// Timeout for a node to walk through the files of its volumes.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(20);

/// Implementation of the service `Volumes`.
#[derive(Clone)]
pub struct Volumes {
    pub replica: ReplicaHandle,
    pub nodes: Arc<NodeClients>,
}

impl rpc::volumes_server::Volumes for Volumes {
    type BrowseStream = ResponseStream<rpc::BrowseVolumeResponse>;
    type ExportStream = ResponseStream<rpc::VolumeChunk>;

    async fn measure(&self, request: Request<rpc::MeasureVolumesRequest>) -> RpcResult<rpc::MeasureVolumesResponse> {
        authorization::check_admin(&caller(&request)?, "measure volumes")?;
        let request = request.into_inner();
        let expected = nodes_with_data(request.only_deleted, &self.replica.snapshot());

        // Any node may have data whose volume is gone, as after a restore.
        let nodes = self.nodes.each_node("")?.into_iter();
        let asked = nodes.map(|(name, node)| async move {
            let measured = async {
                let node = node?;
                node.answer(MEASURE_TIMEOUT, client(&node).measure(request)).await
            };
            (name, measured.await)
        });

        let mut response = rpc::MeasureVolumesResponse::default();
        for (node, measured) in join_all(asked).await {
            match measured {
                Ok(mut measured) => {
                    // A node speaks only for itself.
                    let of_volumes = measured.volumes.iter_mut().map(|usage| &mut usage.node);
                    let of_deleted = measured.deleted.iter_mut().map(|volume| &mut volume.node);
                    of_volumes.chain(of_deleted).for_each(|name| name.clone_from(&node));
                    response.volumes.append(&mut measured.volumes);
                    response.deleted.append(&mut measured.deleted);
                }
                Err(_) if !expected.contains(&node) => {}
                Err(error) => response.problems.push(rpc::NodeProblem {
                    node,
                    message: error.message,
                }),
            }
        }
        Ok(Response::new(response))
    }

    async fn erase(&self, request: Request<rpc::EraseVolumeRequest>) -> RpcResult<rpc::VolumeStepResponse> {
        authorization::check_admin(&caller(&request)?, "erase deleted volumes")?;
        let request = request.into_inner();
        let node = self.nodes.node_named(&request.node)?;
        let answer = client(&node).erase(request).await;
        Ok(Response::new(
            answer.map_err(|status| explain(&node, status))?.into_inner(),
        ))
    }

    async fn browse(&self, request: Request<rpc::BrowseVolumeRequest>) -> RpcResult<Self::BrowseStream> {
        authorization::check_admin(&caller(&request)?, "read the files of volumes")?;
        let mut request = request.into_inner();
        let node = self.node_of(request.claim.get_or_insert_default()).await?;
        let answer = client(&node)
            .browse(request)
            .await
            .map_err(|status| explain(&node, status))?;
        Ok(Response::new(node.chunks(answer.into_inner())))
    }

    async fn export(&self, request: Request<rpc::VolumeClaim>) -> RpcResult<Self::ExportStream> {
        authorization::check_admin(&caller(&request)?, "read the files of volumes")?;
        let mut claim = request.into_inner();
        let node = self.node_of(&mut claim).await?;
        let answer = client(&node)
            .export(claim)
            .await
            .map_err(|status| explain(&node, status))?;
        Ok(Response::new(node.chunks(answer.into_inner())))
    }

    async fn import(
        &self,
        request: Request<Streaming<rpc::ImportVolumeRequest>>,
    ) -> RpcResult<rpc::ImportVolumeResponse> {
        authorization::check_admin(&caller(&request)?, "write the files of volumes")?;
        let mut requests = request.into_inner();
        let mut first = requests.message().await?.unwrap_or_default();
        let claim = first.claim.get_or_insert_default();
        let node = self.node_of(claim).await?;
        // The node knows only its own pods.
        let pods = users(
            &Key::new(storage::CLAIMS, &claim.namespace, &claim.name),
            &self.replica.snapshot(),
        );
        if !pods.is_empty() {
            let message = format!("the volume is in use: stop the pods {}", pods.join(", "));
            return Err(ApiError::bad_request(message).into());
        }
        // After a failure of the client, the node finds no end marker and changes nothing.
        let rest = tokio_stream::StreamExt::map_while(requests, Result::ok);
        let answer = client(&node).import(stream::iter([first]).chain(rest)).await;
        Ok(Response::new(
            answer.map_err(|status| explain(&node, status))?.into_inner(),
        ))
    }
}

impl Volumes {
    /// Returns the node that is to mount a claim's volume, and completes the claim's namespace.
    async fn node_of(&self, named: &mut rpc::VolumeClaim) -> Result<NodeClient, ApiError> {
        if named.namespace.is_empty() {
            sampan_api::DEFAULT_NAMESPACE.clone_into(&mut named.namespace);
        }

        // The client may have seen the binding or a move at another server.
        self.replica.barrier().await?;
        let state = self.replica.snapshot();
        let volume = volume_of(named, &state)?;
        let node = only_node(&volume, &named.node, &state)?;

        let name = &node.metadata.name;
        if !authorization::needs_data(name, &volume, &state) {
            let patch = serde_json::json!({"metadata": {"annotations": {authorization::OPENED_ON: name}}});
            let write = Write::new(volume.key()?, Operation::Merge(patch));
            self.replica.commit_one(write.into()).await?;
        }
        self.nodes.node(&node)
    }
}

/// Returns the nodes without whose answers a list of volumes is incomplete. Any node that has had an agent may keep deleted ones.
fn nodes_with_data(is_about_deleted: bool, state: &Snapshot) -> BTreeSet<String> {
    let volumes = Selection::of(storage::VOLUMES);
    let of_volume = |(_, volume): (Key, Arc<Object>)| volume.metadata.labels.get(storage::NODE_LABEL).cloned();
    let mut names = BTreeSet::from_iter(state.list(&volumes).filter_map(of_volume));

    if is_about_deleted {
        let nodes = Selection::of("nodes");
        let has_had_agent = |(_, node): &(Key, Arc<Object>)| address(&node.field_value("status")).is_some();
        let with_agent = state.list(&nodes).filter(has_had_agent);
        names.extend(with_agent.map(|(key, _)| key.name.to_string()));
    }
    names
}

/// Returns the volume that a claim is bound to.
fn volume_of(claim: &rpc::VolumeClaim, state: &Snapshot) -> Result<Arc<Object>, ApiError> {
    let key = Key::new(storage::CLAIMS, &claim.namespace, &claim.name);
    let spec = state.require(&key)?.field_value("spec");
    let name = PersistentVolumeClaimSpec::new(&spec).volume_name();

    state.get(&Key::new(storage::VOLUMES, "", name)).ok_or_else(|| {
        let name = &claim.name;
        ApiError::bad_request(format!(
            "the claim {name} has no volume: see `sampan describe pvc {name}`"
        ))
    })
}

/// Returns the one node that can reach a volume. `wanted` is the user's choice, or empty.
fn only_node(volume: &Object, wanted: &str, state: &Snapshot) -> Result<Arc<Object>, ApiError> {
    // A remote volume for one node can only be mounted where it is attached.
    let status = volume.field_value("status");
    let attachments = PersistentVolumeStatus::new(&status).attachments().nodes();
    let is_up = |name: &&str| {
        state
            .get(&Key::new("nodes", "", name))
            .is_some_and(|node| is_ready(&node))
    };
    let attached = attachments.keys().find(is_up);

    let own = volume.metadata.labels.get(storage::NODE_LABEL).map(String::as_str);
    let chosen = Some(wanted).filter(|name| !name.is_empty()).or(attached).or(own);

    let topology = Topology::of_volume(volume);
    let nodes = Selection::of("nodes");
    let mut reaching = state
        .list(&nodes)
        .filter(|(key, node)| topology.contains(node) && chosen.is_none_or(|name| *key.name == *name));
    match (reaching.next(), reaching.next()) {
        (Some((_, node)), None) => Ok(node),
        (Some(_), Some(_)) => Err(ApiError::bad_request(
            "several nodes can reach the volume: choose one with --node",
        )),
        (None, _) => Err(ApiError::bad_request(
            "no such node can reach the volume: see `sampan get pv -o wide`",
        )),
    }
}

/// Returns the names of the pods that may have a claim's volume mounted.
pub(super) fn users(claim: &Key, state: &Snapshot) -> Vec<String> {
    let pods = Selection::within("pods", &claim.namespace);
    let users = state.list(&pods).filter(|(_, pod)| {
        PodClaim::of(pod).iter().any(|named| named.key == *claim) && storage::holds_volumes(&pod.to_value())
    });
    users.map(|(key, _)| key.name.to_string()).collect()
}

fn client(node: &NodeClient) -> VolumesClient<Channel> {
    VolumesClient::new(node.channel.clone())
}

pub(super) fn explain(node: &NodeClient, status: Status) -> ApiError {
    if status.code() == Code::Unimplemented {
        return ApiError::bad_request(format!(
            "node \"{}\" runs a version of Sampan without this call: upgrade it",
            node.name
        ));
    }
    node.explain(status)
}
