//! The node's conditions `MemoryPressure`, `DiskPressure` and `PIDPressure`, and the pods that they keep from starting.
use super::thresholds::{Shortage, Signal};
use crate::{
    pod::priority::{is_critical, qos_class},
    reconcile::{Millis, WallTime},
};
use k8s_openapi::api::core::v1::{Pod, Toleration};
use sampan_api::{
    pod_model::{qos::QosClass, tolerations},
    time::Timestamp,
};
use serde_json::{Value, json};

#[derive(Clone, Debug)]
struct Condition {
    name: &'static str,
    signals: &'static [Signal],
    /// The kubelet's reasons for false and for true.
    reasons: [&'static str; 2],
    /// While it is true: the last shortage, and its time.
    shortage: Option<(Shortage, Millis)>,
    since: Millis,
}

impl Condition {
    fn message(&self) -> String {
        let Some((Shortage { signal, threshold, .. }, _)) = self.shortage else {
            return "no eviction threshold is reached".to_owned();
        };
        let what = if signal == Signal::Space {
            "disk space"
        } else {
            signal.resource()
        };
        format!(
            "the node is low on {what}: less than {} available",
            signal.quantity(threshold)
        )
    }
}

/// A condition that keeps a pod from starting, and its message.
#[derive(Debug, thiserror::Error)]
#[error("the pod waits for the end of {0}: {1}")]
pub struct UnderPressure(&'static str, String);

/// The three conditions.
#[derive(Clone, Debug)]
pub struct Conditions([Condition; 3]);

impl Conditions {
    /// Returns conditions that are false since that time.
    pub fn new(since: Millis) -> Self {
        let of = |name, signals, reasons| Condition {
            name,
            signals,
            reasons,
            shortage: None,
            since,
        };
        Conditions([
            of(
                "MemoryPressure",
                &[Signal::Memory],
                ["KubeletHasSufficientMemory", "KubeletHasInsufficientMemory"],
            ),
            of(
                "DiskPressure",
                &[Signal::Space, Signal::Inodes],
                ["KubeletHasNoDiskPressure", "KubeletHasDiskPressure"],
            ),
            of(
                "PIDPressure",
                &[Signal::Pids],
                ["KubeletHasSufficientPID", "KubeletHasInsufficientPID"],
            ),
        ])
    }

    /// Takes a measurement, and returns whether a condition has changed. A condition stays true for `transition` after its
    /// last shortage, so that evicted pods do not come back at once.
    pub fn update(&mut self, shortages: &[Shortage], transition: Millis, now: Millis) -> bool {
        let mut changed = false;
        for condition in &mut self.0 {
            let before = condition.shortage;
            let found = shortages
                .iter()
                .find(|shortage| condition.signals.contains(&shortage.signal));
            let recent = before.filter(|(_, at)| now.saturating_sub(*at) < transition);
            condition.shortage = found.map(|shortage| (*shortage, now)).or(recent);
            if condition.shortage.is_some() != before.is_some() {
                tracing::warn!("{}: {}", condition.name, condition.message());
                (condition.since, changed) = (now, true);
            }
        }
        changed
    }

    /// Returns the conditions as the node's status has them. `now` is by the wall clock.
    pub fn status(&self, wall: WallTime, now: Millis) -> [Value; 3] {
        self.0.each_ref().map(|condition| {
            let holds = usize::from(condition.shortage.is_some());
            let status = ["False", "True"][holds];
            let reason = condition.reasons[holds];
            json!({
                "type": condition.name, "status": status, "reason": reason, "message": condition.message(),
                "lastHeartbeatTime": Timestamp::from_millis(now),
                "lastTransitionTime": Timestamp::from_millis(wall.of(condition.since)),
            })
        })
    }

    /// Checks that a new pod may start. The kubelet fails the same pods; here they wait, since their controllers would
    /// replace failed ones without a pause.
    ///
    /// # Errors
    /// The condition that the pod waits for.
    pub fn admit(&self, pod: &Pod) -> Result<(), UnderPressure> {
        let tolerates = |one: &Toleration| {
            let fields = [&one.key, &one.operator, &one.value, &one.effect].map(Option::as_deref);
            let toleration = tolerations::Toleration::parse(fields);
            toleration.is_some_and(|one| one.tolerates("node.kubernetes.io/memory-pressure", "", "NoSchedule"))
        };
        let tolerates_low_memory = || {
            let mut tolerations = pod.spec.iter().flat_map(|spec| spec.tolerations.iter().flatten());
            qos_class(pod) != QosClass::BestEffort || tolerations.any(tolerates)
        };
        let mut holding = self
            .0
            .iter()
            .filter(|condition| condition.shortage.is_some() && !is_critical(pod));
        match holding.find(|condition| condition.signals != [Signal::Memory] || !tolerates_low_memory()) {
            Some(condition) => Err(UnderPressure(condition.name, condition.message())),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_outlasts_its_shortage_by_the_transition_period() {
        let mut conditions = Conditions::new(0);
        let low = [Shortage {
            signal: Signal::Inodes,
            available: 1,
            threshold: 2,
        }];
        assert!(conditions.update(&low, 30, 100) && !conditions.update(&low, 30, 110));
        assert!(!conditions.update(&[], 30, 139));
        assert_eq!(
            conditions
                .status(WallTime::default(), 139)
                .map(|condition| condition["status"] == "True"),
            [false, true, false]
        );
        assert!(conditions.admit(&Pod::default()).is_err());
        assert!(conditions.update(&[], 30, 140) && conditions.admit(&Pod::default()).is_ok());
    }
}
