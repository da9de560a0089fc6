//! Passes the object of a call through the built-in admission and the admission chain.
use super::{Writer, admission, hooks, subresources::Subresource};
use sampan_admission::Request;
use sampan_api::{ApiError, Key, Object, plugin, views::PodSpec};
use sampan_custom::KindVersion;
use sampan_kinds::{
    Document,
    admission::{check_resize, keep_stored_form, normalize_values, warning},
    annotations, client_rules, pod,
};
use sampan_sandbox::scheduler::MAX_SPREAD;
use sampan_state::Snapshot;
use sampan_traces::Span;
use serde_json::Value;

impl Writer {
    /// Admits the object of a call that creates it. Returns its key, since the chain may name it.
    pub(super) async fn admit_creation(
        &self,
        request: Request<'_>,
        next: &mut Document,
        warnings: &mut Vec<String>,
    ) -> Result<Key, ApiError> {
        let _span = Span::in_scope("admission");
        let key = request.key;

        // Another server may have created the account a moment ago, or the namespace, with labels that select policies.
        let mut state = self.replica.shared_snapshot();
        let namespace = &key.namespace;
        let lacks_namespace = !namespace.is_empty() && state.get(&Key::new("namespaces", "", namespace)).is_none();
        if lacks_namespace || pod::require_account(key, next, &state, |_| false).is_err() {
            self.replica.barrier().await?;
            state = self.replica.shared_snapshot();
            pod::require_account(key, next, &state, |_| false)?;
        }
        client_rules::check(None, next)?;

        let check = |object: &mut Document| check_creation(&request, object, &state);
        let more = self.admission.chain(&state).admit(&request, next, check).await?;
        // A mutation may have named another account.
        pod::require_account(key, next, &state, |_| false)?;

        add_new(warnings, more);
        add_new(warnings, Vec::from_iter(warning(next)));
        add_new(warnings, annotations::warnings(next, &state));
        add_new(warnings, Vec::from_iter(limit_warning(next)));
        add_new(warnings, Vec::from_iter(pod::missing_class_warning(next, &state)));
        add_new(warnings, Vec::from_iter(plugin_warning(key, next)));

        super::coredns::check(key, None, next)?;
        Ok(key.sibling(&next.metadata.name))
    }

    /// Admits the object of a call that changes it. `reset` undoes what neither the call nor a mutation may change.
    pub(super) async fn admit_update(
        &self,
        request: Request<'_>,
        stored: &Document,
        next: &mut Document,
        reset: &(dyn Fn(&mut Document) -> Result<(), ApiError> + Sync),
        state: &Snapshot,
        warnings: &mut Vec<String>,
    ) -> Result<(), ApiError> {
        let _span = Span::in_scope("admission");
        if request.subresource.is_empty() {
            add_new(warnings, client_rules::check(Some(stored), next)?);
        }

        let check = |object: &mut Document| {
            reset(object)?;
            check_update(&request, stored, object, state)
        };
        let more = if request.subresource == "scale" {
            check(next)?;
            let scaled = next.to_object();
            let custom = KindVersion::of_object(state, &request.key.resource, &scaled);
            let scale = |object: &Object| Subresource::Scale.view(object, custom.as_ref());
            let old = request.old.map(scale);
            let request = Request {
                old: old.as_ref(),
                ..request
            };
            self.admission
                .chain(state)
                .allow(&request, || Some(scale(&scaled)))
                .await?
        } else {
            self.admission.chain(state).admit(&request, next, check).await?
        };

        add_new(warnings, more);
        if request.subresource.is_empty() {
            add_new(warnings, annotations::warnings(next, state));
            add_new(warnings, annotations::update_warnings(stored, next));
            add_new(warnings, Vec::from_iter(limit_warning(next)));
            add_new(warnings, Vec::from_iter(pod::missing_class_warning(next, state)));
            add_new(warnings, Vec::from_iter(plugin_warning(request.key, next)));
            super::coredns::check(request.key, Some(stored), next)?;
        }
        add_new(warnings, Vec::from_iter(warning(next)));
        Ok(())
    }
}

/// Adds the defaults of a new object, and validates it. The chain calls this before its mutations, and again on their result.
fn check_creation(request: &Request<'_>, next: &mut Document, state: &Snapshot) -> Result<(), ApiError> {
    (hooks::of(&request.key.resource).admit_call)(request, next, state)?;
    admission::check(request.key, None, next, state)?;
    keep_stored_form(&admission::request(request.key, None, state), next);
    Ok(())
}

/// As [`check_creation`], for the change of a stored object.
fn check_update(
    request: &Request<'_>,
    stored: &Document,
    next: &mut Document,
    state: &Snapshot,
) -> Result<(), ApiError> {
    normalize_values(Some(stored), next);
    (hooks::of(&request.key.resource).admit_call)(request, next, state)?;

    let resized = (request.subresource == "resize").then(|| check_resize(stored, next, state));
    let resized = resized.transpose()?;
    admission::check(request.key, resized.as_ref().or(Some(stored)), next, state)?;
    keep_stored_form(&admission::request(request.key, Some(stored), state), next);

    if request.subresource != "ephemeralcontainers" {
        pod::ephemeral::refuse_new(request.key, Some(stored), next)?;
    }
    Ok(())
}

fn limit_warning(object: &Document) -> Option<String> {
    let spec = sampan_kinds::pod::spec_in(object)?;
    let is_bound = !PodSpec::new(spec).node_name().is_empty();
    // Most pods are far below all limits, and are not parsed.
    if is_bound || !has_long_list(spec) {
        return None;
    }
    sampan_scheduling::limit_warning(spec)
}

fn has_long_list(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.len() > MAX_SPREAD || items.iter().any(has_long_list),
        Value::Object(fields) => fields.len() > 2 * MAX_SPREAD || fields.values().any(has_long_list),
        _ => false,
    }
}

fn plugin_warning(key: &Key, object: &Document) -> Option<String> {
    (key.resource == plugin::RESOURCE).then(|| plugin::node_reads::warning(&object.to_object()))?
}

/// Adds warnings that an earlier attempt of the write has not added.
fn add_new(warnings: &mut Vec<String>, mut more: Vec<String>) {
    more.retain(|warning| !warnings.contains(warning));
    warnings.append(&mut more);
}
