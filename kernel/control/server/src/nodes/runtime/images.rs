//! Calls about images, to one node or to all that are ready.
//!
//! A node that is not ready is left out, with a warning in the response's metadata. One that fails does not stop the others.
use crate::{
    node_clients::{NodeClient, NodeClients, no_node},
    nodes::image_sources::loaded,
};
use futures::{
    Stream, StreamExt,
    future::join_all,
    stream::{self, SelectAll},
};
use sampan_api::{ApiError, Reason, rpc};
use sampan_objects::ResponseStream;
use std::{collections::BTreeSet, pin::Pin};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

/// Metadata key of warnings. Kubernetes' API server sends them in the HTTP header of this name.
const WARNING: &str = "warning";

/// Limit of the nodes that are named in warnings or in an error: clients limit the size of metadata.
const MAX_NAMED: usize = 10;

/// Chunks of an image queued for a slow node.
const CHANNEL_CAPACITY: usize = 8;

/// A node's name, and why its call failed.
type Failure = (String, ApiError);

type Progress = Pin<Box<dyn Stream<Item = Result<rpc::ImageProgress, Failure>> + Send>>;

/// The nodes of a call.
struct Targets {
    nodes: Vec<NodeClient>,
    /// Nodes that are not ready.
    left_out: Vec<Failure>,
}

impl Targets {
    /// Returns the node with a name, or all nodes if the name is empty.
    fn of(clients: &NodeClients, name: &str) -> Result<Self, ApiError> {
        let mut nodes = Vec::new();
        let mut left_out = Vec::new();
        for (name, node) in clients.each_node(name)? {
            match node {
                Ok(node) => nodes.push(node),
                Err(error) => left_out.push((name, error)),
            }
        }
        match left_out.first() {
            None if nodes.is_empty() => Err(no_node()),
            Some((name, error)) if nodes.is_empty() => {
                let message = format!(
                    "no node is ready: see `sampan describe node {name}` ({})",
                    error.message
                );
                Err(ApiError::unavailable(message))
            }
            _ => Ok(Targets { nodes, left_out }),
        }
    }

    /// Returns a response with a warning for each node that was left out.
    fn respond<T>(&self, body: T) -> Response<T> {
        let mut response = Response::new(body);
        let named = self.left_out.iter().take(MAX_NAMED);
        let named = named.map(|(name, error)| format!("node \"{name}\" was left out: {}", error.message));
        let more = self.left_out.len().saturating_sub(MAX_NAMED);
        let more = (more > 0).then(|| format!("{more} more nodes were left out"));
        named.chain(more).for_each(|warning| warn(&mut response, &warning));
        response
    }

    /// Returns the error of a call that has failed on some of the nodes.
    fn error(&self, failed: &[Failure]) -> ApiError {
        let Some((_, first)) = failed.first() else {
            return ApiError::internal("a call has failed without an error");
        };
        let succeeded = self.nodes.len().saturating_sub(failed.len());
        if succeeded == 0 && failed.iter().all(|(_, error)| error.message == first.message) {
            return first.clone();
        }
        let named = failed.iter().take(MAX_NAMED).map(|(name, error)| {
            let quoted = format!("node \"{name}\"");
            if error.message.contains(&quoted) {
                error.message.clone()
            } else {
                format!("{quoted}: {}", error.message)
            }
        });
        let mut message = named.collect::<Vec<_>>().join("; ");
        if failed.len() > MAX_NAMED {
            message += &format!("; and {} more nodes", failed.len() - MAX_NAMED);
        }
        if succeeded > 0 {
            message += &format!(". It succeeded on {succeeded} of {} nodes", self.nodes.len());
        }
        ApiError::new(first.reason, message)
    }
}

fn warn<T>(response: &mut Response<T>, warning: &str) {
    // Only ASCII can be metadata.
    if let Ok(warning) = warning.parse() {
        response.metadata_mut().append(WARNING, warning);
    }
}

/// Pulls an image, and streams the progress of all nodes.
pub async fn pull(
    clients: &NodeClients,
    request: rpc::PullImageRequest,
) -> Result<Response<ResponseStream<rpc::ImageProgress>>, ApiError> {
    let targets = Targets::of(clients, &request.node)?;
    let calls = targets.nodes.iter().cloned().map(|mut node| {
        let request = rpc::PullImageRequest {
            node: node.name.clone(),
            ..request.clone()
        };
        async move {
            let answer = node.client.pull_image(request).await;
            (node, answer)
        }
    });

    let mut streams = SelectAll::new();
    let mut failed = Vec::new();
    for (node, answer) in join_all(calls).await {
        match answer {
            Ok(answer) => streams.push(progress(node, answer.into_inner())),
            Err(status) => failed.push((node.name.clone(), node.explain(status))),
        }
    }
    if streams.is_empty() {
        return Err(targets.error(&failed));
    }

    let response = targets.respond(());
    let updates: ResponseStream<rpc::ImageProgress> =
        Box::pin(stream::unfold(Some((targets, streams, failed)), |state| async move {
            let (targets, mut streams, mut failed) = state?;
            loop {
                match streams.next().await {
                    Some(Ok(update)) => return Some((Ok(update), Some((targets, streams, failed)))),
                    Some(Err(failure)) => failed.push(failure),
                    None if failed.is_empty() => return None,
                    // An error ends the response, so it comes after the progress of the other nodes.
                    None => return Some((Err(Status::from(targets.error(&failed))), None)),
                }
            }
        }));
    Ok(response.map(|()| updates))
}

