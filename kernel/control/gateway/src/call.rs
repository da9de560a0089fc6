//! A request for a resource, as the router passes it to a handler.
use crate::{backend::Backend, output::Output, query::Query, target::Target};
use sampan_api::rpc;

pub struct Call {
    pub api: Backend,
    pub target: Target,
    pub query: Query,
    pub output: Output,
    pub content_type: String,
    pub user_agent: String,
}

impl Call {
    pub fn right(&self, verb: &str) -> rpc::AuthorizeRequest {
        rpc::AuthorizeRequest {
            verb: verb.to_owned(),
            key: Some(self.target.key()),
            subresource: self.target.subresource.clone(),
        }
    }
}
