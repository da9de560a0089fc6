//! The status of an autoscaler and its warnings. Both are written only when they have news, since each write is an
//! entry of the log.
use crate::history::History;
use sampan_sdk::{
    Value,
    controller::{Object, Plan},
    time,
    views::{
        HorizontalPodAutoscalerCondition, HorizontalPodAutoscalerStatus, HorizontalPodAutoscalerStatusBuilder,
        MetricStatus,
    },
};

pub const ABLE: &str = "AbleToScale";
pub const ACTIVE: &str = "ScalingActive";
pub const LIMITED: &str = "ScalingLimited";

/// Small changes of metrics are written after this time.
const REFRESH_MS: u64 = 60_000;

/// The next status, which begins as the stored one.
pub struct Status<'a> {
    pub history: History,
    autoscaler: &'a Object,
    now_ms: u64,
    /// The patch for the status fields that have no field in this struct.
    patch: HorizontalPodAutoscalerStatusBuilder,
    conditions: Vec<Value>,
    metrics: Vec<Value>,
    has_metric_moved: bool,
    /// Reasons and messages.
    warnings: Vec<(String, String)>,
    has_new_failure: bool,
}

impl<'a> Status<'a> {
    pub fn of(autoscaler: &'a Object, now_ms: u64) -> Self {
        let stored = HorizontalPodAutoscalerStatus::new(autoscaler.status());
        Status {
            history: History::from_json(stored.history()).without_future(now_ms),
            autoscaler,
            now_ms,
            patch: HorizontalPodAutoscalerStatus::builder().desired_replicas(stored.desired_replicas()),
            conditions: stored.conditions().as_slice().to_vec(),
            metrics: stored.current_metrics().as_slice().to_vec(),
            has_metric_moved: false,
            warnings: Vec::new(),
            has_new_failure: false,
        }
    }

    fn update(
        &mut self,
        change: impl FnOnce(HorizontalPodAutoscalerStatusBuilder) -> HorizontalPodAutoscalerStatusBuilder,
    ) {
        self.patch = change(std::mem::take(&mut self.patch));
    }

    /// Sets a condition.
    pub fn set(&mut self, kind: &str, is_true: bool, reason: &str, message: &str) {
        let status = if is_true { "True" } else { "False" };
        let generation = self.autoscaler.generation();
        let now = time::format(self.now_ms);
        let stored = self
            .autoscaler
            .condition(kind)
            .map(HorizontalPodAutoscalerCondition::new);
        let stored = stored.filter(|stored| stored.status() == status);
        let condition = HorizontalPodAutoscalerCondition::builder()
            .type_(kind)
            .status(status)
            .reason(reason)
            .message(message)
            .last_transition_time(stored.map_or(Some(&*now), |stored| stored.last_transition_time()))
            .observed_generation(generation)
            .build();

        self.has_new_failure |= !is_true && stored.is_none_or(|stored| *stored.json() != condition);
        self.update(|patch| patch.observed_generation(generation));
        match self
            .conditions
            .iter_mut()
            .find(|known| HorizontalPodAutoscalerCondition::new(known).type_() == kind)
        {
            Some(known) => *known = condition,
            None => self.conditions.push(condition),
        }
    }

    pub fn remove(&mut self, kind: &str) {
        self.conditions
            .retain(|condition| HorizontalPodAutoscalerCondition::new(condition).type_() != kind);
    }

    /// Records why no metric can be evaluated.
    pub fn fail(&mut self, kind: &str, reason: &str, message: &str) {
        self.set(kind, false, reason, message);
        self.warn(reason, message);
        self.clear_metrics();
    }

    pub fn warn(&mut self, reason: &str, message: &str) {
        self.warnings.push((reason.to_owned(), message.to_owned()));
    }

    pub fn set_replicas(&mut self, current: i64, desired: i64) {
        self.update(|patch| patch.current_replicas(current).desired_replicas(desired));
    }

    pub fn rescaled(&mut self, from: i64, to: i64) {
        self.set_replicas(from, to);
        self.set(
            ABLE,
            true,
            "SucceededRescale",
            &format!("the target was scaled to {to}"),
        );
        let now = time::format(self.now_ms);
        self.update(|patch| patch.last_scale_time(now));
    }

    pub fn clear_metrics(&mut self) {
        self.metrics.clear();
    }

    pub fn add_metric(&mut self, metric: Value, has_moved: bool) {
        self.metrics.push(metric);
        self.has_metric_moved |= has_moved;
    }

    /// Adds an empty entry, since clients match `currentMetrics` with `spec.metrics` by position.
    pub fn add_failed_metric(&mut self, reason: &str, message: &str) {
        let shown = HorizontalPodAutoscalerStatus::new(self.autoscaler.status()).current_metrics();
        let is_new = shown
            .get(self.metrics.len())
            .is_none_or(|shown| shown.json()[MetricStatus::TYPE] != "");
        self.has_new_failure |= is_new;
        self.add_metric(MetricStatus::builder().type_("").build(), is_new);
        self.warn(reason, message);
    }

    pub fn write(self, plan: &mut Plan) {
        let mut patch = self.patch.history(self.history.to_json()).build();
        patch[HorizontalPodAutoscalerStatus::CONDITIONS] = self.conditions.into();
        if self.has_metric_moved || self.now_ms >= self.history.written_ms + REFRESH_MS {
            patch[HorizontalPodAutoscalerStatus::CURRENT_METRICS] = self.metrics.clone().into();
        }

        let mut trial = Plan::default();
        trial.patch_status(self.autoscaler, patch.clone());
        if trial.writes.is_empty() {
            return;
        }
        patch[HorizontalPodAutoscalerStatus::CURRENT_METRICS] = self.metrics.into();
        patch[HorizontalPodAutoscalerStatus::HISTORY]["writtenMs"] = self.now_ms.into();
        plan.patch_status(self.autoscaler, patch);
        if self.has_new_failure {
            for (reason, message) in self.warnings {
                plan.warning(self.autoscaler, &reason, message);
            }
        }
    }
}
