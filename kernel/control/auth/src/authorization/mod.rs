//! Authorization. The group `system:masters` may do everything, nodes have a fixed table of rights, and everybody has the
//! roles that bindings grant.
mod content;
mod escalation;
mod node_restriction;
mod nodes;
mod proxy_reads;
mod reads;
pub mod request_info;
pub mod roles;
mod visibility;
mod workers;

pub use content::{check_content, check_planned};
pub use node_restriction::{CONTROL_PLANE, is_reserved as is_reserved_label, runs_agent};
pub use nodes::{OPENED_ON, needs_data};
pub use reads::{check_get, check_resumption, check_selection};
pub use visibility::{Visibility, reduced};

use super::{audit, open_calls};
use crate::pki::{Identity, MASTERS};
use sampan_api::{
    ApiError, Key, Reason,
    rbac::{ALL, Action, ResourceAction, Subject},
    rpc::write::Operation,
};
use sampan_state::{Grant, Snapshot, features};

/// The API group of the kinds that govern the cluster.
const OWN_GROUP: &str = "sampan.dev";

/// The right required by every call that concerns neither objects nor pods.
const ADMINISTER: Action<'static> = Action::Resource(ResourceAction {
    verb: ALL,
    group: OWN_GROUP,
    resource: ALL,
    subresource: "",
    namespace: "",
    name: "",
});

const NEEDS_ADMIN: &str =
    "this needs the ClusterRole cluster-admin, or all verbs on all resources of the API group sampan.dev";

/// The kind of access requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Get,
    List,
    Watch,
    Create,
    Update,
    Patch,
    UpdateStatus,
    Delete,
    DeleteCollection,
    /// Remove an object at once, ignoring its finalizers and grace period. A pod with finalizers stays, marked as ended.
    Finish,
    Bind,
}

impl Verb {
    /// Returns the verb that a write needs.
    pub fn of_write(operation: &Operation) -> Self {
        match operation {
            Operation::Create(_) => Verb::Create,
            Operation::Replace(_) => Verb::Update,
            Operation::Merge(_) => Verb::Patch,
            Operation::ReplaceStatus(_) | Operation::MergeStatus(_) => Verb::UpdateStatus,
            Operation::Delete(deletion) if deletion.r#final => Verb::Finish,
            Operation::Delete(_) => Verb::Delete,
            Operation::Bind(_) => Verb::Bind,
        }
    }

    /// Returns the verb and the subresource that rules name.
    fn in_rules(self) -> (&'static str, &'static str) {
        match self {
            Verb::Get => ("get", ""),
            Verb::List => ("list", ""),
            Verb::Watch => ("watch", ""),
            Verb::Create => ("create", ""),
            Verb::Update => ("update", ""),
            Verb::Patch => ("patch", ""),
            Verb::UpdateStatus => ("update", "status"),
            Verb::Delete | Verb::Finish => ("delete", ""),
            Verb::DeleteCollection => ("deletecollection", ""),
            Verb::Bind => ("create", "binding"),
        }
    }

    /// Returns the verb for an action of a review, if the servers have one.
    fn of_action(action: &ResourceAction<'_>) -> Option<Self> {
        Some(match (action.verb, action.subresource) {
            ("get", "") => Verb::Get,
            ("list", "") => Verb::List,
            ("watch", "") => Verb::Watch,
            ("create", "") => Verb::Create,
            ("update", "") => Verb::Update,
            ("patch", "") => Verb::Patch,
            ("update" | "patch", "status") => Verb::UpdateStatus,
            _ => return None,
        })
    }
}

/// The answer to whether a user may do an action.
#[derive(Clone, Copy, Debug)]
pub enum Decision<'a> {
    /// Allowed for the group `system:masters`, or by the fixed rights of nodes and of a federation's workers.
    Allowed,
    Granted(Grant<'a>),
    NotGranted,
    /// Refused for this reason, whatever rule names the action.
    Denied(&'static str),
}

impl Decision<'_> {
    pub fn is_allowed(&self) -> bool {
        matches!(self, Decision::Allowed | Decision::Granted(_))
    }

    /// Returns the binding that allows the action, in Kubernetes' words, or why it is denied. It may be empty.
    pub fn reason(&self) -> String {
        let grant = match self {
            Decision::Granted(grant) => grant,
            Decision::Denied(why) => return (*why).to_owned(),
            Decision::Allowed | Decision::NotGranted => return String::new(),
        };
        let binding = match grant.namespace {
            "" => format!("ClusterRoleBinding {:?}", grant.binding),
            namespace => format!("RoleBinding \"{}/{namespace}\"", grant.binding),
        };
        let kind = if grant.role.namespace.is_empty() {
            "ClusterRole"
        } else {
            "Role"
        };
        let subject = match grant.subject {
            Subject::User(name) => format!("User {name:?}"),
            Subject::Group(name) => format!("Group {name:?}"),
        };
        format!(
            "RBAC: allowed by {binding} of {kind} {:?} to {subject}",
            grant.role.name
        )
    }
}

