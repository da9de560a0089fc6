//! Serves the blobs of images to other nodes, for their own pods.
//!
//! Keeps the invariant N29 of `docs/internals/node.md`.
use super::ResponseStream;
use crate::node::Node;
use futures::stream;
use sampan_api::rpc;
use sampan_images::{BlobReader, Digest, Reference};
use sampan_tasks::spawn_blocking;
use sampan_tls::{Certificate, NODE_PREFIX};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Request, Response, Status};

const CHUNK_BYTES: usize = 256 << 10;

/// Blobs that are sent at a time. A node that is refused asks another, or the registry.
const MAX_TRANSFERS: usize = 64;

/// Implementation of the service `Blobs`.
pub struct Service {
    node: Arc<Node>,
    transfers: Arc<Semaphore>,
}

impl Service {
    pub fn new(node: Arc<Node>) -> Self {
        let transfers = Arc::new(Semaphore::new(MAX_TRANSFERS));
        Service { node, transfers }
    }
}

impl rpc::blobs_server::Blobs for Service {
    type GetStream = ResponseStream<rpc::BlobChunk>;

    async fn get(&self, request: Request<rpc::GetBlobRequest>) -> Result<Response<Self::GetStream>, Status> {
        let node = calling_node(&request).ok_or_else(|| Status::permission_denied("only nodes may fetch blobs"))?;
        let rpc::GetBlobRequest { image, digest, offset } = request.into_inner();
        let (Ok(reference), Ok(digest)) = (image.parse::<Reference>(), digest.parse::<Digest>()) else {
            return Err(Status::invalid_argument("the image or the digest is invalid"));
        };
        let permit = self.transfers.clone().try_acquire_owned();
        let permit = permit.map_err(|_| Status::resource_exhausted("it sends too many blobs already"))?;
        let mut sources = self.node.plane.image_sources();
        sources.authorize(rpc::AuthorizeImageRequest { node, image }).await?;
        let store = self.node.images.store.clone();
        let reader = spawn_blocking(move || store.offer(&reference, digest))
            .await
            .ok()
            .flatten();
        let mut reader = reader.ok_or_else(|| Status::not_found("it does not have this version of the image"))?;
        reader.offset = offset;
        let transfer = Transfer {
            reader,
            is_waiting: false,
            _permit: permit,
        };
        Ok(Response::new(Box::pin(stream::try_unfold(transfer, next_chunk))))
    }
}

fn calling_node<T>(request: &Request<T>) -> Option<String> {
    let who = Certificate::of_der(request.peer_certs()?.first()?).ok()?;
    let is_node = who.groups.iter().any(|group| group == "system:nodes");
    Some(who.user.strip_prefix(NODE_PREFIX).filter(|_| is_node)?.to_owned())
}

struct Transfer {
    reader: BlobReader,
    /// True if the last chunk has told the receiver that this node waits for its own download.
    is_waiting: bool,
    _permit: OwnedSemaphorePermit,
}

async fn next_chunk(mut transfer: Transfer) -> Result<Option<(rpc::BlobChunk, Transfer)>, Status> {
    let mut data = vec![0; CHUNK_BYTES];
    loop {
        let reading = spawn_blocking(move || (transfer.reader.read_available(&mut data), transfer, data));
        let count;
        (count, transfer, data) = reading.await.map_err(|error| Status::internal(error.to_string()))?;
        match count.map_err(|error| Status::unavailable(format!("it cannot read the blob: {error}")))? {
            None if transfer.is_waiting => tokio::time::sleep(BlobReader::POLL_INTERVAL).await,
            Some(0) => return Ok(None),
            count => {
                transfer.is_waiting = count.is_none();
                data.truncate(count.unwrap_or(0));
                return Ok(Some((rpc::BlobChunk { data: data.into() }, transfer)));
            }
        }
    }
}
