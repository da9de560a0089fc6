//! The deprecated kind ComponentStatus. Every server has all three components, so they are healthy while it is ready.
use crate::{
    backend::Backend,
    gateway_kinds::COMPONENT_STATUSES,
    output::Output,
    query::Query,
    response::{self, Response},
    status::Failure,
    target::Target,
};
use http::{StatusCode, request::Parts};
use sampan_api::{ApiError, Key, LabelSelector, Reason, rpc};
use serde_json::json;
use std::collections::BTreeMap;

/// The names that clients know. `etcd-0` stands for the replicated state.
const NAMES: [&str; 3] = ["controller-manager", "etcd-0", "scheduler"];

/// Returns whether a path below `/api` belongs to this kind.
pub fn has_path(path: &str) -> bool {
    path.strip_prefix("/v1/").and_then(|rest| rest.split('/').next()) == Some(COMPONENT_STATUSES)
}

/// Answers a GET for such a path.
pub async fn serve(api: &Backend, problem: Option<&str>, request: Parts) -> Result<Response, Failure> {
    let target = Target::find(api, "v1", request.uri.path().trim_start_matches("/api/v1")).await?;
    let query = Query::of(&request.uri);
    if query.is_set("watch") {
        return Err(Failure::method_not_allowed());
    }
    let output = Output::negotiate(&target, &request.headers, &query)?;
    authorize(api, &target.name).await?;

    let (status, message) = problem.map_or(("True", "ok"), |why| ("False", why));
    let object = |name: &str| {
        let object = json!({"apiVersion": "v1", "kind": "ComponentStatus", "metadata": {"name": name},
            "conditions": [{"type": "Healthy", "status": status, "message": message}]});
        rpc::Object {
            json: object.to_string().into(),
            ..Default::default()
        }
    };

    let answer = match target.name.as_str() {
        "" => {
            let is_selected = LabelSelector::parse(query.text("labelSelector"))?.matches(&BTreeMap::new());
            let list = rpc::ListResponse {
                objects: if is_selected {
                    NAMES.map(object).into()
                } else {
                    Vec::new()
                },
                ..Default::default()
            };
            output.respond_with_list(list).await?
        }
        name if NAMES.contains(&name) => output.respond(StatusCode::OK, Some(object(name))).await?,
        name => return Err(ApiError::not_found(&Key::new(COMPONENT_STATUSES, "", name)).into()),
    };

    let warning = "v1 ComponentStatus is deprecated in v1.19+".to_owned();
    Ok(response::with_warnings(answer, &[warning]))
}

/// Asks the server for the right to read. It has no such kind, but it reviews access to any resource.
async fn authorize(api: &Backend, name: &str) -> Result<(), Failure> {
    let verb = if name.is_empty() { "list" } else { "get" };
    let spec = json!({"resourceAttributes": {"verb": verb, "resource": COMPONENT_STATUSES, "name": name}});
    if api.allows(spec).await? {
        return Ok(());
    }
    let message = format!(
        "{COMPONENT_STATUSES} is forbidden: the user cannot {verb} resource \"{COMPONENT_STATUSES}\" at the cluster scope"
    );
    Err(ApiError::new(Reason::Forbidden, message).into())
}