/// Returns the roles that a user has in the whole cluster and, unless it is empty, in a namespace.
pub fn grants<'a>(who: &Identity, namespace: &str, state: &'a Snapshot) -> impl Iterator<Item = Grant<'a>> {
    let namespaces = [Some(""), Some(namespace).filter(|namespace| !namespace.is_empty())];
    namespaces.into_iter().flatten().flat_map(move |namespace| {
        let groups = who.groups.iter().cloned().map(Subject::Group);
        let subjects = std::iter::once(Subject::User(who.user.clone())).chain(groups);
        subjects.flat_map(move |subject| state.grants(subject, namespace))
    })
}

fn granted<'a>(who: &Identity, action: &Action<'_>, namespace: &str, state: &'a Snapshot) -> Decision<'a> {
    let found = grants(who, namespace, state).find(|grant| grant.rules.iter().any(|rule| rule.allows(action)));
    found.map_or(Decision::NotGranted, Decision::Granted)
}

/// Decides whether a user may do an action.
pub fn decide<'a>(who: &Identity, action: &Action<'_>, state: &'a Snapshot) -> Decision<'a> {
    let on = match action {
        Action::Resource(on) => on,
        Action::Path { .. } if who.is_in(MASTERS) => return Decision::Allowed,
        Action::Path { .. } => return granted(who, action, "", state),
    };
    let governs = on.group == OWN_GROUP;
    let writes_own = governs && !matches!(on.verb, "get" | "list" | "watch");
    if writes_own && on.full_resource() == features::RESOURCE {
        return Decision::Denied("only the servers write it");
    }
    if who.is_in(MASTERS) || workers::allows(who, on) {
        return Decision::Allowed;
    }
    if let (Some(node), Some(verb)) = (who.node(), Verb::of_action(on))
        && nodes::allows(node, verb, &Key::new(&on.full_resource(), on.namespace, on.name), state)
    {
        return Decision::Allowed;
    }
    // A token for servers yields the authority's key, and a plugin can write any object.
    if writes_own && !is_admin(who, state) {
        return Decision::Denied(NEEDS_ADMIN);
    }
    granted(who, action, if governs { "" } else { on.namespace }, state)
}

/// Returns whether a user may make the calls of [`check_admin`].
pub fn is_admin(who: &Identity, state: &Snapshot) -> bool {
    who.is_in(MASTERS) || granted(who, &ADMINISTER, "", state).is_allowed()
}

/// Returns whether a user may read an object. The audit log does not record the question.
pub fn may_get(who: &Identity, key: &Key, state: &Snapshot) -> bool {
    decide(who, &Action::Resource(ResourceAction::on("get", key)), state).is_allowed()
}

/// Checks an action.
///
/// # Errors
/// `Forbidden`, in Kubernetes' words.
pub fn check_action(who: &Identity, action: &Action<'_>, state: &Snapshot) -> Result<(), ApiError> {
    let name = match action {
        Action::Resource(on) => on.name,
        Action::Path { .. } => "",
    };
    check_named(who, action, name, state)
}

/// As [`check_action`]. `name` is that of the object in the audit log.
fn check_named(who: &Identity, action: &Action<'_>, name: &str, state: &Snapshot) -> Result<(), ApiError> {
    let decision = decide(who, action, state);
    audit::note(action, name, decision.is_allowed(), || decision.reason());
    if let (Decision::Granted(_), Action::Resource(on)) = (&decision, action) {
        open_calls::require(|| still_allowed(who, on));
    }

    let why = match decision {
        Decision::Allowed | Decision::Granted(_) => return Ok(()),
        Decision::Denied(why) => format!(": {why}"),
        Decision::NotGranted => who.node().map_or_else(String::new, |node| {
            format!(": an agent may only write its own node and the pods bound to \"{node}\", and read what they need")
        }),
    };

    let message = match action {
        Action::Path { verb, path } => format!("forbidden: User {:?} cannot {verb} path {path:?}", who.user),
        Action::Resource(on) => {
            let scope = match on.namespace {
                "" => "at the cluster scope".to_owned(),
                namespace => format!("in the namespace {namespace:?}"),
            };
            let subject = forbidden(on);
            let resource = on.with_subresource();
            let user = &who.user;
            let verb = on.verb;
            let group = on.group;
            format!("{subject}: User {user:?} cannot {verb} resource {resource:?} in API group {group:?} {scope}{why}")
        }
    };
    Err(ApiError::new(Reason::Forbidden, message))
}

