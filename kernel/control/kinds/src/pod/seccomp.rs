//! Rules of the seccomp profiles of a pod and its containers.
use super::lists::all_containers;
use crate::Causes;
use sampan_api::views::{PodSpec, SeccompProfile};
use std::fmt::Display;

pub(super) fn validate(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    profile(path, spec.security_context().seccomp_profile(), causes);
    for (place, container) in all_containers(spec) {
        let own = container.security_context().seccomp_profile();
        profile(format_args!("{path}.{place}"), own, causes);
    }
}

/// Checks a profile, which may be absent; `owner` is the position of its pod's spec or its container.
fn profile(owner: impl Display, profile: SeccompProfile<'_>, causes: &mut Causes) {
    let field = format_args!("{owner}.securityContext.seccompProfile.localhostProfile");
    let file = profile.localhost_profile().unwrap_or_default();
    if file.is_empty() == (profile.type_() == "Localhost") {
        causes.add(field, "must be set if the type is Localhost, and only then");
    } else if file.starts_with('/') || file.split('/').any(|part| part == "..") {
        causes.add(field, "must be a relative path without '..'");
    }
}
