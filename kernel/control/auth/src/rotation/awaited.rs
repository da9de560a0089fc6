//! Finds the servers, nodes, users and pods that the next step of a rotation would lock out.
use crate::pki::{RECOVERY_PREFIX, Step};
use sampan_api::{
    Object, Selection,
    rbac::Subject,
    rpc,
    views::{PodSpec, PodStatus},
};
use sampan_state::Snapshot;
use sampan_tls::{Certificate, Validity};
use std::collections::BTreeMap;

/// A user who has a new certificate is awaited until the old one has been unused for this many seconds: a copy may have it.
const QUIET_SECONDS: u64 = 10;

pub(super) const NODE: &str = "node";

pub(super) fn entry(kind: &str, name: &str, reason: impl Into<String>) -> rpc::Awaited {
    rpc::Awaited {
        kind: kind.to_owned(),
        name: name.to_owned(),
        reason: reason.into(),
    }
}

/// Why a server or a node has not taken a step.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Lag {
    #[error("{0}")]
    Problem(String),
    #[error("its version cannot trust two authorities: upgrade it")]
    Version,
    #[error("it does not trust the new authority yet")]
    Distrusts,
    #[error("it still has a certificate of the old authority")]
    Certificate,
    #[error("it still trusts the old authority")]
    TrustsOld,
}

/// Checks a machine for this step and all earlier ones, since it may have joined or come back meanwhile.
pub(super) fn machine(shown: &rpc::Certificate, new: &Certificate, step: Step) -> Option<Lag> {
    let trusted = Certificate::all_of_pem(&shown.ca_pem);
    let renews = if shown.role == NODE {
        Step::Issuing
    } else {
        Step::Switching
    };
    if !shown.problem.is_empty() {
        Some(Lag::Problem(shown.problem.clone()))
    } else if trusted.is_empty() {
        Some(Lag::Version)
    } else if step >= Step::Trusting && !trusted.contains(new) {
        Some(Lag::Distrusts)
    } else if step >= renews && !Certificate::of_der(&shown.der).is_ok_and(|own| own.is_issued_by(new)) {
        Some(Lag::Certificate)
    } else {
        (step >= Step::Retiring && trusted.len() > 1).then_some(Lag::TrustsOld)
    }
}

/// The certificates of a user that the servers have seen.
#[derive(Default)]
pub(super) struct Seen {
    pub has_new: bool,
    /// Seconds since one of the old authority was used.
    old: Option<u64>,
}

impl Seen {
    /// Returns why the user is awaited.
    pub fn lag(&self) -> Option<&'static str> {
        match (self.has_new, self.old?) {
            (false, _) => Some("the user's context has a certificate of the old authority"),
            (true, ..QUIET_SECONDS) => Some("renewed, but the old certificate was still in use seconds ago"),
            (true, _) => None,
        }
    }
}

/// Returns the users whose certificates, as the servers report them, still give access.
pub(super) fn users(
    machines: &[rpc::Certificate],
    old: &Certificate,
    new: &Certificate,
    is_revoked: impl Fn(&Certificate) -> bool,
) -> BTreeMap<String, Seen> {
    let mut users = BTreeMap::<String, Seen>::new();
    let servers = machines.iter().filter(|machine| machine.role != NODE);
    for client in servers.flat_map(|server| &server.clients) {
        let Ok(certificate) = Certificate::of_der(&client.der) else {
            continue;
        };
        if certificate.validity(jiff::Timestamp::now()) == Validity::Over || is_revoked(&certificate) {
            continue;
        }
        let seen = users.entry(certificate.user.clone()).or_default();
        if certificate.is_issued_by(new) {
            seen.has_new = true;
        } else if certificate.is_issued_by(old) && !certificate.user.starts_with(RECOVERY_PREFIX) {
            seen.old = Some(client.idle_seconds.min(seen.old.unwrap_or(u64::MAX)));
        }
    }
    users
}

/// Returns the pods whose account is their own or has a role, so that they probably call the API, and are older than a time in milliseconds.
pub(super) fn pods(state: &Snapshot, trusted_since: u64) -> Vec<rpc::Awaited> {
    let has_role = |namespace: &str| {
        let account = || Subject::User(format!("system:serviceaccount:{namespace}:default"));
        ["", namespace]
            .iter()
            .any(|scope| state.grants(account(), scope).next().is_some())
    };
    let is_awaited = |pod: &Object| {
        let spec = pod.field_value("spec");
        let spec = PodSpec::new(&spec);
        let meta = &pod.metadata;
        meta.creation_timestamp.is_some_and(|at| at.as_millis() < trusted_since)
            && spec.has(PodSpec::SERVICE_ACCOUNT_NAME)
            && (spec.service_account_name() != "default" || has_role(&meta.namespace))
            && spec.automount_service_account_token() != Some(false)
            && PodStatus::new(&pod.field_value("status")).phase() == "Running"
    };

    let reason =
        "it may have read only the old authority, which is from before version 0.4 and cannot sign the new one";
    let all = Selection::of("pods");
    let pods = state.list(&all).filter(|(_, pod)| is_awaited(pod));
    pods.map(|(key, _)| entry("pod", &format!("{}/{}", key.namespace, key.name), reason))
        .collect()
}
