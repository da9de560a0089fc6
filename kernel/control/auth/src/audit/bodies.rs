//! The objects of requests and responses in audit events. Credentials stay out, whatever the policy says.
use super::{
    event::{AuditEvent, ObjectRef},
    policy::{AuditLevel, Detail},
};
use bytes::Bytes;
use sampan_api::{
    json::FieldValue,
    views::{ObjectMeta, Secret},
};
use serde_json::{Value, json};

/// A larger request or response is left out.
const MAX_BYTES: usize = 1 << 20;

/// The JSON of an action's request and response.
#[derive(Default)]
pub(super) struct Bodies {
    pub request: Option<Body>,
    pub response: Option<Body>,
}

pub(super) enum Body {
    One(Bytes),
    List(Vec<Bytes>),
}

impl Bodies {
    /// Raises an event of the level `Metadata` to that of its rule.
    pub fn add_to(&self, event: &mut Value, detail: Detail) {
        if has_credentials(AuditEvent::new(event).object_ref()) {
            return;
        }
        event["level"] = format!("{:?}", detail.level).into();
        for (field, body, level) in [
            ("requestObject", &self.request, AuditLevel::Request),
            ("responseObject", &self.response, AuditLevel::RequestResponse),
        ] {
            let Some(body) = body.as_ref().filter(|_| detail.level >= level) else {
                continue;
            };
            match body.to_value(detail) {
                Some(value) => event[field] = value,
                None => event["annotations"]["audit.k8s.io/truncated"] = "true".into(),
            }
        }
    }
}

fn has_credentials(target: ObjectRef<'_>) -> bool {
    matches!(
        [target.api_group(), target.resource(), target.subresource()],
        ["", "secrets", _]
            | ["", "serviceaccounts", "token"]
            | ["authentication.k8s.io", "tokenreviews", _]
            | ["sampan.dev", "tokens", _]
            | ["federation.sampan", "works", _]
    )
}

/// Returns whether a value is or embeds an object with credentials, as a custom object or a request to a wrong path may.
fn embeds_credentials(value: &Value) -> bool {
    let has = |field: &str| !value[field].is_null();
    match value["kind"].text() {
        "TokenRequest" | "TokenReview" => true,
        "Secret" if has(Secret::DATA.name) || has(Secret::STRING_DATA.name) => true,
        _ => value
            .entries()
            .map(|(_, inner)| inner)
            .chain(value.items())
            .any(embeds_credentials),
    }
}

impl Body {
    /// Returns `None` if it is too large, is no JSON, or has credentials.
    fn to_value(&self, detail: Detail) -> Option<Value> {
        let parse = |json: &Bytes| {
            let mut value: Value = serde_json::from_slice(json).ok()?;
            if detail.omits_managed_fields
                && let Some(Value::Object(metadata)) = value.get_mut("metadata")
            {
                metadata.remove(ObjectMeta::MANAGED_FIELDS.name);
            }
            (!embeds_credentials(&value)).then_some(value)
        };
        match self {
            Body::One(json) if json.len() <= MAX_BYTES => parse(json),
            Body::List(items) if items.iter().map(Bytes::len).sum::<usize>() <= MAX_BYTES => {
                let items: Value = items.iter().map(parse).collect::<Option<_>>()?;
                Some(json!({"apiVersion": "v1", "kind": "List", "items": items}))
            }
            _ => None,
        }
    }
}
