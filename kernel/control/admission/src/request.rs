//! The request that the chain reviews, and the requests that are exempt so that a faulty policy can always be removed.
use sampan_api::{ApiError, Key, Object, Reason, plan::Deletion};
use sampan_auth::pki::Identity;
use sampan_state::ADMISSION_GROUP;
use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
    Connect,
}

impl Operation {
    pub fn as_str(self) -> &'static str {
        match self {
            Operation::Create => "CREATE",
            Operation::Update => "UPDATE",
            Operation::Delete => "DELETE",
            Operation::Connect => "CONNECT",
        }
    }
}

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub who: &'a Identity,
    /// True for a write in the plan of a controller or a scheduler.
    pub by_controller: bool,
    pub operation: Operation,
    pub key: &'a Key,
    pub subresource: &'a str,
    pub old: Option<&'a Object>,
    pub deletion: Option<&'a Deletion>,
    pub dry_run: bool,
}

impl<'a> Request<'a> {
    pub fn create(who: &'a Identity, key: &'a Key, dry_run: bool) -> Self {
        Request {
            who,
            by_controller: false,
            operation: Operation::Create,
            key,
            subresource: "",
            old: None,
            deletion: None,
            dry_run,
        }
    }

    pub fn update(who: &'a Identity, key: &'a Key, subresource: &'a str, old: &'a Object, dry_run: bool) -> Self {
        Request {
            operation: Operation::Update,
            subresource,
            old: Some(old),
            ..Request::create(who, key, dry_run)
        }
    }

    /// Returns the resource without its group, and the group.
    pub(super) fn resource(&self) -> (&'a str, &'a str) {
        self.key.resource.split_once('.').unwrap_or((&self.key.resource, ""))
    }

    pub(super) fn is_about(&self, resource: &str) -> bool {
        *self.key.resource == *resource
    }

    /// Returns whether the request passes without a review: it may remove a faulty policy, or is a server's own record.
    pub(super) fn is_exempt(&self) -> bool {
        matches!(self.resource().1, ADMISSION_GROUP | "sampan.dev") || self.who.server().is_some()
    }

    /// Returns the field `options` of an AdmissionRequest.
    pub(super) fn options(&self) -> Value {
        let kind = match self.operation {
            Operation::Create => "CreateOptions",
            Operation::Update => "UpdateOptions",
            Operation::Delete => "DeleteOptions",
            Operation::Connect => return Value::Null,
        };
        let mut options = json!({"apiVersion": "meta.k8s.io/v1", "kind": kind});
        if self.dry_run {
            options["dryRun"] = json!(["All"]);
        }
        if let Some(deletion) = self.deletion {
            options["propagationPolicy"] = format!("{:?}", deletion.propagation).into();
            if let Some(seconds) = deletion.grace_period_seconds {
                options["gracePeriodSeconds"] = seconds.into();
            }
        }
        options
    }

    /// Returns a refusal in Kubernetes' words: `pods "web" is forbidden: …`.
    pub(super) fn forbidden(&self, reason: Reason, name: &str, why: &str) -> ApiError {
        ApiError::new(reason, format!("{} {name:?} is forbidden: {why}", self.key.resource))
    }
}
