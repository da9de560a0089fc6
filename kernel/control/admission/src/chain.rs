//! The steps of the chain, in their order.
use crate::{
    configuration::{Configuration, ConfigurationCache},
    mutating_policies, new_pods,
    plugins::{self, AdmissionPlugins, AdmissionSlots},
    pod_security,
    request::Request,
    review::Review,
    validating_policies,
    webhooks::{self, all_of},
};
use futures::FutureExt;
use sampan_api::{ApiError, Write};
use sampan_custom::Converters;
use sampan_kinds::{Document, pod::explicit, validate};
use sampan_replica::ReplicaHandle;
use sampan_state::{Snapshot, names};
use sampan_webhooks::WebhookClient;
use std::sync::{
    Arc, LazyLock, OnceLock,
    atomic::{AtomicU64, Ordering},
};

/// The parts of the chain that outlast a state.
pub struct Admission {
    pub replica: ReplicaHandle,
    pub plugins: Arc<AdmissionPlugins>,
    /// The slots with a default plugin. The chain calls each in a step of its own.
    pub default_plugins: Arc<AdmissionPlugins>,
    pub webhooks: Arc<WebhookClient>,
    pub converters: Converters,
    /// The built-in admission of a plan's write. It runs again on a write that the chain has changed.
    pub check_write: fn(&mut Write, &Snapshot) -> Result<(), ApiError>,
    pub configurations: ConfigurationCache,
}

/// The chain of one state.
pub struct Chain<'a> {
    pub(crate) admission: &'a Admission,
    pub(crate) state: &'a Snapshot,
    /// Read on its first use, which an exempt request does not reach.
    configuration: OnceLock<Arc<Configuration>>,
    /// Read once for all writes of a plan, to decide which need a review.
    plugin_slots: OnceLock<AdmissionSlots>,
}

impl Admission {
    pub fn chain<'a>(&'a self, state: &'a Snapshot) -> Chain<'a> {
        Chain {
            admission: self,
            state,
            configuration: OnceLock::new(),
            plugin_slots: OnceLock::new(),
        }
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
        // Pod Security needs none of the added fields.
        let completes_pod = new_pods::creates_pod(request) && self.is_configured_for(request);
        if completes_pod {
            new_pods::complete(request, next, self.state);
        }

        let mut review = Review::new(&self.admission.converters, self.state, request, Some(next.to_object()));
        // An invalid object goes on, since a mutation may supply what it lacks.
        self.mutate(&mut review).await?;
        let is_changed = review.changes > 0;
        match &review.object {
            Some(mutated) if is_changed => {
                let before = std::mem::replace(next, mutated.into());
                if completes_pod {
                    explicit::drop_outdated_priority(&before, next);
                }
                if request.old.is_none() && request.by_controller {
                    sampan_kinds::owners::check_mutation(&before, next, self.state)?;
                }
                // `check` assumes that the call has validated a new object, so a mutated one is validated here.
                if request.old.is_none() && !request.by_controller && next.kind_info().is_ok() {
                    next.check_bounds()?;
                    validate::changed(next)?;
                }
                check(next)?;
                if completes_pod {
                    new_pods::complete(request, next, self.state);
                }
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
        let has_pod_security = || pod_security::applies_to(&self.admission.default_plugins, request, self.state);
        !request.is_exempt() && (self.is_configured_for(request) || has_pod_security())
    }

    fn configuration(&self) -> &Configuration {
        let read = || self.admission.configurations.current(self.state);
        self.configuration.get_or_init(read).as_ref()
    }

    fn plugin_slots(&self) -> &AdmissionSlots {
        self.plugin_slots.get_or_init(|| self.admission.plugins.slots())
    }

    fn is_configured_for(&self, request: &Request<'_>) -> bool {
        self.configuration().may_match(request) || plugins::may_match(self.plugin_slots(), request, self.state)
    }

    pub(crate) async fn mutate(&self, review: &mut Review<'_>) -> Result<(), ApiError> {
        // For each invoked policy and webhook, the value of `review.changes` after its call. A later change may reinvoke it.
        let mut policies = vec![None; self.configuration().mutating_policies.len()];
        let hooks = all_of(&self.configuration().mutating_webhooks);
        let mut invoked = vec![None; hooks.len()];
        for is_first in [true, false] {
            let is_due = |seen: Option<usize>, reinvokes: bool, review: &Review<'_>| {
                is_first || (reinvokes && seen.is_some_and(|seen| seen < review.changes))
            };
            for (bound, seen) in self.configuration().mutating_policies.iter().zip(&mut policies) {
                if is_due(*seen, bound.policy.reinvokes, review) && mutating_policies::apply(bound, review).await? {
                    *seen = Some(review.changes);
                }
            }
            if is_first {
                plugins::mutate(&self.admission.plugins, review).await?;
            }
            for (webhook, seen) in hooks.iter().zip(&mut invoked) {
                if is_due(*seen, webhook.reinvokes, review)
                    && webhooks::mutate(&self.admission.webhooks, webhook, review).await?
                {
                    *seen = Some(review.changes);
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn validate(&self, review: &mut Review<'_>) -> Result<(), ApiError> {
        let admission = self.admission;
        let configuration = self.configuration();
        pod_security::validate(&admission.default_plugins, review).await?;
        validating_policies::validate(&configuration.validating_policies, review).await?;
        plugins::validate(&admission.plugins, review).await?;
        webhooks::validate(&admission.webhooks, &configuration.validating_webhooks, review).await
    }
}

/// Returns a name for an object with `generateName`, since validations read it. The suffixes of one process repeat only after
/// all have been used, so the thousands of pods of one plan never collide.
fn generated_name(prefix: &str) -> String {
    static NEXT: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(rand::random::<u32>().into()));
    // The step has no factor 3, so it has none in common with the 27^5 suffixes.
    names::cut(prefix).to_owned() + &names::letters(NEXT.fetch_add(8_868_113, Ordering::Relaxed))
}
