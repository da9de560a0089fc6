//! Creates, replaces, patches and applies objects.
use crate::{
    autoscalers, bindings, body,
    call::Call,
    events,
    response::{self, Response},
    scan::{Head, Scan},
    status::Failure,
    target::Target,
};
use bytes::Bytes;
use http::StatusCode;
use sampan_api::{
    kinds,
    rpc::{self, FieldValidation, PatchType, write_response::Outcome},
};
use sampan_api::{rpc::write_request::Call as Write, views::ObjectMeta};
use sampan_kinds::schema;
use serde_json::{Value, json};

/// The resources whose objects a PUT creates if they are missing.
const CREATED_BY_UPDATE: [&str; 10] = [
    "clusterrolebindings.rbac.authorization.k8s.io",
    "clusterroles.rbac.authorization.k8s.io",
    "endpoints",
    "events",
    "leases.coordination.k8s.io",
    "limitranges",
    "rolebindings.rbac.authorization.k8s.io",
    "roles.rbac.authorization.k8s.io",
    "runtimeclasses.node.k8s.io",
    "services",
];

pub const APPLY: &str = "application/apply-patch+yaml";

const PATCH_TYPES: &str = "application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml";

/// Checks that a body is an object for this target. Returns it in the stored version, with apiVersion and kind. The body
/// of an apply may leave its name to the path. `head` is given if a scan has read it.
fn object_for(target: &Target, json: Bytes, head: Option<Head>, is_apply: bool) -> Result<Bytes, Failure> {
    let (api_version, kind) = target.body_kind();
    let unfit = |why: String| Err(Failure::bad_request(why));
    let head = match head.map_or_else(|| sampan_api::json::read(&json), Ok) {
        Ok(head) if json.trim_ascii_start().starts_with(b"{") => head,
        Ok(_) => {
            return unfit(format!(
                "the body cannot be handled as a {kind}: it is not a JSON object"
            ));
        }
        Err(error) => return unfit(format!("the body cannot be handled as a {kind}: {error}")),
    };

    let names = head.metadata.unwrap_or_default();
    let [given_version, given_kind, name, namespace] =
        [head.api_version, head.kind, names.name, names.namespace].map(Option::unwrap_or_default);

    if !["", api_version].contains(&&*given_version) {
        return unfit(format!(
            "the API version in the data ({given_version}) does not match the expected API version ({api_version})"
        ));
    }
    if !["", kind].contains(&&*given_kind) {
        return unfit(format!(
            "{given_kind} in version \"{api_version}\" cannot be handled as a {kind}"
        ));
    }
    if target.kind.namespaced && !["", &target.namespace].contains(&&*namespace) {
        return unfit(
            "the namespace of the provided object does not match the namespace sent on the request".to_owned(),
        );
    }

    let adds_name = is_apply && name.is_empty();
    if !adds_name
        && !target.name.is_empty()
        && name != target.name
        && (!name.is_empty() || target.subresource.is_empty())
    {
        return unfit(format!(
            "the name of the object ({name}) does not match the name on the URL ({})",
            target.name
        ));
    }

    let is_autoscaler = autoscalers::is_translated(&target.kind);
    let is_translated = is_autoscaler || events::is_translated(&target.kind);
    if !given_version.is_empty() && !given_kind.is_empty() && !is_translated && !adds_name {
        return Ok(json);
    }

    let mut object = body::parse(&json)?;
    object["apiVersion"] = api_version.into();
    object["kind"] = kind.into();
    if adds_name && matches!(object["metadata"], Value::Null | Value::Object(_)) {
        object["metadata"][ObjectMeta::NAME] = target.name.as_str().into();
    }
    if is_autoscaler {
        autoscalers::to_stored(&mut object)?;
    } else if is_translated {
        events::to_stored(&mut object);
    }
    Ok(object.to_string().into())
}

