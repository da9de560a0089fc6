//! Limits a recommendation by the stabilization windows, the scaling policies and the range of replicas.
use crate::{
    history::History,
    quantity,
    status::{ABLE, LIMITED, Status},
};
use sampan_sdk::{
    controller::Object,
    views::{HPAScalingRules, HorizontalPodAutoscalerSpec},
};
use std::ops::RangeInclusive;

/// Kubernetes' defaults. The servers set those of the other fields.
const DOWN_WINDOW_SECONDS: i64 = 300;
const TOLERANCE_THOUSANDTHS: f64 = 100.0;

pub struct Behavior<'a> {
    pub min: i64,
    pub max: i64,
    up: HPAScalingRules<'a>,
    down: HPAScalingRules<'a>,
}

impl<'a> Behavior<'a> {
    pub fn of(autoscaler: &'a Object) -> Self {
        let spec = HorizontalPodAutoscalerSpec::new(autoscaler.spec());
        Behavior {
            min: spec.min_replicas(),
            max: if spec.has(HorizontalPodAutoscalerSpec::MAX_REPLICAS) {
                spec.max_replicas()
            } else {
                1
            },
            up: spec.behavior().scale_up(),
            down: spec.behavior().scale_down(),
        }
    }

    /// Returns the ratios of a metric to its target that change nothing.
    pub fn tolerance(&self) -> RangeInclusive<f64> {
        let of = |rules: HPAScalingRules<'_>| quantity::parse(rules.tolerance()).unwrap_or(TOLERANCE_THOUSANDTHS);
        (1000.0 - of(self.down)) / 1000.0..=(1000.0 + of(self.up)) / 1000.0
    }

    /// Returns the replicas that follow from a recommendation, and records it and the limits in the status.
    pub fn apply(&self, current: i64, recommended: i64, at_ms: u64, status: &mut Status<'_>) -> i64 {
        // All recommendations beyond a bound have the same effect, and share one entry of the history.
        let recommended = recommended.max(self.min - 1).min(self.max + 1);
        let stable = self.stabilize(current, recommended, at_ms, status);

        // Without `behavior`, Kubernetes lets the replicas double with each step, or reach 4.
        let most = rate_limit(self.up, 1, current, &status.history, at_ms).unwrap_or((2 * current).max(4));
        // At zero replicas, a policy in percent would never allow the first one.
        let most = most.max((self.up.select_policy() != "Disabled").into());
        let least = rate_limit(self.down, -1, current, &status.history, at_ms).unwrap_or(0);

        let (replicas, reason, message) = if stable > most && most < self.max {
            (
                most,
                "ScaleUpLimit",
                "the policies of scaleUp allow no more replicas now",
            )
        } else if stable > self.max {
            (self.max, "TooManyReplicas", "the metrics ask for more than maxReplicas")
        } else if stable < least && least > self.min {
            (
                least,
                "ScaleDownLimit",
                "the policies of scaleDown allow no fewer replicas now",
            )
        } else if stable < self.min {
            (self.min, "TooFewReplicas", "the metrics ask for fewer than minReplicas")
        } else {
            (stable, "DesiredWithinRange", "no limit applies")
        };
        status.set(LIMITED, replicas != stable, reason, message);
        replicas
    }

    /// Moves from the current replicas only as far as all recommendations of the window agree.
    fn stabilize(&self, current: i64, recommended: i64, at_ms: u64, status: &mut Status<'_>) -> i64 {
        let up_start = start(self.up.stabilization_window_seconds().unwrap_or(0), at_ms);
        let down_seconds = self.down.stabilization_window_seconds();
        let down_start = start(down_seconds.unwrap_or(DOWN_WINDOW_SECONDS), at_ms);
        let policies = self.up.policies().iter().chain(self.down.policies());
        let periods = policies.map(|policy| start(policy.period_seconds(), at_ms));
        let history = &mut status.history;
        history.record_recommendation(recommended, current, at_ms);
        history.expire(periods.fold(up_start.min(down_start), u64::min));

        let lowest = history.recommendations_after(up_start).fold(recommended, i64::min);
        let highest = history.recommendations_after(down_start).fold(recommended, i64::max);
        let stable = current.clamp(lowest, highest);
        let (reason, message) = if stable == recommended {
            ("ReadyForNewScale", "the latest recommendation applies")
        } else if recommended > current {
            (
                "ScaleUpStabilized",
                "a lower recommendation within the stabilization window applies",
            )
        } else {
            (
                "ScaleDownStabilized",
                "a higher recommendation within the stabilization window applies",
            )
        };
        status.set(ABLE, true, reason, message);
        stable
    }
}

/// Returns the start of a period of so many seconds.
fn start(seconds: i64, end_ms: u64) -> u64 {
    end_ms.saturating_sub(u64::try_from(seconds).unwrap_or(0) * 1000)
}

/// Returns the replicas that the policies allow in a direction, 1 or -1; `None` without policies.
fn rate_limit(rules: HPAScalingRules<'_>, direction: i64, current: i64, history: &History, at_ms: u64) -> Option<i64> {
    let steps = rules.policies().iter().map(|policy| {
        let added = history.added_after(start(policy.period_seconds(), at_ms));
        let mut allowed = policy.value();
        if policy.type_() == "Percent" {
            allowed = ((current - added) * allowed + 99) / 100;
        }
        (allowed - direction * added).max(0)
    });

    let step = match rules.select_policy() {
        "Disabled" => 0,
        "Min" => steps.min()?,
        _ => steps.max()?,
    };
    Some(current + direction * step)
}
