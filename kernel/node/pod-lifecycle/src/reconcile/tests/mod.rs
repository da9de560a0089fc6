//! Tests of a pod's life step by step. The test plays the drivers.
mod endpoints;
mod holding;
mod hooks;
mod lifecycle;
mod periodic;
mod probes;
mod replacing;
mod restart_rules;
mod restarts;
mod restoring;
mod stopping;

use super::*;
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use serde_json::{Value, json};
use std::sync::Arc;
use test_support::manifests::PodManifest;

/// A pod, its actual state, and a clock.
struct Fixture {
    desired: Desired,
    actual: Actual,
    now: Millis,
    /// Events so far, as `Reason: message`.
    events: Vec<String>,
    wake_at: Option<Millis>,
}

fn web_pod(spec: Value) -> Pod {
    PodManifest::named("web")
        .namespace("default")
        .uid("u1")
        .metadata(json!({"generation": 1}))
        .spec(spec)
        // The token would add periodic work to every test.
        .spec(json!({"automountServiceAccountToken": false}))
        .parse()
}

fn simple(restart: &str) -> Value {
    json!({"restartPolicy": restart, "containers": [{"name": "web", "image": "web:1"}]})
}

impl Fixture {
    fn new(spec: Value) -> Self {
        let desired = Desired::new(Arc::new(web_pod(spec)));
        let now = 1_700_000_000_000;
        Fixture {
            actual: Actual::new(&desired, now),
            desired,
            now,
            events: Vec::new(),
            wake_at: None,
        }
    }

    /// Reconciles, and records the events.
    fn turn(&mut self) -> Vec<Action> {
        let step = reconcile(&self.desired, &mut self.actual, self.now);
        self.wake_at = step.wake_at;
        self.keep(step.actions)
    }

    fn keep(&mut self, actions: Vec<Action>) -> Vec<Action> {
        let (events, rest): (Vec<_>, Vec<_>) = actions.into_iter().partition(|a| matches!(a, Action::Event(_)));
        for event in events {
            if let Action::Event(PodEvent { reason, message, .. }) = event {
                self.events.push(format!("{reason}: {message}"));
            }
        }
        rest
    }

    fn report(&mut self, report: Report) -> Vec<Action> {
        let actions = apply_report(&self.desired, &mut self.actual, report, self.now);
        let mut actions = self.keep(actions);
        actions.extend(self.turn());
        actions
    }

    fn after(&mut self, millis: Millis) -> Vec<Action> {
        self.now += millis;
        self.turn()
    }

    /// Lets all actions succeed until there is nothing left to do.
    fn settle(&mut self) {
        let mut todo = self.turn();
        while let Some(action) = (!todo.is_empty()).then(|| todo.remove(0)) {
            let report = match action {
                Action::EnsureImage { index } => self.image(index),
                Action::CreateSandbox => Report::SandboxReady {
                    ips: vec!["10.42.0.2".into()],
                },
                Action::Start { index, attempt } => self.start_report(index, attempt),
                Action::RemoveSandbox => Report::SandboxRemoved,
                Action::Probe { index, kind, attempt } => Report::Probed {
                    index,
                    kind,
                    attempt,
                    result: ProbeResult::Success,
                },
                Action::RunHook { index, hook, attempt } => Report::HookEnded {
                    index,
                    hook,
                    attempt,
                    succeeded: true,
                },
                Action::Resize { index, attempt, .. } => Report::Resized {
                    index,
                    attempt,
                    result: ResizeResult::Done,
                },
                Action::ResizePod => Report::PodResized(ResizeResult::Done),
                Action::UpdateVolumes => Report::VolumesUpdated,
                Action::MeasureStorage => Report::StorageMeasured { excess: None },
                Action::Kill { index } => self.exit_report(index, 137, 9),
                Action::Stop { .. } | Action::Forget | Action::Event(_) => continue,
            };
            todo.extend(self.report(report));
        }
    }

    fn image(&self, index: Index) -> Report {
        let name = self.desired.containers[index].image.clone();
        Report::ImageReady {
            index,
            image: Image {
                id: format!("{name}@sha256:0"),
                name,
            },
            pulled: None,
        }
    }

    fn start_report(&self, index: Index, attempt: u32) -> Report {
        let container_id = format!("sampan://u1/{index}-{attempt}");
        Report::Started {
            index,
            attempt,
            container_id,
            at: self.now,
        }
    }

    /// Reports that the next run of a container has started.
    fn settle_start(&mut self, index: Index) -> Vec<Action> {
        let report = self.start_report(index, self.actual.containers[index].attempt);
        self.report(report)
    }

    fn exit_report(&self, index: Index, code: i32, signal: i32) -> Report {
        let container = &self.actual.containers[index];
        let State::Running { since } = container.state else {
            panic!("{index} does not run: {:?}", container.state)
        };
        let exit = Exit {
            code,
            signal,
            oom: false,
            interrupted: false,
            started_at: since,
            finished_at: self.now,
            message: String::new(),
        };
        Report::Exited {
            index,
            attempt: container.attempt,
            exit,
        }
    }

    fn exit(&mut self, index: Index, code: i32) -> Vec<Action> {
        let report = self.exit_report(index, code, 0);
        self.report(report)
    }

    fn status(&mut self) -> PodStatus {
        status(&self.desired, &mut self.actual, &["192.0.2.1".to_owned()], self.now)
    }

    fn phase(&mut self) -> String {
        self.status().phase.unwrap()
    }

    /// Lets a new agent take over, which has the last status and finds no shim.
    fn restart_agent(&mut self) {
        let written = self.status();
        self.actual = restore(&self.desired, &written, Vec::new(), false, self.now);
    }

    /// Returns the reason why a container waits.
    fn waits(&mut self, index: usize) -> String {
        let status = self.status();
        let all = status
            .init_container_statuses
            .into_iter()
            .flatten()
            .chain(status.container_statuses.into_iter().flatten());
        all.into_iter()
            .nth(index)
            .and_then(|c| c.state?.waiting?.reason)
            .unwrap_or_default()
    }

    fn condition(&mut self, name: &str) -> bool {
        let status = self.status();
        status
            .conditions
            .unwrap()
            .iter()
            .any(|c| c.type_ == name && c.status == "True")
    }

    fn delete(&mut self, grace_seconds: i64) -> Vec<Action> {
        let mut pod = (*self.desired.pod).clone();
        pod.metadata.deletion_timestamp = Some(super::status::time(self.now));
        pod.metadata.deletion_grace_period_seconds = Some(grace_seconds);
        self.desired = Desired::new(Arc::new(pod));
        self.turn()
    }

    fn has_event(&self, text: &str) -> bool {
        self.events.iter().any(|event| event.contains(text))
    }
}
