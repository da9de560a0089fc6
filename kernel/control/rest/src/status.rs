//! Errors as Kubernetes' `Status` objects, in the words that its clients match on.
use crate::response::{self, Response};
use http::StatusCode;
use sampan_api::{ApiError, Cause, Reason};
use serde_json::{Value, json};

/// Beginnings of the messages of invalid fields, with the type of cause that each stands for.
const FIELD_ERRORS: [(&str, &str); 9] = [
    ("Required value", "FieldValueRequired"),
    ("Invalid value", "FieldValueInvalid"),
    ("Unsupported value", "FieldValueNotSupported"),
    ("Duplicate value", "FieldValueDuplicate"),
    ("Forbidden", "FieldValueForbidden"),
    ("Not found", "FieldValueNotFound"),
    ("Too long", "FieldValueTooLong"),
    ("Too many", "FieldValueTooMany"),
    ("field not declared", "FieldValueInvalid"),
];

/// A refused request.
#[derive(Debug)]
pub struct Failure {
    pub code: StatusCode,
    reason: &'static str,
    message: String,
    details: Value,
}

impl Failure {
    fn new(code: StatusCode, reason: &'static str, message: impl Into<String>) -> Self {
        Failure {
            code,
            reason,
            message: message.into(),
            details: Value::Null,
        }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        ApiError::bad_request(message).into()
    }

    pub fn no_such_path() -> Self {
        let message = "the server could not find the requested resource";
        Failure::new(StatusCode::NOT_FOUND, "NotFound", message)
    }

    pub fn method_not_allowed() -> Self {
        let message = "the server does not allow this method on the requested resource";
        Failure::new(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed", message)
    }

    pub fn not_acceptable(accepted: &str) -> Self {
        let message = format!("only the following media types are accepted: {accepted}");
        Failure::new(StatusCode::NOT_ACCEPTABLE, "NotAcceptable", message)
    }

    pub fn unsupported_media_type(accepted: &str) -> Self {
        let message =
            format!("the body of the request was in an unknown format - accepted media types include: {accepted}");
        Failure::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "UnsupportedMediaType", message)
    }

    /// Returns the error of a query parameter. `kind` is the type of the options, such as `ListOptions`.
    pub fn invalid_option(kind: &str, field: &str, message: impl Into<String>) -> Self {
        let cause = Cause::new(field, message);
        ApiError::invalid(format!("{kind}.meta.k8s.io \"\" is invalid"), vec![cause]).into()
    }

    pub fn status(&self) -> Value {
        let mut status = json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": self.message, "reason": self.reason, "code": self.code.as_u16(),
        });
        if !self.details.is_null() {
            status["details"] = self.details.clone();
        }
        status
    }

    pub fn response(&self) -> Response {
        response::status(self.code, &self.status())
    }
}

impl From<tonic::Status> for Failure {
    fn from(status: tonic::Status) -> Self {
        ApiError::from(status).into()
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let mut failure = Failure::new(code_of(error.reason), error.reason.as_str(), &error.message);
        let subject = Subject::of(&error.message);
        if let Some(subject) = &subject {
            failure.details = json!({"name": subject.name, "group": subject.group(), "kind": subject.kind()});
            failure.message = subject.message(error.reason).unwrap_or(failure.message);
        }

        match error.reason {
            Reason::Unauthorized => failure.message = "Unauthorized".to_owned(),
            // Clients tell by this cause that a resize can never succeed.
            Reason::Forbidden if error.message.contains("node didn't have enough allocatable resources") => {
                failure.details["causes"] = json!([{"reason": "NodeCapacity"}]);
            }
            Reason::Forbidden => explain_terminating(&mut failure),
            Reason::Timeout if error.message.starts_with("Too large resource version") => {
                let cause = json!({"reason": "ResourceVersionTooLarge", "message": "Too large resource version"});
                failure.details = json!({"causes": [cause], "retryAfterSeconds": 1});
            }
            // If an `Invalid` Status has details, kubectl prints their causes in place of the message.
            Reason::Invalid if error.causes.is_empty() && subject.is_some() => {
                let why = error
                    .message
                    .split_once(" is forbidden: ")
                    .map_or(&*error.message, |(_, why)| why);
                failure.details["causes"] = json!([{"message": why}]);
            }
            _ if error.causes.is_empty() => {}
            reason => add_causes(&mut failure, reason, &error.causes),
        }
        failure
    }
}

