//! Deletes objects and collections, and evicts pods.
use crate::{
    body,
    call::Call,
    query,
    response::{self, Response},
    status::Failure,
    write,
};
use bytes::Bytes;
use http::StatusCode;
use sampan_api::rpc::write_request::Call as Write;
use sampan_api::rpc::{self, Propagation, write_response::Outcome};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;

/// The resources of `v1` for which a deletion returns the object instead of a Status. Storage kinds do so, too.
const RETURNED: [&str; 8] = [
    "namespaces",
    "persistentvolumeclaims",
    "persistentvolumes",
    "pods",
    "podtemplates",
    "resourcequotas",
    "serviceaccounts",
    "services",
];

/// The resources whose pods stay if a deletion names no policy, as they did before Kubernetes had a garbage collector.
const ORPHANING: [&str; 2] = ["jobs.batch", "replicationcontrollers"];

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct DeleteOptions {
    grace_period_seconds: Option<i64>,
    preconditions: Option<Preconditions>,
    orphan_dependents: Option<bool>,
    propagation_policy: Option<String>,
    dry_run: Option<Vec<String>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Preconditions {
    uid: Option<String>,
    resource_version: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Eviction {
    delete_options: Option<DeleteOptions>,
}

async fn read<T: DeserializeOwned + Default>(call: &Call, body: Bytes) -> Result<T, Failure> {
    if body.is_empty() {
        return Ok(T::default());
    }
    let read = |body| {
        let json = body::to_json(&call.content_type, body)?;
        sampan_api::json::read(&json)
            .map_err(|error| Failure::bad_request(format!("the options are malformed: {error}")))
    };
    body::convert(&call.content_type, body, read).await
}

/// Returns the request for the options of the body, and for those of the query where the body has none.
fn request(call: &Call, options: DeleteOptions) -> Result<rpc::DeleteRequest, Failure> {
    let invalid = |message: String| Failure::invalid_option("DeleteOptions", "propagationPolicy", message);
    let policy = options.propagation_policy.as_deref();
    let policy = policy.unwrap_or_else(|| call.query.text("propagationPolicy"));
    let propagation = match (
        policy,
        options.orphan_dependents.or(call.query.flag("orphanDependents")),
    ) {
        ("", Some(true)) | ("Orphan", None) => Propagation::Orphan,
        ("", None) if ORPHANING.contains(&&*call.target.kind.resource) => Propagation::Orphan,
        ("", _) | ("Background", None) => Propagation::Background,
        ("Foreground", None) => Propagation::Foreground,
        (_, Some(_)) => {
            return Err(invalid(
                "orphanDependents and deletionPropagation cannot be both set".to_owned(),
            ));
        }
        (other, None) => {
            let supported = r#"supported values: "Foreground", "Background", "Orphan", "nil""#;
            return Err(invalid(format!("Unsupported value: {other:?}: {supported}")));
        }
    };

    let preconditions = options.preconditions.unwrap_or_default();
    let expect = preconditions.resource_version.map_or(Ok(0), |text| text.parse());
    let grace = options
        .grace_period_seconds
        .or(call.query.number("gracePeriodSeconds")?);
    let dry_run = options.dry_run.iter().flatten().map(String::as_str);

    Ok(rpc::DeleteRequest {
        key: Some(call.target.key()),
        expect: expect.map_err(|_| Failure::bad_request("preconditions.resourceVersion must be a number"))?,
        uid: preconditions.uid.unwrap_or_default(),
        propagation: propagation.into(),
        // Kubernetes treats a negative grace period as one second.
        grace_period_seconds: grace.map(|seconds| {
            if seconds < 0 {
                1
            } else {
                u32::try_from(seconds).unwrap_or(u32::MAX)
            }
        }),
        dry_run: query::dry_run(dry_run.chain(call.query.all("dryRun")), "DeleteOptions")?,
        evict: false,
    })
}

pub async fn delete(call: &Call, body: Bytes) -> Result<Response, Failure> {
    let request = request(call, read(call, body).await?)?;
    let deleted = call.api.write(Write::Delete(request)).await?;
    let kind = &call.target.kind;
    let (group, _) = kind.group_version();
    let is_returned = RETURNED.contains(&&*kind.resource) || group == "storage.k8s.io";
    let response = if is_returned || deleted.outcome() == Outcome::Deleting {
        call.output.respond(StatusCode::OK, deleted.object).await?
    } else {
        let uid = deleted
            .object
            .map(|object| object.object())
            .transpose()?
            .map(|object| object.metadata.uid);
        let details = json!({"name": call.target.name, "group": group, "kind": kind.plural, "uid": uid});
        let status =
            json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "details": details});
        response::status(StatusCode::OK, &status)
    };
    Ok(response::with_warnings(response, &deleted.warnings))
}

pub async fn collection(call: &Call, body: Bytes) -> Result<Response, Failure> {
    let request = rpc::DeleteCollectionRequest {
        selection: Some(call.target.selection(&call.query)),
        options: Some(request(call, read(call, body).await?)?),
    };
    let deleted = call.api.objects().delete_collection(request).await?;
    call.output.respond_with_list(deleted.into_inner()).await
}

pub async fn evict(call: &Call, body: Bytes) -> Result<Response, Failure> {
    let eviction: Eviction = read(call, body).await?;
    let request = rpc::DeleteRequest {
        evict: true,
        ..request(call, eviction.delete_options.unwrap_or_default())?
    };
    let evicted = call.api.write(Write::Delete(request)).await?;
    Ok(response::with_warnings(
        write::success(StatusCode::CREATED),
        &evicted.warnings,
    ))
}
