//! The gRPC service for logs, images and connections to pods. It forwards calls to the nodes.
mod exec;
mod images;
mod proxy;
mod trace;

use crate::node_clients::{NodeClient, NodeClients, no_node};
use futures::{StreamExt, future::BoxFuture, stream};
use sampan_admission::Admission;
use sampan_api::{ApiError, Key, rpc};
use sampan_auth::{
    authentication::caller,
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_objects::{NodeCounters, ResponseStream, RpcResult, request_span};
use sampan_replica::ReplicaHandle;
use std::{collections::HashSet, future::Future, sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Streaming};

/// Timeout for one of many nodes.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// Calls all nodes concurrently, and returns the responses and the problems of nodes that failed. If one node was named, its
/// failure is an error.
async fn ask_each<T, F>(
    clients: &NodeClients,
    name: &str,
    ask: impl Fn(NodeClient) -> F,
) -> Result<(Vec<(NodeClient, T)>, Vec<rpc::NodeProblem>), ApiError>
where
    F: Future<Output = RpcResult<T>>,
{
    if !name.is_empty() {
        let node = clients.node_named(name)?;
        return match ask(node.clone()).await {
            Ok(answer) => Ok((vec![(node, answer.into_inner())], Vec::new())),
            Err(status) => Err(node.explain(status)),
        };
    }
    let nodes = clients.each_node(name)?;
    if nodes.is_empty() {
        return Err(no_node());
    }
    Ok(ask_all(nodes, ask).await)
}

async fn ask_all<T, F>(
    nodes: Vec<(String, Result<NodeClient, ApiError>)>,
    ask: impl Fn(NodeClient) -> F,
) -> (Vec<(NodeClient, T)>, Vec<rpc::NodeProblem>)
where
    F: Future<Output = RpcResult<T>>,
{
    let asked = nodes.into_iter().map(|(name, node)| {
        let answer = node.map(|node| (node.clone(), ask(node)));
        async move {
            let result = match answer {
                Ok((node, answer)) => match tokio::time::timeout(NODE_TIMEOUT, answer).await {
                    Ok(Ok(answer)) => Ok((node, answer.into_inner())),
                    Ok(Err(status)) => Err(node.explain(status)),
                    Err(_) => Err(ApiError::unavailable(format!(
                        "it did not answer within {} s",
                        NODE_TIMEOUT.as_secs()
                    ))),
                },
                Err(error) => Err(error),
            };
            result.map_err(|error| rpc::NodeProblem {
                node: name,
                message: error.message,
            })
        }
    });

    let mut answers = Vec::new();
    let mut problems = Vec::new();
    for result in futures::future::join_all(asked).await {
        match result {
            Ok(answer) => answers.push(answer),
            Err(problem) => problems.push(problem),
        }
    }
    (answers, problems)
}

/// Takes a sample of a node's counters, or of those of all nodes if the name is empty.
async fn usage(clients: &NodeClients, name: &str, details: bool) -> Result<rpc::UsageResponse, ApiError> {
    let answers = ask_each(clients, name, |mut node| async move {
        let request = rpc::UsageRequest {
            node: node.name.clone(),
            details,
        };
        node.client.usage(request).await
    });
    let (answers, problems) = answers.await?;
    let nodes = answers.into_iter().flat_map(|(_, answer)| answer.nodes).collect();
    Ok(rpc::UsageResponse { nodes, problems })
}

impl NodeCounters for NodeClients {
    fn counters<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<rpc::UsageResponse, ApiError>> {
        Box::pin(usage(self, node, false))
    }
}

/// Implementation of the service `Runtime`.
pub struct Runtime {
    pub replica: ReplicaHandle,
    pub nodes: Arc<NodeClients>,
    pub admission: Arc<Admission>,
    /// Ends the sessions of `exec` and `attach`.
    pub closing: CancellationToken,
}

impl Runtime {
    /// Checks access to a subresource of a pod. The node sees only the server's certificate, so it cannot check the caller.
    fn check_pod(&self, who: &Identity, verb: Verb, pod: (&str, &str), subresource: &str) -> Result<(), ApiError> {
        let (namespace, name) = pod;
        let key = Key::new("pods", namespace, name);
        request_span::record_object(&key);
        authorization::check_subresource(who, verb, &key, subresource, &self.replica.snapshot())
    }
}

impl rpc::runtime_server::Runtime for Runtime {
    type LogsStream = ResponseStream<rpc::LogsResponse>;

    async fn logs(&self, request: Request<rpc::LogsRequest>) -> RpcResult<Self::LogsStream> {
        let who = caller(&request)?;
        let mut request = request.into_inner();
        if request.namespace.is_empty() {
            sampan_api::DEFAULT_NAMESPACE.clone_into(&mut request.namespace);
        }
        self.check_pod(&who, Verb::Get, (&request.namespace, &request.pod), "log")?;
        let node = self.nodes.node_of_pod(&request.namespace, &request.pod)?;
        match sampan_relay::logs(node.channel.clone(), request).await {
            Ok(answer) => Ok(Response::new(node.chunks(answer.into_inner()))),
            Err(status) => Err(node.explain(status).into()),
        }
    }

    type PullImageStream = ResponseStream<rpc::ImageProgress>;

    async fn pull_image(&self, request: Request<rpc::PullImageRequest>) -> RpcResult<Self::PullImageStream> {
        authorization::check_admin(&caller(&request)?, "pull images")?;
        Ok(images::pull(&self.nodes, request.into_inner()).await?)
    }

    async fn load_image(
        &self,
        request: Request<Streaming<rpc::LoadImageRequest>>,
    ) -> RpcResult<rpc::LoadImageResponse> {
        authorization::check_admin(&caller(&request)?, "load images")?;
        images::load(&self.nodes, request.into_inner()).await
    }

    async fn list_images(&self, request: Request<rpc::ListImagesRequest>) -> RpcResult<rpc::ListImagesResponse> {
        authorization::check_admin(&caller(&request)?, "list images")?;
        let name = request.into_inner().node;
        let answers = ask_each(&self.nodes, &name, |mut node| async move {
            node.client
                .list_images(rpc::ListImagesRequest {
                    node: node.name.clone(),
                })
                .await
        });
        let (answers, problems) = answers.await?;
        let of_node = |(node, answer): (NodeClient, rpc::ListImagesResponse)| {
            answer.images.into_iter().map(move |image| rpc::Image {
                node: node.name.clone(),
                ..image
            })
        };
        Ok(Response::new(rpc::ListImagesResponse {
            images: answers.into_iter().flat_map(of_node).collect(),
            problems,
        }))
    }

    type PortForwardStream = ResponseStream<rpc::PortForwardResponse>;

    async fn port_forward(
        &self,
        request: Request<Streaming<rpc::PortForwardRequest>>,
    ) -> RpcResult<Self::PortForwardStream> {
        let who = caller(&request)?;
        let method = request.extensions().get::<http::Method>().cloned();
        let mut chunks = request.into_inner();
        let Some(mut first) = chunks.message().await? else {
            return Err(ApiError::bad_request("the request names no pod to connect to").into());
        };
        if first.namespace.is_empty() {
            sampan_api::DEFAULT_NAMESPACE.clone_into(&mut first.namespace);
        }

        let node = match first.proxy.clone() {
            Some(target) => proxy::resolve(self, &who, method.as_ref(), &target, &mut first).await?,
            None => {
                let pod = (first.namespace.as_str(), first.pod.as_str());
                self.check_pod(&who, Verb::Create, pod, "portforward")?;
                self.admission.allow_port_forward(&who, &first).await?;
                self.nodes.node_of_pod(&first.namespace, &first.pod)?
            }
        };
        if first.check_only {
            return Ok(Response::new(Box::pin(stream::empty())));
        }

        let requests = stream::iter([Ok(first)]).chain(chunks);
        match sampan_relay::try_port_forward(node.channel.clone(), requests).await {
            Ok(answer) => Ok(Response::new(node.chunks(answer.into_inner()))),
            Err(status) => Err(node.explain(status).into()),
        }
    }

    type ExecStream = ResponseStream<rpc::ExecResponse>;

    async fn exec(&self, request: Request<Streaming<rpc::ExecRequest>>) -> RpcResult<Self::ExecStream> {
        let who = caller(&request)?;
        Ok(Response::new(exec::forward(self, &who, request.into_inner()).await?))
    }

    async fn trace(&self, request: Request<rpc::TraceRequest>) -> RpcResult<rpc::TraceResponse> {
        authorization::check_admin(&caller(&request)?, "trace packets")?;
        Ok(Response::new(trace::trace(&self.nodes, request.into_inner()).await?))
    }

    async fn list_peers(&self, request: Request<rpc::ListPeersRequest>) -> RpcResult<rpc::ListPeersResponse> {
        authorization::check_admin(&caller(&request)?, "list peers")?;
        let name = request.into_inner().node;
        let answers = ask_each(&self.nodes, &name, |mut node| async move {
            let request = rpc::ListPeersRequest {
                node: node.name.clone(),
            };
            node.client.list_peers(request).await
        });
        let (answers, problems) = answers.await?;
        let peers = answers.into_iter().flat_map(|(_, answer)| answer.peers).collect();
        Ok(Response::new(rpc::ListPeersResponse { peers, problems }))
    }

    async fn usage(&self, request: Request<rpc::UsageRequest>) -> RpcResult<rpc::UsageResponse> {
        let who = caller(&request)?;
        let state = self.replica.snapshot();
        for resource in ["nodes.metrics.k8s.io", "pods.metrics.k8s.io"] {
            authorization::check(&who, Verb::List, &Key::new(resource, "", ""), &state)?;
        }
        let rpc::UsageRequest { node, details } = request.into_inner();
        Ok(Response::new(usage(&self.nodes, &node, details).await?))
    }

    async fn list_dormant_pods(
        &self,
        request: Request<rpc::ListDormantPodsRequest>,
    ) -> RpcResult<rpc::ListDormantPodsResponse> {
        let who = caller(&request)?;
        let mut request = request.into_inner();
        let pods = Key::new("pods", &request.namespace, "");
        authorization::check(&who, Verb::List, &pods, &self.replica.snapshot())?;
        let wanted: HashSet<String> = std::mem::take(&mut request.nodes).into_iter().collect();
        let mut nodes = self.nodes.each_node("")?;
        nodes.retain(|(name, _)| wanted.contains(name));
        let answers = ask_all(nodes, |mut node| {
            let request = request.clone();
            async move { node.client.list_dormant_pods(request).await }
        });
        let (answers, problems) = answers.await;
        let asleep = answers.into_iter().flat_map(|(_, answer)| answer.asleep).collect();
        Ok(Response::new(rpc::ListDormantPodsResponse { asleep, problems }))
    }

    async fn remove_image(&self, request: Request<rpc::RemoveImageRequest>) -> RpcResult<rpc::RemoveImageResponse> {
        authorization::check_admin(&caller(&request)?, "remove images")?;
        Ok(images::remove(&self.nodes, request.into_inner()).await?)
    }
}
