//! The call `Discover`: lists the kinds that this server serves.
use super::ApiServer;
use crate::{api_server::authorization, features, pki::Identity};
use sampan_api::{ApiError, kinds, rpc};

impl ApiServer {
    pub(super) fn discover(
        &self,
        who: &Identity,
        request: &rpc::DiscoverRequest,
    ) -> Result<rpc::DiscoverResponse, ApiError> {
        let state = self.replica.snapshot();
        authorization::check_path(who, "/apis", &state)?;
        let is_wanted = |api_version: &str, plural: &str| {
            ["", api_version].contains(&request.api_version.as_str()) && ["", plural].contains(&request.plural.as_str())
        };
        let built_in = kinds::all()
            .iter()
            .filter(|kind| is_wanted(kind.api_version, kind.plural) && features::admits(&state, kind.resource).is_ok());
        Ok(rpc::DiscoverResponse {
            kinds: built_in.map(rpc::Kind::from).collect(),
            kube_api: self.kube_api.clone(),
        })
    }
}