/// Returns the condition that a user may do an action.
fn still_allowed(who: &Identity, on: &ResourceAction<'_>) -> impl Fn(&Snapshot) -> Result<(), ApiError> + Send + use<> {
    let parts = [on.verb, on.group, on.resource, on.subresource, on.namespace, on.name];
    let who = who.clone();
    let parts = parts.map(str::to_owned);
    move |state: &Snapshot| {
        let [verb, group, resource, subresource, namespace, name] = &parts;
        let on = ResourceAction {
            verb,
            group,
            resource,
            subresource,
            namespace,
            name,
        };
        check_action(&who, &Action::Resource(on), state)
    }
}

/// Returns the beginning of a refusal: `deployments.apps "web" is forbidden`.
fn forbidden(action: &ResourceAction<'_>) -> String {
    match action.name {
        "" => format!("{} is forbidden", action.full_resource()),
        name => format!("{} {name:?} is forbidden", action.full_resource()),
    }
}

/// Checks access to an object or, with an empty name, to all objects of a resource.
///
/// # Errors
/// As [`check_action`].
pub fn check(who: &Identity, verb: Verb, key: &Key, state: &Snapshot) -> Result<(), ApiError> {
    check_subresource(who, verb, key, "", state)
}

/// As [`check`], for a subresource such as `scale`; an empty one stands for the object itself.
///
/// # Errors
/// As [`check_action`].
pub fn check_subresource(
    who: &Identity,
    verb: Verb,
    key: &Key,
    subresource: &str,
    state: &Snapshot,
) -> Result<(), ApiError> {
    let (name, implied) = verb.in_rules();
    let mut on = ResourceAction::on(name, key);
    on.subresource = if subresource.is_empty() { implied } else { subresource };
    if subresource.is_empty() && who.node().is_some_and(|node| nodes::allows(node, verb, key, state)) {
        audit::note(&Action::Resource(on), &key.name, true, String::new);
        return Ok(());
    }

    if verb == Verb::Create && subresource.is_empty() {
        // As in Kubernetes, `resourceNames` grant no creation.
        on.name = "";
    } else if key.resource == "namespaces" && !matches!(verb, Verb::List | Verb::Watch) {
        // As in Kubernetes, the RoleBindings in a namespace apply to its object.
        on.namespace = on.name;
    }

    // An update and a patch of a status reach the servers as the same call, as do the events of both API groups and both
    // forms of a binding. So the right to either suffices.
    let other = match verb {
        Verb::UpdateStatus => Some(ResourceAction { verb: "patch", ..on }),
        _ if key.resource == "events" => Some(ResourceAction {
            group: "events.k8s.io",
            ..on
        }),
        _ if key.resource == "pods" && on.subresource == "binding" => Some(ResourceAction {
            resource: "bindings",
            subresource: "",
            name: "",
            ..on
        }),
        _ => None,
    };
    let allows = |action: ResourceAction<'_>| decide(who, &Action::Resource(action), state).is_allowed();
    let on = other.filter(|other| !allows(on) && allows(*other)).unwrap_or(on);

    check_named(who, &Action::Resource(on), &key.name, state)?;
    if verb == Verb::Finish {
        // `Finish` has the effect of removing the finalizers, which needs the verb `update`.
        check_action(who, &Action::Resource(ResourceAction { verb: "update", ..on }), state)?;
    }
    Ok(())
}

/// Checks a GET of a URL that is no resource, such as `/metrics`.
///
/// # Errors
/// As [`check_action`].
pub fn check_path(who: &Identity, path: &str, state: &Snapshot) -> Result<(), ApiError> {
    check_action(who, &Action::Path { verb: "get", path }, state)
}

/// Checks access to anything that is neither an object nor a pod: plugins, images, members, snapshots.
///
/// # Errors
/// `Forbidden`, with the user and the action.
pub fn check_admin(who: &Identity, what: &str) -> Result<(), ApiError> {
    let refusal = || {
        ApiError::new(
            Reason::Forbidden,
            format!("user {:?} may not {what}: {NEEDS_ADMIN}", who.user),
        )
    };
    if !who.is_admin {
        return Err(refusal());
    }
    if !who.is_in(MASTERS) {
        let who = who.clone();
        let refusal = refusal();
        open_calls::require(|| {
            move |state: &Snapshot| is_admin(&who, state).then_some(()).ok_or_else(|| refusal.clone())
        });
    }
    Ok(())
}
