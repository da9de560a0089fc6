//! The admission chain: the policies, plugins and webhooks that may change or refuse a write. Calls and plans pass the same
//! chain; `docs/admission.md` has its order and exemptions.
mod actions;
mod configuration;
mod expressions;
mod kinds;
mod matching;
mod mutating_policies;
mod plans;
mod plugins;
mod pod_security;
mod policies;
mod request;
mod review;
mod validating_policies;
mod webhooks;

pub use configuration::{ConfigurationCache, check};
pub use plans::Author;
pub use request::{Operation, Request};

use super::{ApiServer, admission, signing_requests, subresources::Subresource};
use configuration::Configuration;
use futures::FutureExt;
use review::Review;
use sampan_api::{ApiError, Key, Object};
use sampan_custom::KindVersion;
use sampan_kinds::{
    Document,
    admission::{check_resize, warning},
    pod, validate,
};
use sampan_plugin_host::AdmissionSlots;
use sampan_state::{Snapshot, names};
use std::sync::{
    LazyLock,
    atomic::{AtomicU64, Ordering},
};
use webhooks::all_of;

/// The chain of one state.
pub struct Chain<'a> {
    api: &'a ApiServer,
    state: &'a Snapshot,
    configuration: Configuration,
    plugins: AdmissionSlots,
}

impl ApiServer {
    pub(crate) fn chain<'a>(&'a self, state: &'a Snapshot) -> Chain<'a> {
        Chain {
            api: self,
            state,
            configuration: self.admission.current(state),
            plugins: self.policies.admission.slots(),
        }
    }

    /// Admits the object of a call that creates it. Returns its key, since the chain may name it.
    pub(super) async fn admit_creation(
        &self,
        request: Request<'_>,
        next: &mut Document,
        warnings: &mut Vec<String>,
    ) -> Result<Key, ApiError> {
        let (mut state, namespace) = (self.replica.snapshot(), &request.key.namespace);
        // Another server may have created it a moment ago, with labels that select policies.
        if !namespace.is_empty() && state.get(&Key::new("namespaces", "", namespace)).is_none() {
            self.replica.barrier().await?;
            state = self.replica.snapshot();
        }
        let check = |object: &mut Document| {
            signing_requests::admit(&request, object, &state)?;
            admission::check(request.key, None, object, &state)
        };
        add_new(warnings, self.chain(&state).admit(&request, next, check).await?);
        add_new(warnings, Vec::from_iter(warning(next)));
        Ok(request.key.sibling(&next.metadata.name))
    }

    /// Admits the object of a call that changes it.
    pub(super) async fn admit_update(
        &self,
        request: Request<'_>,
        stored: &Document,
        next: &mut Document,
        state: &Snapshot,
        warnings: &mut Vec<String>,
    ) -> Result<(), ApiError> {
        let check = |object: &mut Document| {
            signing_requests::admit(&request, object, state)?;
            let resized = (request.subresource == "resize").then(|| check_resize(stored, object, state));
            let resized = resized.transpose()?;
            admission::check(request.key, resized.as_ref().or(Some(stored)), object, state)?;
            if request.subresource != "ephemeralcontainers" {
                pod::ephemeral::refuse_new(request.key, Some(stored), object)?;
            }
            Ok(())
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
            self.chain(state).allow(&request, || Some(scale(&scaled))).await?
        } else {
            self.chain(state).admit(&request, next, check).await?
        };
        add_new(warnings, more);
        add_new(warnings, Vec::from_iter(warning(next)));
        Ok(())
    }
}

