//! Passes a write and its response between the REST API and the server in the same process, without encoding them.
use crate::rpc;

/// An extension of an empty request with the path of this call. The server checks the request like any other. The extensions of
/// its response have the [`rpc::WriteResponse`] of a write, and the headers have the status of a call that has failed.
#[derive(Clone)]
pub enum LocalCall {
    Authorize(rpc::AuthorizeRequest),
    Write(rpc::write_request::Call),
}

impl LocalCall {
    /// Returns the path of the same call over gRPC.
    pub fn path(&self) -> &'static str {
        use rpc::write_request::Call;
        match self {
            LocalCall::Authorize(_) => "/sampan.v1.Objects/Authorize",
            LocalCall::Write(Call::Create(_)) => "/sampan.v1.Objects/Create",
            LocalCall::Write(Call::Replace(_)) => "/sampan.v1.Objects/Replace",
            LocalCall::Write(Call::Apply(_)) => "/sampan.v1.Objects/Apply",
            LocalCall::Write(Call::ServerSideApply(_)) => "/sampan.v1.Objects/ServerSideApply",
            LocalCall::Write(Call::Patch(_)) => "/sampan.v1.Objects/Patch",
            LocalCall::Write(Call::Delete(_)) => "/sampan.v1.Objects/Delete",
        }
    }
}