/// Scans a body for repeated keys, unless they are ignored. Strict validation refuses them; otherwise they are warnings.
fn check_duplicates(call: &Call, options: &str, json: &[u8]) -> Result<Scan, Failure> {
    let validation = call.query.field_validation(options)?;
    if validation == FieldValidation::Ignore || call.content_type.ends_with("protobuf") {
        return Ok(Scan::default());
    }
    let scan = Scan::of(json);
    if validation == FieldValidation::Strict && !scan.duplicates.is_empty() {
        let all = [unknown_fields(json), scan.duplicates].concat().join(", ");
        return Err(Failure::bad_request(format!("strict decoding error: {all}")));
    }
    Ok(scan)
}

/// Returns a message for each unknown field of a built-in kind's object. The server finds them in the objects that reach it.
fn unknown_fields(json: &[u8]) -> Vec<String> {
    let object: Value = sampan_api::json::read(json).unwrap_or_default();
    let text = |field: &str| object[field].as_str().unwrap_or_default();
    let report = kinds::of_manifest(text("apiVersion"), text("kind")).map(|kind| schema::check(kind, &object));
    let fields = report.unwrap_or_default().unknown;
    fields
        .iter()
        .map(|field| format!("unknown field \"{field}\""))
        .collect()
}

/// Returns the object of a body as [`object_for`] does, and the warnings about its text.
async fn read_object(call: &Call, options: &str, body: Bytes, is_apply: bool) -> Result<(Bytes, Vec<String>), Failure> {
    let read = |body| {
        let json = if is_apply {
            body::yaml_to_json(body)
        } else {
            body::to_json(&call.content_type, body)
        }?;
        let Scan { head, duplicates } = check_duplicates(call, options, &json)?;
        Ok((object_for(&call.target, json, head, is_apply)?, duplicates))
    };
    body::convert(&call.content_type, body, read).await
}

async fn respond(call: &Call, written: rpc::WriteResponse, mut warnings: Vec<String>) -> Result<Response, Failure> {
    let code = match written.outcome() {
        Outcome::Created => StatusCode::CREATED,
        _ => StatusCode::OK,
    };
    let response = match written.object {
        None => success(code),
        object => call.output.respond(code, object).await?,
    };
    warnings.extend(written.warnings);
    Ok(response::with_warnings(response, &warnings))
}

/// Returns the response to an action that results in no object.
pub fn success(code: StatusCode) -> Response {
    let status =
        json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": code.as_u16()});
    response::status(code, &status)
}

pub async fn create(call: &Call, body: Bytes) -> Result<Response, Failure> {
    let (json, warnings) = read_object(call, "CreateOptions", body, false).await?;
    let written = create_object(call, json).await?;
    respond(call, written, warnings).await
}

/// Creates an object with one call, which checks the client's right itself. Only a request that fails before that call needs the
/// check of `wanted`: a client without the right must not learn what else is wrong.
pub async fn create_in_one_call(call: &Call, body: Bytes, wanted: rpc::AuthorizeRequest) -> Result<Response, Failure> {
    let read = read_object(call, "CreateOptions", body, false).await;
    match read.and_then(|(json, warnings)| Ok((creation(call, json)?, warnings))) {
        Ok((request, warnings)) => respond(call, call.api.write(Write::Create(request)).await?, warnings).await,
        Err(failure) => {
            call.api.authorize(wanted).await?;
            Err(failure)
        }
    }
}

async fn create_object(call: &Call, json: Bytes) -> Result<rpc::WriteResponse, Failure> {
    Ok(call.api.write(Write::Create(creation(call, json)?)).await?)
}

fn creation(call: &Call, json: Bytes) -> Result<rpc::CreateRequest, Failure> {
    let mut key = call.target.key();
    if call.target.subresource == "binding" && key.name.is_empty() {
        key.name = bindings::pod_name(&json)?;
    }
    Ok(rpc::CreateRequest {
        json,
        default_namespace: call.target.namespace.clone(),
        dry_run: call.query.dry_run("CreateOptions")?,
        field_validation: call.query.field_validation("CreateOptions")?.into(),
        subresource: call.target.subresource.clone(),
        key: Some(key),
        field_manager: call.query.field_manager("CreateOptions", &call.user_agent)?,
    })
}