fn code_of(reason: Reason) -> StatusCode {
    match reason {
        Reason::NotFound => StatusCode::NOT_FOUND,
        Reason::AlreadyExists | Reason::Conflict => StatusCode::CONFLICT,
        Reason::Invalid => StatusCode::UNPROCESSABLE_ENTITY,
        Reason::BadRequest => StatusCode::BAD_REQUEST,
        Reason::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Reason::Forbidden => StatusCode::FORBIDDEN,
        Reason::Unauthorized => StatusCode::UNAUTHORIZED,
        Reason::Expired => StatusCode::GONE,
        Reason::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Reason::Timeout => StatusCode::GATEWAY_TIMEOUT,
        Reason::TooManyRequests => StatusCode::TOO_MANY_REQUESTS,
        Reason::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// The object that a message begins with: `deployments.apps "web" in namespace "shop" not found`.
struct Subject<'a> {
    /// The resource, or for an invalid object its kind.
    resource: &'a str,
    name: &'a str,
    namespace: &'a str,
    rest: &'a str,
}

impl<'a> Subject<'a> {
    fn of(message: &'a str) -> Option<Self> {
        let (resource, rest) = message.split_once(" \"").filter(|(word, _)| !word.contains(' '))?;
        let (name, rest) = rest.split_once('"')?;
        let within = rest
            .strip_prefix(" in namespace \"")
            .and_then(|rest| rest.split_once('"'));
        let (namespace, rest) = within.unwrap_or((sampan_api::DEFAULT_NAMESPACE, rest));
        Some(Subject {
            resource,
            name,
            namespace,
            rest,
        })
    }

    fn kind(&self) -> &str {
        self.resource.split('.').next().unwrap_or_default()
    }

    fn group(&self) -> &str {
        self.resource.split_once('.').map_or("", |(_, group)| group)
    }

    /// Returns Kubernetes' message, where it has a fixed one.
    fn message(&self, reason: Reason) -> Option<String> {
        let Subject {
            resource, name, rest, ..
        } = self;
        match reason {
            Reason::NotFound | Reason::AlreadyExists => Some(format!("{resource} \"{name}\"{rest}")),
            Reason::Conflict if rest.starts_with(" has been modified") => Some(format!(
                "Operation cannot be fulfilled on {resource} \"{name}\": the object has been modified; please apply your \
                 changes to the latest version and try again"
            )),
            _ => None,
        }
    }
}

/// Adds the cause on which controllers stop creating objects in a namespace that is being deleted.
fn explain_terminating(failure: &mut Failure) {
    let subject = failure.message.strip_prefix("cannot create ").and_then(Subject::of);
    let Some(subject) = subject.filter(|subject| subject.rest == ": the namespace is being deleted") else {
        return;
    };
    let resource = subject.resource;
    let name = subject.name;
    let namespace = subject.namespace;
    let message = format!("namespace {namespace} is being terminated");
    let cause = json!({"reason": "NamespaceTerminating", "message": message, "field": "metadata.namespace"});
    failure.details = json!({"name": name, "group": subject.group(), "kind": subject.kind(), "causes": [cause]});
    failure.message = format!(
        "{resource} \"{name}\" is forbidden: unable to create new content in namespace {namespace} because it is being \
         terminated"
    );
}

fn add_causes(failure: &mut Failure, reason: Reason, causes: &[Cause]) {
    let mut texts = Vec::new();
    let mut details = Vec::new();
    for Cause { field, message } in causes {
        match reason {
            Reason::Invalid => {
                let (cause_type, mut message) = field_error(message);
                // The state's own words stay, since servers of different releases must give the same results.
                if field == "spec.ports.nodePort" {
                    message = message.replacen(" is already allocated", ": provided port is already allocated", 1);
                }
                texts.push(format!("{field}: {message}"));
                details.push(json!({"reason": cause_type, "message": message, "field": field}));
            }
            Reason::Conflict => {
                texts.push(format!("{message}: {field}"));
                details.push(json!({"reason": "FieldManagerConflict", "message": message, "field": field}));
            }
            Reason::TooManyRequests => details.push(json!({"reason": field, "message": message})),
            _ => texts.push(message.clone()),
        }
    }

    failure.message += &match (reason, texts.len()) {
        (_, 0) => String::new(),
        (Reason::Invalid, 2..) => format!(": [{}]", texts.join(", ")),
        (Reason::Conflict, _) => format!(": {}", texts.join("\n")),
        _ => format!(": {}", texts.join(", ")),
    };
    if !details.is_empty() {
        failure.details["causes"] = details.into();
    }
}

/// Returns the type of cause of an invalid field, and its message with Kubernetes' beginning.
fn field_error(message: &str) -> (&'static str, String) {
    if let Some((_, cause_type)) = FIELD_ERRORS.iter().find(|(start, _)| message.starts_with(start)) {
        return (cause_type, message.to_owned());
    }
    match message.strip_prefix("required") {
        Some(rest) if rest.is_empty() || rest.starts_with(':') || rest.starts_with(" (") => {
            ("FieldValueRequired", format!("Required value{rest}"))
        }
        Some(_) => ("FieldValueRequired", format!("Required value: {message}")),
        None if message.starts_with("is not supported") => ("FieldValueForbidden", format!("Forbidden: {message}")),
        None => ("FieldValueInvalid", format!("Invalid value: {message}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::Key;

    fn status(error: ApiError) -> Value {
        Failure::from(error).status()
    }

    #[test]
    fn errors_about_an_object_have_the_words_of_kubernetes() {
        let key = Key::new("deployments.apps", "shop", "web");
        let missing = status(ApiError::not_found(&key));
        assert_eq!(missing["message"], "deployments.apps \"web\" not found");
        assert_eq!(
            missing["details"],
            json!({"name": "web", "group": "apps", "kind": "deployments"})
        );
        let exists = status(ApiError::already_exists(&key));
        assert_eq!(exists["message"], "deployments.apps \"web\" already exists");
        let conflict = status(ApiError::conflict(&key, 1, 2))["message"].to_string();
        assert!(
            conflict.contains("the object has been modified; please apply"),
            "{conflict}"
        );
    }

    #[test]
    fn invalid_fields_are_causes() {
        let cause = |field: &str, message: &str| Cause {
            field: field.to_owned(),
            message: message.to_owned(),
        };
        let causes = vec![cause("spec.a", "required"), cause("spec.b", "field is immutable")];
        let invalid = status(ApiError::invalid("Pod \"x\" is invalid", causes));
        assert_eq!(
            invalid["message"],
            "Pod \"x\" is invalid: [spec.a: Required value, spec.b: Invalid value: field is immutable]"
        );
        assert_eq!(
            (&invalid["code"], &invalid["details"]["kind"]),
            (&json!(422), &json!("Pod"))
        );
        assert_eq!(invalid["details"]["causes"][0]["reason"], "FieldValueRequired");
    }
}