/// Adds the node's name to its progress and to its error.
fn progress(node: NodeClient, stream: Streaming<rpc::ImageProgress>) -> Progress {
    Box::pin(stream.map(move |update| match update {
        Ok(update) => Ok(rpc::ImageProgress {
            node: node.name.clone(),
            ..update
        }),
        Err(status) => Err((node.name.clone(), node.explain(status))),
    }))
}

/// Loads the images of an archive that arrives in chunks.
pub async fn load(
    clients: &NodeClients,
    mut chunks: Streaming<rpc::LoadImageRequest>,
) -> Result<Response<rpc::LoadImageResponse>, Status> {
    let Some(first) = chunks.message().await? else {
        return Err(ApiError::bad_request("no image was sent").into());
    };
    let targets = Targets::of(clients, &first.node)?;
    let is_for_all = first.node.is_empty();

    let mut ways = Vec::with_capacity(targets.nodes.len());
    let calls = targets.nodes.iter().cloned().map(|mut node| {
        let (way, receiver) = mpsc::channel(CHANNEL_CAPACITY);
        ways.push((node.name.clone(), way));
        async move {
            let answer = node.client.load_image(ReceiverStream::new(receiver)).await;
            answer
                .map(|answer| (node.name.clone(), answer.into_inner()))
                .map_err(|status| (node.name.clone(), node.explain(status)))
        }
    });
    let loading = join_all(calls.collect::<Vec<_>>());
    let passing = pass_on(first, chunks, ways);
    // If the client aborts, the calls are dropped, so that no node takes the partial data for the whole image.
    let ((), answers) = tokio::try_join!(passing, async { Ok::<_, Status>(loading.await) })?;

    let mut images = BTreeSet::new();
    let mut vouched = Vec::new();
    let mut failed = Vec::new();
    for answer in answers {
        match answer {
            Ok((node, answer)) => {
                images.extend(answer.images);
                vouched.push((node, answer.loaded));
            }
            Err(failure) => failed.push(failure),
        }
    }

    // Nodes follow the record, so a load fails with it.
    let unrecorded = if is_for_all {
        let mut names = loaded::record(&clients.replica, &vouched).await?;
        names.pop().filter(|_| vouched.len() > 1)
    } else {
        loaded::forget_others(&clients.replica, &vouched).await?.pop()
    };
    if !failed.is_empty() {
        return Err(targets.error(&failed).into());
    }

    let mut response = targets.respond(rpc::LoadImageResponse {
        images: images.into_iter().collect(),
        loaded: Vec::new(),
    });
    if let Some(name) = unrecorded {
        warn(
            &mut response,
            &format!("the nodes have different variants of {name}, so a node that was away needs a load of its own"),
        );
    }
    Ok(response)
}

/// Sends each chunk of an archive to all nodes. `ways` has their names and their queues, which are closed on return.
async fn pass_on(
    first: rpc::LoadImageRequest,
    mut chunks: Streaming<rpc::LoadImageRequest>,
    ways: Vec<(String, mpsc::Sender<rpc::LoadImageRequest>)>,
) -> Result<(), Status> {
    let mut chunk = Some(first);
    while let Some(next) = chunk {
        for (name, way) in &ways {
            // A node that accepts no more has answered already.
            let _ = way
                .send(rpc::LoadImageRequest {
                    node: name.clone(),
                    ..next.clone()
                })
                .await;
        }
        if ways.iter().all(|(_, way)| way.is_closed()) {
            break;
        }
        chunk = chunks.message().await?;
    }
    Ok(())
}

/// Removes an image. It need not be on every node.
pub async fn remove(
    clients: &NodeClients,
    request: rpc::RemoveImageRequest,
) -> Result<Response<rpc::RemoveImageResponse>, ApiError> {
    let targets = Targets::of(clients, &request.node)?;
    let calls = targets.nodes.iter().cloned().map(|mut node| {
        let request = rpc::RemoveImageRequest {
            node: node.name.clone(),
            ..request.clone()
        };
        async move {
            let answer = node.client.remove_image(request).await;
            let answer = answer.map(Response::into_inner);
            (node.name.clone(), answer.map_err(|status| node.explain(status)))
        }
    });

    let mut total = rpc::RemoveImageResponse::default();
    let mut found = false;
    let mut missing = None;
    let mut failed = Vec::new();
    for (name, answer) in join_all(calls).await {
        match answer {
            Ok(answer) => {
                found = true;
                total.removed.extend(answer.removed);
                total.freed_bytes += answer.freed_bytes;
            }
            Err(error) if error.reason == Reason::NotFound => missing = Some(error),
            Err(error) => failed.push((name, error)),
        }
    }

    if request.node.is_empty() && failed.is_empty() {
        for image in BTreeSet::from_iter(total.removed.iter().chain([&request.image])) {
            loaded::forget(&clients.replica, image).await?;
        }
    }
    match missing {
        _ if !failed.is_empty() => Err(targets.error(&failed)),
        Some(error) if !found => Err(error),
        _ => Ok(targets.respond(total)),
    }
}
