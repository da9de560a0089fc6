//! Kubewarden's host capabilities: the log, and reads of the cluster, which the server checks against the plugin's grants.
use crate::host::{Level, cluster, fail, log, review};
use serde_json::{Value, json};
use std::cell::Cell;

thread_local! {
    /// The server traps at a read during `configure`.
    static MAY_READ: Cell<bool> = const { Cell::new(false) };
}

pub fn allow_reads() {
    MAY_READ.set(true);
}

/// Returns what a capability needs, unless plugins have it.
fn lacking(capability: &str) -> Option<String> {
    let need = match capability.split('/').next()? {
        "kubernetes" | "tracing" => return None,
        "oci" if capability.ends_with("/verify") => "sigstore",
        "oci" => "a registry",
        "net" => "DNS",
        "crypto" => "checks of certificates",
        _ => "an unknown capability",
    };
    Some(format!("{need} ({capability})"))
}

pub fn check(capabilities: &[String]) -> Result<(), String> {
    let lacking = Vec::from_iter(capabilities.iter().filter_map(|name| lacking(name)));
    if lacking.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the policy needs {}, which plugins do not have: run it as a webhook, or set \"hostCapabilities\": [] in the config if \
         your settings do not use that",
        lacking.join(", ")
    ))
}

pub fn call(namespace: &str, operation: &str, payload: &str) -> Result<String, String> {
    if let Some(need) = lacking(&format!("{namespace}/{operation}")) {
        // The policy could ignore an error, and accept what it has not checked.
        fail(&format!("the policy needs {need}, which plugins do not have"));
    }
    let payload: Value = serde_json::from_str(payload).map_err(|error| format!("the payload is not JSON: {error}"))?;
    if namespace == "tracing" {
        log_event(payload);
        return Ok(String::new());
    }
    if !MAY_READ.get() {
        return Err("the cluster cannot be read while settings are validated".to_owned());
    }
    read(operation, &payload).inspect_err(|error| log(Level::Debug, &format!("{operation}: {error}")))
}

fn log_event(event: Value) {
    let Value::Object(mut fields) = event else { return };
    let mut take = |name: &str| Some(fields.remove(name)?.as_str()?.to_owned());
    let level = match take("level").unwrap_or_default().to_ascii_lowercase().as_str() {
        "trace" | "debug" => Level::Debug,
        "warn" | "warning" => Level::Warn,
        "error" => Level::Error,
        _ => Level::Info,
    };
    let mut line = take("message").unwrap_or_default();
    line.extend(fields.iter().map(|(name, value)| format!(" {name}={value}")));
    log(level, &line);
}

/// An audit presents a stored object as a creation, which a policy would find in conflict with the stored one.
fn without_audited(mut objects: Vec<String>) -> Vec<String> {
    let parse = |json: &str| serde_json::from_str::<Value>(json).unwrap_or_default();
    if review::is_audit()
        && let Some(uid) = parse(&review::admission_request())["object"]["metadata"]["uid"].as_str()
    {
        objects.retain(|json| !json.contains(uid) || parse(json)["metadata"]["uid"] != uid);
    }
    objects
}

fn read(operation: &str, payload: &Value) -> Result<String, String> {
    let text = |name: &str| payload[name].as_str().unwrap_or_default().to_owned();
    let kind = cluster::Kind {
        api_version: text("api_version"),
        kind: text("kind"),
    };

    match operation {
        "get_resource" => cluster::get(&kind, &text("namespace"), &text("name"))?.ok_or_else(|| {
            // Policies tell a missing object from other errors by these words.
            let name = text("name");
            let namespace = payload["namespace"].as_str();
            format!(
                "Cannot find {}/{} named '{name}' inside of namespace '{namespace:?}'",
                kind.api_version, kind.kind
            )
        }),
        "list_resources_all" | "list_resources_by_namespace" => {
            let query = cluster::Query {
                namespace: text("namespace"),
                label_selector: text("label_selector"),
                field_selector: text("field_selector"),
            };
            let items = without_audited(cluster::list(&kind, &query)?).join(",");
            let version = json!(kind.api_version);
            let list = json!(kind.kind + "List");
            Ok(format!(
                r#"{{"apiVersion":{version},"kind":{list},"metadata":{{}},"items":[{items}]}}"#
            ))
        }
        "can_i" => can_i(&payload["subject_access_review"]),
        _ => fail(&format!(
            "the policy needs kubernetes/{operation}, which plugins do not have"
        )),
    }
}

/// Answers a SubjectAccessReview in Kubewarden's spelling.
fn can_i(review: &Value) -> Result<String, String> {
    let mut attributes = review["resource_attributes"].as_object().cloned().unwrap_or_default();
    attributes.retain(|_, value| !value.is_null());
    let groups = review["groups"].as_array().cloned().unwrap_or_default();

    let spec = json!({"user": review["user"], "groups": groups, "resourceAttributes": attributes});
    Ok(json!({"allowed": cluster::is_allowed(&spec.to_string())?}).to_string())
}
