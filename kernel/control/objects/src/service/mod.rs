//! The gRPC service for objects: the generic verbs for all kinds.
//!
//! A write begins in [`Writer::write`], and `create` or `update` leads it through these steps:
//!
//! | step | module |
//! |---|---|
//! | authorize it by its key | `rights`, `change` |
//! | parse the manifest | `manifest` |
//! | add defaults and validate | `admission` |
//! | pass the admission chain, which calls the step before | `chain` |
//! | commit the plan, and answer | `create`, `update`, `response` |
//!
//! The call `Commit`, which has whole plans, takes `commit` and `planned` instead.
mod admission;
mod apply;
mod chain;
mod change;
mod commit;
mod coredns;
mod create;
mod custom;
mod delete;
mod discovery;
mod earlier_forms;
mod eviction;
mod hooks;
mod list_at_revision;
mod manifest;
mod metrics;
mod older_agents;
mod planned;
pub mod plugin_deletions;
pub mod plugins;
mod read;
mod reports;
mod response;
mod reviews;
mod rights;
mod server_side_apply;
mod subresource_writes;
mod subresources;
mod token_requests;
mod update;
mod views;
mod watch;

pub use custom::Kinds;
pub use discovery::Discovery;
pub use eviction::BUDGET_CAUSE;
pub use metrics::NodeCounters;
pub use planned::{admit_controller_plan, applying, check_write};

use crate::{
    MAX_REQUEST_BYTES, NodeLiveness, ResponseStream, RpcResult, offload::offload, pagination::PageSnapshots,
    watches::Watches,
};
use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use plugins::PluginWrites;
use sampan_admission::Admission;
use sampan_api::{
    ApiError,
    local_call::LocalCall,
    local_watch::LocalWatch,
    rpc::{self, write_request::Call},
};
use sampan_auth::{
    audit,
    authentication::{Authenticator, caller},
    open_calls,
    pki::{Generation, Identity},
};
use sampan_replica::{ReplicaHandle, peers::Peers};
use std::sync::Arc;
use tonic::{Request, Response, service::Routes};

/// Implementation of the service `Objects`.
pub struct Objects {
    pub reader: Arc<Reader>,
    pub writer: Writer,
    pub discovery: Discovery,
}

impl Objects {
    /// Returns the routes with this service added.
    pub fn add_to(self: Arc<Self>, routes: Routes) -> Routes {
        let server = rpc::objects_server::ObjectsServer::from_arc(self);
        routes.add_service(server.max_decoding_message_size(MAX_REQUEST_BYTES))
    }

    /// Answers a call from within the process.
    pub(crate) async fn answer_local(&self, who: &Identity, call: LocalCall) -> Written {
        match call {
            LocalCall::Authorize(request) => self.writer.authorize(who, &request).await.map(|()| Default::default()),
            LocalCall::Write(call) => self.writer.write(who, &call).await,
        }
    }
}

/// The read path: get, list and watch.
pub struct Reader {
    pub replica: ReplicaHandle,
    pub kinds: Arc<Kinds>,
    /// The way to the leader, which answers for the Leases of nodes.
    pub peers: Arc<Peers>,
    pub liveness: Arc<NodeLiveness>,
    /// The source of `metrics.k8s.io`.
    pub nodes: Arc<dyn NodeCounters>,
    pub pages: PageSnapshots,
    pub watches: Watches,
}

impl Reader {
    /// Frees the snapshots of abandoned lists, and the JSON that watches have shared.
    pub fn expire_caches(&self) {
        self.pages.expire(&self.replica.snapshot());
        self.watches.clear_caches();
    }
}

/// The write path: authorizes, reads, admits and commits the objects of calls and plans.
pub struct Writer {
    pub replica: ReplicaHandle,
    pub kinds: Arc<Kinds>,
    pub admission: Arc<Admission>,
    pub plugins: Box<dyn PluginWrites>,
    /// Answers TokenRequests and TokenReviews.
    pub authenticator: Arc<Authenticator>,
    pub generation: Generation,
}

/// Maximum number of attempts for a change that conflicts with others. A follower loses most attempts to the leader's clients.
const ATTEMPTS: usize = 64;

/// The result of a write.
type Written = Result<rpc::WriteResponse, ApiError>;

fn answer<T>(result: Result<T, ApiError>) -> RpcResult<T> {
    Ok(Response::new(result?))
}

fn note_written(response: &rpc::WriteResponse) {
    response.object.iter().for_each(audit::note_object);
}

