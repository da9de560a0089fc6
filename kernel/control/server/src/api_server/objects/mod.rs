//! The gRPC service for objects: the generic verbs for all kinds.
mod admission;
mod apply;
mod chain;
mod change;
mod commit;
mod custom;
mod delete;
mod discovery;
mod eviction;
mod list_at_revision;
mod metrics;
mod planned;
mod policies;
mod read;
mod restart_on_change;
mod reviews;
mod rights;
mod server_side_apply;
mod signing_requests;
mod subresources;
mod token_requests;
mod views;
mod watch;
mod write;

pub use planned::{admit_controller_plan, check_write};
pub use watch::RecentJson;

use super::{ApiServer, caller, offload::offload};
use crate::ResponseStream;
use futures::FutureExt;
use sampan_api::{ApiError, Key, kinds, local_watch::LocalWatch, rpc};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Implementation of the service `Objects`.
pub struct Objects(pub Arc<ApiServer>);

/// Maximum number of attempts for a change that conflicts with others. A follower loses most attempts to the leader's clients.
const ATTEMPTS: usize = 64;

type RpcResult<T> = Result<Response<T>, Status>;

fn answer<T>(result: Result<T, ApiError>) -> RpcResult<T> {
    Ok(Response::new(result?))
}

/// Converts a key. Its resource may be any name of the kind, and the default for the namespace is `default`.
fn key_of(key: Option<&rpc::Key>) -> Result<Key, ApiError> {
    let key = key.ok_or_else(|| ApiError::bad_request("the request names no object"))?;
    let kind = kinds::of_name(&key.resource)?;
    if key.name.is_empty() {
        return Err(ApiError::bad_request(format!(
            "the request names no object of {}",
            kind.plural
        )));
    }
    let namespace = match (kind.namespaced, key.namespace.as_str()) {
        (false, _) => "",
        (true, "") => sampan_api::DEFAULT_NAMESPACE,
        (true, namespace) => namespace,
    };
    Ok(Key::new(kind.resource, namespace, &key.name))
}

#[tonic::async_trait]
impl rpc::objects_server::Objects for Objects {
    async fn get(&self, request: Request<rpc::GetRequest>) -> RpcResult<rpc::Object> {
        let who = caller(&request)?;
        answer(self.0.get(&who, &request.into_inner()).await)
    }

    async fn list(&self, request: Request<rpc::ListRequest>) -> RpcResult<rpc::ListResponse> {
        let who = caller(&request)?;
        answer(self.0.list(&who, &request.into_inner()).await)
    }

    type ListPagesStream = ResponseStream<rpc::ListResponse>;

    async fn list_pages(&self, request: Request<rpc::ListRequest>) -> RpcResult<Self::ListPagesStream> {
        let who = caller(&request)?;
        answer(self.0.clone().list_pages(who, request.into_inner()).await)
    }

    type WatchStream = ResponseStream<rpc::WatchEvent>;

    async fn watch(&self, request: Request<rpc::WatchRequest>) -> RpcResult<Self::WatchStream> {
        let who = caller(&request)?;
        let events = self.0.watch(&who, request.get_ref()).await?;
        let Some(local) = request.extensions().get::<LocalWatch>() else {
            return Ok(Response::new(events));
        };
        local.put(events);
        Ok(Response::new(Box::pin(futures::stream::empty())))
    }

    async fn create(&self, request: Request<rpc::CreateRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        let request = request.into_inner();
        answer(offload(request.json.len(), self.0.create(&who, &request).boxed()).await)
    }

    async fn replace(&self, request: Request<rpc::ReplaceRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        let request = request.into_inner();
        answer(offload(request.json.len(), self.0.replace(&who, &request).boxed()).await)
    }

    async fn apply(&self, request: Request<rpc::ApplyRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        let request = request.into_inner();
        answer(offload(request.json.len(), self.0.apply(&who, &request).boxed()).await)
    }

    async fn server_side_apply(&self, request: Request<rpc::ServerSideApplyRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        let request = request.into_inner();
        answer(offload(request.json.len(), self.0.server_side_apply(&who, &request).boxed()).await)
    }

    async fn patch(&self, request: Request<rpc::PatchRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        let request = request.into_inner();
        answer(offload(request.patch.len(), self.0.patch(&who, &request).boxed()).await)
    }

    async fn delete(&self, request: Request<rpc::DeleteRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        answer(self.0.delete(&who, &request.into_inner()).await)
    }

    async fn delete_collection(&self, request: Request<rpc::DeleteCollectionRequest>) -> RpcResult<rpc::ListResponse> {
        let who = caller(&request)?;
        answer(self.0.delete_collection(&who, request.into_inner()).await)
    }

    async fn commit(&self, request: Request<rpc::CommitRequest>) -> RpcResult<rpc::CommitResponse> {
        let who = caller(&request)?;
        let request = request.into_inner();
        let bytes = commit::bytes_of(&self.0.replica, &request);
        answer(offload(bytes, self.0.commit(&who, &request).boxed()).await)
    }

    async fn discover(&self, request: Request<rpc::DiscoverRequest>) -> RpcResult<rpc::DiscoverResponse> {
        let who = caller(&request)?;
        answer(self.0.discover(&who, request.get_ref()))
    }

    async fn authorize(&self, request: Request<rpc::AuthorizeRequest>) -> RpcResult<rpc::AuthorizeResponse> {
        let who = caller(&request)?;
        self.0.authorize(&who, &request.into_inner()).await?;
        Ok(Response::new(rpc::AuthorizeResponse {}))
    }
}
