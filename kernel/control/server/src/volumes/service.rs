//! The gRPC service for the files of claims. It forwards calls to the node that has the volume.
use crate::node_clients::{Node, NodeClients, is_ready};
use futures::{StreamExt, future::join_all, stream};
use sampan_api::{
    ApiError, Key, Operation, Selection, Write,
    rpc::{self, volumes_client::VolumesClient},
    storage::{self, PodClaim, Topology},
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
        let with_volumes: BTreeSet<String> = {
            let (state, volumes) = (self.replica.snapshot(), Selection::of(storage::VOLUMES));
            state
                .list(&volumes)
                .filter_map(|(_, volume)| volume.metadata.labels.get(storage::NODE_LABEL).cloned())
                .collect()
        };
        // Any node may have data whose volume is gone, as after a restore.
        let nodes = self.nodes.each_node("")?.into_iter();
        let asked = nodes.map(|(name, node)| async move {
            let measured = async {
                let node = node?;
                node.answer(MEASURE_TIMEOUT, client(&node).measure(rpc::MeasureVolumesRequest {}))
                    .await
            };
            (name, measured.await)
        });
        let mut response = rpc::MeasureVolumesResponse::default();
        for (node, measured) in join_all(asked).await {
            match measured {
                Ok(measured) => response
                    .volumes
                    .extend(measured.volumes.into_iter().map(|usage| rpc::VolumeUsage {
                        node: node.clone(),
                        ..usage
                    })),
                Err(_) if !with_volumes.contains(&node) => {}
                Err(error) => response.problems.push(rpc::NodeProblem {
                    node,
                    message: error.message,
                }),
            }
        }
        Ok(Response::new(response))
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
    async fn node_of(&self, named: &mut rpc::VolumeClaim) -> Result<Node, ApiError> {
        if named.namespace.is_empty() {
            sampan_api::DEFAULT_NAMESPACE.clone_into(&mut named.namespace);
        }
        // The client may have seen the binding or a move at another server.
        self.replica.barrier().await?;
        let (state, key) = (
            self.replica.snapshot(),
            Key::new(storage::CLAIMS, &named.namespace, &named.name),
        );
        let spec = state.require(&key)?.field_value("spec");
        let volume = spec["volumeName"]
            .as_str()
            .and_then(|name| state.get(&Key::new(storage::VOLUMES, "", name)));
        let unbound = || {
            ApiError::bad_request(format!(
                "the claim {0} has no volume: see `sampan describe pvc {0}`",
                named.name
            ))
        };
        let volume = volume.ok_or_else(unbound)?;
        // A remote volume for one node can only be mounted where it is attached.
        let status = volume.field_value("status");
        let attached = status["attachments"]["nodes"]
            .as_object()
            .into_iter()
            .flat_map(serde_json::Map::keys)
            .find(|name| {
                state
                    .get(&Key::new("nodes", "", name))
                    .is_some_and(|node| is_ready(&node))
            });
        let chosen = Some(&named.node)
            .filter(|name| !name.is_empty())
            .or(attached)
            .or(volume.metadata.labels.get(storage::NODE_LABEL));
        let (topology, nodes) = (Topology::of_volume(&volume), Selection::of("nodes"));
        let reaching: Vec<_> = state
            .list(&nodes)
            .filter(|(key, node)| topology.contains(node) && chosen.is_none_or(|name| *key.name == **name))
            .take(2)
            .collect();
        match (reaching.first(), reaching.get(1)) {
            (Some((_, node)), None) => {
                let name = &node.metadata.name;
                if !authorization::needs_data(name, &volume, &state) {
                    let patch = serde_json::json!({"metadata": {"annotations": {authorization::OPENED_ON: name}}});
                    let write = Write::new(volume.key()?, Operation::Merge(patch));
                    self.replica.commit_one(write.into()).await?;
                }
                self.nodes.node(node)
            }
            (Some(_), Some(_)) => Err(ApiError::bad_request(
                "several nodes can reach the volume: choose one with --node",
            )),
            (None, _) => Err(ApiError::bad_request(
                "no such node can reach the volume: see `sampan get pv -o wide`",
            )),
        }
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

fn client(node: &Node) -> VolumesClient<Channel> {
    VolumesClient::new(node.channel.clone())
}

pub(super) fn explain(node: &Node, status: Status) -> ApiError {
    if status.code() == Code::Unimplemented {
        return ApiError::bad_request(format!(
            "node \"{}\" runs a version of Sampan without this call: upgrade it",
            node.name
        ));
    }
    node.explain(status)
}