impl Chain<'_> {
    /// Passes an object through the chain, and returns the warnings. `check` is the built-in admission, which completes and
    /// validates. It runs before the mutations, so they see its defaults, and again on their result. A new object may get
    /// another name.
    ///
    /// # Errors
    /// The first refusal.
    pub async fn admit(
        &self,
        request: &Request<'_>,
        next: &mut Document,
        check: impl Fn(&mut Document) -> Result<(), ApiError> + Sync,
    ) -> Result<Vec<String>, ApiError> {
        let checked = check(next);
        if !self.applies_to(request) {
            return checked.map(|()| Vec::new());
        }
        // Boxed: few writes need a review, and the future of every write would otherwise have its size.
        self.review(request, next, checked, &check).boxed().await
    }

    async fn review(
        &self,
        request: &Request<'_>,
        next: &mut Document,
        checked: Result<(), ApiError>,
        check: &(dyn Fn(&mut Document) -> Result<(), ApiError> + Sync),
    ) -> Result<Vec<String>, ApiError> {
        let mut review = Review::new(self, request, Some(next.to_object()));
        // An invalid object goes on, since a mutation may supply what it lacks.
        self.mutate(&mut review).await?;
        let is_changed = review.changes > 0;
        match &review.object {
            Some(mutated) if is_changed => {
                *next = mutated.into();
                // `check` assumes that the call has validated a new object, so a mutated one is validated here.
                if request.old.is_none() && !request.by_controller && next.kind_info().is_ok() {
                    next.check_bounds()?;
                    validate::changed(next)?;
                }
                check(next)?;
            }
            _ => checked?,
        }
        let lacks_name = next.metadata.name.is_empty();
        if lacks_name {
            next.metadata.name = generated_name(&next.metadata.generate_name);
        }
        if is_changed || lacks_name {
            review.set_object(next.to_object());
        }
        self.validate(&mut review).await?;
        Ok(review.warnings)
    }

    /// Returns false if nothing in the chain can concern a request. It reads neither object.
    pub fn applies_to(&self, request: &Request<'_>) -> bool {
        let is_configured = self.configuration.may_match(request) || self.plugins_may_match(request);
        (is_configured || self.pod_security_applies_to(request)) && !request.is_exempt()
    }

    async fn mutate(&self, review: &mut Review<'_>) -> Result<(), ApiError> {
        // For each invoked policy and webhook, the value of `review.changes` after its call. A later change may reinvoke it.
        let mut policies = vec![None; self.configuration.mutating_policies.len()];
        let hooks = all_of(&self.configuration.mutating_webhooks);
        let mut webhooks = vec![None; hooks.len()];
        for is_first in [true, false] {
            let is_due = |seen: Option<usize>, reinvokes: bool, review: &Review<'_>| {
                is_first || (reinvokes && seen.is_some_and(|seen| seen < review.changes))
            };
            for (bound, seen) in self.configuration.mutating_policies.iter().zip(&mut policies) {
                if is_due(*seen, bound.policy.reinvokes, review) && self.apply_policy(bound, review).await? {
                    *seen = Some(review.changes);
                }
            }
            if is_first {
                self.mutate_by_plugins(review).await?;
            }
            for (webhook, seen) in hooks.iter().zip(&mut webhooks) {
                if is_due(*seen, webhook.reinvokes, review) && self.mutate_by_webhook(webhook, review).await? {
                    *seen = Some(review.changes);
                }
            }
        }
        Ok(())
    }

    async fn validate(&self, review: &mut Review<'_>) -> Result<(), ApiError> {
        self.validate_pod_security(review).await?;
        self.validate_by_policies(review).await?;
        self.validate_by_plugins(review).await?;
        self.validate_by_webhooks(review).await
    }
}

/// Adds warnings that an earlier attempt of the write has not added.
fn add_new(warnings: &mut Vec<String>, mut more: Vec<String>) {
    more.retain(|warning| !warnings.contains(warning));
    warnings.append(&mut more);
}

/// Returns a name for an object with `generateName`, since validations read it. The suffixes of one process repeat only after
/// all have been used, so the thousands of pods of one plan never collide.
fn generated_name(prefix: &str) -> String {
    static NEXT: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(rand::random::<u32>().into()));
    // The step has no factor 3, so it has none in common with the 27^5 suffixes.
    names::cut(prefix).to_owned() + &names::letters(NEXT.fetch_add(8_868_113, Ordering::Relaxed))
}
