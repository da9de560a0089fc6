//! The admission plugins of this server. They have no loop: the admission chain calls them, for several requests at once.
use super::{
    comparison::{DifferingDecision, Side},
    events::EventRecorder,
    registry::{LoadedPlugin, PluginRegistry, modes::SlotPlugin},
};
use crate::replica::ReplicaHandle;
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key,
    plugin::{self, Mode, World},
};
use sampan_sandbox::{
    CallError,
    admission::{AdmissionPlugin, Answer, Request, Rule},
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::{Semaphore, SemaphorePermit, watch};

/// Number of requests that call plugins at once, and so the most instances of each.
const MAX_CONCURRENT: usize = 8;

/// The time for which a write waits for the plugins of a server that has just started.
const LOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// The slots in the order of their names; `None` until the active plugins are loaded.
pub type AdmissionSlots = Option<Arc<[Arc<AdmissionSlot>]>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdmissionCall {
    Mutate,
    Validate,
}

/// Selects the rules that concern a call.
type IsWanted<'a> = &'a dyn Fn(&Rule) -> bool;

/// A plugin and its idle instances.
struct Instances {
    member: LoadedPlugin,
    idle: Mutex<Vec<AdmissionPlugin>>,
}

impl Instances {
    fn wants(&self, is_wanted: IsWanted<'_>) -> bool {
        self.member.loaded.admission_rules().iter().any(is_wanted)
    }

    /// Returns the plugin's answer, and the time that it took.
    fn ask(
        &self,
        call: AdmissionCall,
        request: &Request,
        is_wanted: IsWanted<'_>,
    ) -> (Result<Answer, CallError>, Duration) {
        if !self.wants(is_wanted) {
            return (Ok(Answer::default()), Duration::ZERO);
        }
        let (started, idle) = (Instant::now(), self.idle.lock().pop());
        let answer = idle
            .map_or_else(|| self.member.loaded.admission(), Ok)
            .and_then(|mut instance| {
                let answer = match call {
                    AdmissionCall::Mutate => instance.mutate(request),
                    AdmissionCall::Validate => instance.validate(request),
                };
                self.member.record(instance.figures());
                if answer.is_ok() {
                    self.idle.lock().push(instance);
                }
                answer
            });
        (answer, started.elapsed())
    }
}

pub struct AdmissionSlot {
    slot: String,
    active: Option<Arc<Instances>>,
    shadow: Option<Arc<Instances>>,
    has_last_good: bool,
}

impl AdmissionSlot {
    /// Returns the name of the active plugin.
    pub fn name(&self) -> &str {
        self.active.as_ref().map_or(&self.slot, |active| &active.member.name)
    }

    pub fn wants(&self, is_wanted: IsWanted<'_>) -> bool {
        self.active
            .iter()
            .chain(&self.shadow)
            .any(|plugin| plugin.wants(is_wanted))
    }
}

pub struct AdmissionPlugins {
    replica: ReplicaHandle,
    leadership: watch::Receiver<Option<u64>>,
    registry: Arc<PluginRegistry>,
    events: EventRecorder,
    slots: watch::Sender<AdmissionSlots>,
    turns: Semaphore,
}

impl AdmissionPlugins {
    pub(super) fn new(replica: ReplicaHandle, registry: Arc<PluginRegistry>, events: EventRecorder) -> Self {
        let slots = registry.wanted_slots(World::Admission).is_empty().then(Arc::default);
        AdmissionPlugins {
            leadership: replica.leadership(),
            replica,
            registry,
            events,
            slots: watch::Sender::new(slots),
            turns: Semaphore::new(MAX_CONCURRENT),
        }
    }

    /// Adopts the registry's assignments. A slot whose new plugin is not loaded keeps the one that it has.
    pub(super) fn adopt(&self, term: Option<u64>) {
        let (before, state) = (self.slots(), self.replica.snapshot());
        let (mut slots, mut deciding) = (Vec::new(), Vec::new());
        for slot in self.registry.wanted_slots(World::Admission) {
            let assigned = self.registry.assignment(World::Admission, &slot).borrow().clone();
            let former = before
                .iter()
                .flat_map(|slots| slots.iter())
                .find(|known| known.slot == slot);
            let has_active = || {
                SlotPlugin::all(&state, World::Admission, &slot)
                    .iter()
                    .any(|plugin| plugin.spec.mode == Mode::Active)
            };
            if assigned.active.is_none() && has_active() {
                if before.is_none() {
                    return;
                }
                slots.extend(former.cloned());
                continue;
            }
            let instances = |member: LoadedPlugin, kept: Option<&Arc<Instances>>| {
                kept.filter(|kept| kept.member == member).cloned().unwrap_or_else(|| {
                    member.comparison.lock().begin();
                    Arc::new(Instances {
                        member,
                        idle: Mutex::default(),
                    })
                })
            };
            let name = assigned.active.as_ref().map(|active| active.name.clone());
            deciding.extend(name.zip(assigned.generation));
            slots.push(Arc::new(AdmissionSlot {
                active: assigned
                    .active
                    .map(|member| instances(member, former.and_then(|former| former.active.as_ref()))),
                shadow: assigned
                    .shadow
                    .map(|member| instances(member, former.and_then(|former| former.shadow.as_ref()))),
                has_last_good: assigned.last_good.is_some(),
                slot,
            }));
        }
        self.slots.send_replace(Some(slots.into()));
        if let Some(term) = term {
            deciding
                .iter()
                .for_each(|(name, generation)| self.registry.decides(term, name, *generation));
        }
    }

    pub fn slots(&self) -> AdmissionSlots {
        self.slots.borrow().clone()
    }

    /// Waits until the plugins are loaded.
    ///
    /// # Errors
    /// `Unavailable` if that takes too long.
    pub async fn loaded(&self) -> Result<Arc<[Arc<AdmissionSlot>]>, ApiError> {
        if self.slots.borrow().is_none() {
            let mut slots = self.slots.subscribe();
            // The result is read below.
            let _ = tokio::time::timeout(LOAD_TIMEOUT, slots.wait_for(Option::is_some)).await;
        }
        self.slots()
            .ok_or_else(|| ApiError::unavailable("this server has not loaded its admission plugins yet: try again"))
    }

    /// Waits for the right to call plugins.
    pub async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        self.turns.acquire().await.ok()
    }

    /// Returns the answer of a slot's active plugin. The leader compares that of the shadow with it. Blocks.
    ///
    /// # Errors
    /// If the active plugin fails.
    pub fn ask(
        &self,
        slot: &AdmissionSlot,
        call: AdmissionCall,
        request: &Request,
        is_wanted: IsWanted<'_>,
    ) -> Result<Answer, CallError> {
        let (answer, took) = match &slot.active {
            Some(active) => active.ask(call, request, is_wanted),
            None => (Ok(Answer::default()), Duration::ZERO),
        };
        if let (Err(error), Some(active)) = (&answer, &slot.active) {
            // Without a successor it stays: a user who can make it fail must not be able to switch it off.
            self.failed(&active.member, error, slot.has_last_good);
        }
        if let Some((shadow, term)) = slot
            .shadow
            .as_ref()
            .and_then(|shadow| Some((shadow, (*self.leadership.borrow())?)))
        {
            let (other, its_time) = shadow.ask(call, request, is_wanted);
            if let Err(error) = &other {
                self.failed(&shadow.member, error, true);
            }
            let (mut comparison, at_ms) = (shadow.member.comparison.lock(), self.replica.now_millis());
            let comparison = comparison.against(slot.active.as_ref().map(|active| &active.member), term, at_ms);
            let side = |took| Side {
                decisions: 1,
                preemptions: 0,
                took,
            };
            comparison.sides(side(took), side(its_time));
            // The numbers only say whether the answers are the same.
            if comparison.count(1, 1 + u32::from(answer.as_ref().ok() != other.as_ref().ok())) {
                comparison.remember(DifferingDecision {
                    resource: request.resource.clone(),
                    namespace: request.namespace.clone(),
                    name: request.name.clone(),
                    active: words(&answer),
                    candidate: words(&other),
                    why: String::new(),
                    at_ms,
                });
            }
        }
        answer
    }

    fn failed(&self, member: &LoadedPlugin, error: &CallError, may_roll_back: bool) {
        let Some(term) = self.leadership.borrow().filter(|_| may_roll_back) else {
            return self.events.warning(
                &Key::new(plugin::RESOURCE, "", &member.name),
                "PluginFailed",
                &error.to_string(),
            );
        };
        let (registry, member, error) = (self.registry.clone(), member.clone(), error.clone());
        tokio::task::spawn_blocking(move || drop(registry.failed(Some(term), &member, &error)));
    }
}

/// Describes an answer in one line. It names no part of the object, which may be a Secret.
fn words(answer: &Result<Answer, CallError>) -> String {
    match answer {
        Err(error) => format!("it fails: {error}"),
        Ok(Answer { denial: Some(why), .. }) => format!("deny: {why}"),
        Ok(Answer { object: Some(_), .. }) => "change".to_owned(),
        Ok(Answer { warnings, .. }) if warnings.is_empty() => "allow".to_owned(),
        Ok(Answer { warnings, .. }) => format!("warn: {}", warnings.join("; ")),
    }
}