pub async fn replace(call: &Call, body: Bytes) -> Result<Response, Failure> {
    let target = &call.target;
    let options = "UpdateOptions";
    let (json, warnings) = read_object(call, options, body, false).await?;
    let request = rpc::ReplaceRequest {
        json: json.clone(),
        default_namespace: target.namespace.clone(),
        status: false,
        dry_run: call.query.dry_run(options)?,
        field_validation: call.query.field_validation(options)?.into(),
        subresource: target.subresource.clone(),
        key: Some(target.key()),
        field_manager: call.query.field_manager(options, &call.user_agent)?,
    };
    let creates = target.subresource.is_empty() && CREATED_BY_UPDATE.contains(&&*target.kind.resource);
    let written = match call.api.write(Write::Replace(request)).await {
        Err(status) if creates && status.code() == tonic::Code::NotFound => create_object(call, json).await?,
        written => written?,
    };
    respond(call, written, warnings).await
}

pub async fn patch(call: &Call, patch: Bytes) -> Result<Response, Failure> {
    let target = &call.target;
    let options = "PatchOptions";
    let patch_type = match call.content_type.as_str() {
        APPLY => return apply(call, patch).await,
        "application/json-patch+json" => PatchType::Json,
        "application/merge-patch+json" => PatchType::Merge,
        "application/strategic-merge-patch+json" if !target.kind.custom => PatchType::Strategic,
        _ => return Err(Failure::unsupported_media_type(PATCH_TYPES)),
    };
    if call.query.flag("force").is_some() {
        let message = "Forbidden: may not be specified for non-apply patch";
        return Err(Failure::invalid_option(options, "force", message));
    }

    let read = |patch: Bytes| -> Result<(Bytes, Vec<String>), Failure> {
        let warnings = check_duplicates(call, options, &patch)?.duplicates;
        if !events::is_translated(&target.kind) {
            return Ok((patch, warnings));
        }
        let mut value = body::parse(&patch)?;
        events::to_stored(&mut value);
        Ok((value.to_string().into(), warnings))
    };
    let (patch, warnings) = body::convert(&call.content_type, patch, read).await?;

    let request = rpc::PatchRequest {
        key: Some(target.key()),
        r#type: patch_type.into(),
        patch,
        dry_run: call.query.dry_run(options)?,
        subresource: target.subresource.clone(),
        field_manager: call.query.field_manager(options, &call.user_agent)?,
        field_validation: call.query.field_validation(options)?.into(),
        ..rpc::PatchRequest::default()
    };

    let written = if autoscalers::is_translated(&target.kind) {
        Box::pin(autoscalers::patch(&call.api, request)).await?
    } else {
        call.api.write(Write::Patch(request)).await?
    };
    respond(call, written, warnings).await
}

async fn apply(call: &Call, body: Bytes) -> Result<Response, Failure> {
    let target = &call.target;
    let options = "PatchOptions";
    let field_manager = call.query.field_manager(options, "")?;
    if field_manager.is_empty() {
        let message = "Required value: is required for apply patch";
        return Err(Failure::invalid_option(options, "fieldManager", message));
    }
    let (json, warnings) = read_object(call, options, body, true).await?;
    let request = rpc::ServerSideApplyRequest {
        json,
        default_namespace: target.namespace.clone(),
        dry_run: call.query.dry_run(options)?,
        field_manager,
        force: call.query.is_set("force"),
        subresource: target.subresource.clone(),
        key: Some(target.key()),
    };
    let written = call.api.write(Write::ServerSideApply(request)).await?;
    respond(call, written, warnings).await
}