impl Writer {
    /// Makes one of the calls that write a single object.
    ///
    /// # Errors
    /// As that call.
    pub fn write<'a>(&'a self, who: &'a Identity, call: &'a Call) -> BoxFuture<'a, Written> {
        let write = match call {
            Call::Create(request) => self.create(who, request).boxed(),
            Call::Replace(request) => self.replace(who, request).boxed(),
            Call::Apply(request) => self.apply(who, request).boxed(),
            Call::ServerSideApply(request) => self.server_side_apply(who, request).boxed(),
            Call::Patch(request) => self.patch(who, request).boxed(),
            Call::Delete(request) => self.delete(who, request).boxed(),
        };

        let body = body_of(call).inspect(|json| audit::note_request(json));
        let bytes = body.map_or(0, Bytes::len);
        offload(bytes, write)
            .map(|written| written.inspect(note_written))
            .boxed()
    }
}

/// Returns the object or the patch of a call.
fn body_of(call: &Call) -> Option<&Bytes> {
    match call {
        Call::Create(rpc::CreateRequest { json, .. })
        | Call::Replace(rpc::ReplaceRequest { json, .. })
        | Call::Apply(rpc::ApplyRequest { json, .. })
        | Call::ServerSideApply(rpc::ServerSideApplyRequest { json, .. })
        | Call::Patch(rpc::PatchRequest { patch: json, .. }) => Some(json),
        Call::Delete(_) => None,
    }
}

impl rpc::objects_server::Objects for Objects {
    async fn get(&self, request: Request<rpc::GetRequest>) -> RpcResult<rpc::Object> {
        let who = caller(&request)?;
        answer(
            self.reader
                .get(&who, &request.into_inner())
                .await
                .inspect(audit::note_object),
        )
    }

    async fn list(&self, request: Request<rpc::ListRequest>) -> RpcResult<rpc::ListResponse> {
        let who = caller(&request)?;
        answer(
            self.reader
                .list(&who, &request.into_inner())
                .await
                .inspect(audit::note_list),
        )
    }

    type ListPagesStream = ResponseStream<rpc::ListResponse>;

    async fn list_pages(&self, request: Request<rpc::ListRequest>) -> RpcResult<Self::ListPagesStream> {
        let who = caller(&request)?;
        answer(self.reader.clone().list_pages(who, request.into_inner()).await)
    }

    type WatchStream = ResponseStream<rpc::WatchEvent>;

    async fn watch(&self, request: Request<rpc::WatchRequest>) -> RpcResult<Self::WatchStream> {
        let who = caller(&request)?;
        older_agents::check(&who, &request)?;
        let events = self.reader.watch(&who, request.get_ref()).await?;
        let Some(local) = request.extensions().get::<LocalWatch>() else {
            return Ok(Response::new(events));
        };
        local.put(open_calls::guard(events));
        Ok(Response::new(Box::pin(futures::stream::empty())))
    }

    async fn create(&self, request: Request<rpc::CreateRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        answer(self.writer.write(&who, &Call::Create(request.into_inner())).await)
    }

    async fn replace(&self, request: Request<rpc::ReplaceRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        answer(self.writer.write(&who, &Call::Replace(request.into_inner())).await)
    }

    async fn apply(&self, request: Request<rpc::ApplyRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        answer(self.writer.write(&who, &Call::Apply(request.into_inner())).await)
    }

    async fn server_side_apply(&self, request: Request<rpc::ServerSideApplyRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        answer(
            self.writer
                .write(&who, &Call::ServerSideApply(request.into_inner()))
                .await,
        )
    }

    async fn patch(&self, request: Request<rpc::PatchRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        answer(self.writer.write(&who, &Call::Patch(request.into_inner())).await)
    }

    async fn delete(&self, request: Request<rpc::DeleteRequest>) -> RpcResult<rpc::WriteResponse> {
        let who = caller(&request)?;
        answer(self.writer.write(&who, &Call::Delete(request.into_inner())).await)
    }

    async fn delete_collection(&self, request: Request<rpc::DeleteCollectionRequest>) -> RpcResult<rpc::ListResponse> {
        let who = caller(&request)?;
        answer(
            self.writer
                .delete_collection(&self.reader, &who, request.into_inner())
                .await
                .inspect(audit::note_list),
        )
    }

    async fn commit(&self, request: Request<rpc::CommitRequest>) -> RpcResult<rpc::CommitResponse> {
        let who = caller(&request)?;
        let request = request.into_inner();
        let bytes = commit::bytes_of(&self.writer.replica, &request);
        answer(offload(bytes, self.writer.commit(&who, &request).boxed()).await)
    }

    async fn discover(&self, request: Request<rpc::DiscoverRequest>) -> RpcResult<rpc::DiscoverResponse> {
        let who = caller(&request)?;
        answer(self.discovery.discover(&who, request.get_ref()))
    }

    async fn authorize(&self, request: Request<rpc::AuthorizeRequest>) -> RpcResult<rpc::AuthorizeResponse> {
        let who = caller(&request)?;
        self.writer.authorize(&who, &request.into_inner()).await?;
        Ok(Response::new(rpc::AuthorizeResponse {}))
    }
}
