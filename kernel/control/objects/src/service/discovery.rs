//! The call `Discover`: lists the kinds that this server serves.
use crate::{api_services::ExtensionResources, shared_address};
use sampan_api::{ApiError, definition, kinds, rpc, views::CustomResourceDefinitionSpec};
use sampan_auth::{authorization, pki::Identity};
use sampan_replica::ReplicaHandle;
use sampan_state::{Snapshot, features};
use std::sync::Arc;

/// The sources of discovery.
pub struct Discovery {
    pub replica: ReplicaHandle,
    pub extensions: Arc<ExtensionResources>,
    /// Address of this server's Kubernetes API, as `HOST:PORT`. Empty if it serves none.
    pub kube_api: String,
}

impl Discovery {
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
            kinds: built_in
                .map(rpc::Kind::from)
                .chain(custom_kinds(request, &state))
                .collect(),
            kube_api: shared_address::of(&state).map_or_else(|| self.kube_api.clone(), |shared| shared.to_string()),
            api_services: self.extensions.describe(&request.api_version, &state),
        })
    }
}

/// Returns the served versions of the requested custom kinds, for each kind the preferred one first.
fn custom_kinds(request: &rpc::DiscoverRequest, state: &Snapshot) -> Vec<rpc::Kind> {
    let kinds: Vec<_> = match request.api_version.as_str() {
        "" => state.custom_kinds().collect(),
        api_version => state.custom_kinds_in(definition::group_of(api_version)).collect(),
    };

    let mut found = Vec::new();
    for kind in kinds {
        let spec = &kind.definition;
        if !["", &spec.names.plural].contains(&request.plural.as_str()) {
            continue;
        }

        let source = request.schemas.then(|| state.get(&kind.key())).flatten();
        let source = source.map(|source| source.field_value("spec")).unwrap_or_default();
        for version in spec.served() {
            if !["", &spec.api_version(version)].contains(&request.api_version.as_str()) {
                continue;
            }
            let mut sources = CustomResourceDefinitionSpec::new(&source).versions().iter();
            let schema = sources
                .find(|one| one.name() == version.name)
                .map(|one| one.schema().open_api_v3_schema().to_string());
            found.push(rpc::Kind {
                schema: schema.unwrap_or_default().into(),
                ..spec.describe(version)
            });
        }
    }
    found
}
