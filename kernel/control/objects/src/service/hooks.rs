//! The table of the rules of kinds that need the running server: its plugins, its nodes, the user, or a crate above
//! `sampan-kinds`. All other rules of a kind are in its [`sampan_kinds::Strategy`].
use super::{
    change::Change,
    plugins::{self, PluginWrites},
};
use crate::{api_services, flow_control};
use futures::future::BoxFuture;
use sampan_admission::{Request, signing_requests};
use sampan_api::{ApiError, Key, Object, Write, definition, plugin};
use sampan_custom::definitions;
use sampan_kinds::{Document, certificate_signing_request};
use sampan_state::Snapshot;

type Checked<T = ()> = Result<T, ApiError>;
type Prepare = fn(&dyn PluginWrites) -> BoxFuture<'_, Checked>;
type FurtherWrites =
    for<'a> fn(&'a dyn PluginWrites, &'a Key, Option<&'a Object>, &'a Object) -> BoxFuture<'a, Checked<Vec<Write>>>;

/// The source of a kind's objects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Stored,
    /// Each read samples the nodes.
    Measured,
    /// A creation is a question, and its response the answer.
    Review,
}

/// The hooks of a kind, in the order in which a write meets them. An `Option<&Object>` is the stored object.
pub struct Hooks {
    pub origin: Origin,
    /// Returns the unknown fields of a manifest that its schema does not show.
    pub unknown_fields: Option<fn(&Object) -> Vec<String>>,
    /// Runs once before a call creates or changes an object.
    pub prepare: Option<Prepare>,
    /// Changes the stored object as the admission of a call sees it, given the next one.
    pub mask_stored: fn(&Change<'_>, &mut Document, &Document),
    /// Completes and checks the object of a call, by its user and subresource.
    pub admit_call: fn(&Request<'_>, &mut Document, &Snapshot) -> Checked,
    /// Refuses a write of a plan that only a call may make.
    pub allow_planned: fn(&Write) -> Checked,
    /// Completes and checks the object of a call or a plan, once it has its defaults.
    pub check: fn(&Key, Option<&Object>, &mut Object, &Snapshot) -> Checked,
    /// Checks the admitted object of a plan, which gets no `further_writes`.
    pub check_planned: fn(&Key, &Object, &Snapshot) -> Checked,
    /// Returns the writes that follow a call's admitted object in its plan. A conflict of theirs repeats the call.
    pub further_writes: Option<FurtherWrites>,
}

const DEFAULT: Hooks = Hooks {
    origin: Origin::Stored,
    unknown_fields: None,
    prepare: None,
    mask_stored: |_, _, _| {},
    admit_call: |_, _, _| Ok(()),
    allow_planned: |_| Ok(()),
    check: |_, _, _, _| Ok(()),
    check_planned: |_, _, _| Ok(()),
    further_writes: None,
};

impl Hooks {
    pub async fn prepare(&self, plugins: &dyn PluginWrites) -> Checked {
        match self.prepare {
            Some(hook) => hook(plugins).await,
            None => Ok(()),
        }
    }

    pub async fn further_writes(
        &self,
        plugins: &dyn PluginWrites,
        key: &Key,
        stored: Option<&Object>,
        next: &Object,
    ) -> Checked<Vec<Write>> {
        match self.further_writes {
            Some(hook) => hook(plugins, key, stored, next).await,
            None => Ok(Vec::new()),
        }
    }
}

/// Returns the hooks of a resource.
pub fn of(resource: &str) -> &'static Hooks {
    match resource {
        plugin::RESOURCE => &Hooks {
            prepare: Some(|plugins| plugins.store_builtins()),
            mask_stored: plugins::end_rollback,
            check_planned: plugins::check_planned,
            further_writes: Some(|plugins, key, stored, next| plugins.try_policy(key, stored, next)),
            ..DEFAULT
        },
        definition::RESOURCE => &Hooks {
            unknown_fields: Some(definitions::unknown_keys),
            check: |_, stored, next, _| definitions::admit(stored, next),
            ..DEFAULT
        },
        certificate_signing_request::RESOURCE => &Hooks {
            admit_call: signing_requests::admit,
            allow_planned: signing_requests::check_planned,
            ..DEFAULT
        },
        api_services::RESOURCE => &Hooks {
            check: |_, _, next, _| api_services::check(next),
            ..DEFAULT
        },
        flow_control::SCHEMAS | flow_control::LEVELS => &Hooks {
            check: |key, stored, next, _| flow_control::check(key, stored, next),
            ..DEFAULT
        },
        "pods.metrics.k8s.io" | "nodes.metrics.k8s.io" => &Hooks {
            origin: Origin::Measured,
            check: |key, _, _, _| Err(only_read(&key.resource)),
            ..DEFAULT
        },
        _ if is_review(resource) => &Hooks {
            origin: Origin::Review,
            ..DEFAULT
        },
        _ => &DEFAULT,
    }
}

fn is_review(resource: &str) -> bool {
    let group = resource.split_once('.').map(|(_, group)| group);
    matches!(group, Some("authentication.k8s.io" | "authorization.k8s.io"))
}

/// Returns the refusal of a write or a watch of a resource that is measured.
pub fn only_read(resource: &str) -> ApiError {
    ApiError::bad_request(format!(
        "{resource} are measured for each request, and not stored: get or list them"
    ))
}
