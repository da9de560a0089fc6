//! The spans of a pod's start and end, with the names of the kubelet and of its calls to a runtime.
use crate::reconcile::{Action, Actual, Desired, Index, Report};
use sampan_traces::{Span, Tracer};

/// The name of a span, with its container.
type Step = (&'static str, Option<Index>);

/// A trace lasts as long as one action leads to the next.
#[derive(Default)]
pub struct PodTrace {
    root: Option<Span>,
    is_stopping: bool,
    open: Vec<(Step, Span)>,
}

impl PodTrace {
    /// Begins the spans of actions, or ends the trace if none is under way.
    pub fn begin(&mut self, tracer: &Tracer, desired: &Desired, actual: &Actual, actions: &[Action]) {
        if !tracer.is_on() {
            return;
        }

        if !self.is_stopping && actual.stop.is_some() {
            (self.is_stopping, self.root) = (true, None);
        }

        for step @ (name, container) in actions.iter().filter_map(begun_by) {
            let root = self.root.get_or_insert_with(|| {
                let mut root = tracer.span(if self.is_stopping {
                    "syncTerminatingPod"
                } else {
                    "syncPod"
                });
                root.set("k8s.pod.uid", &desired.uid);
                root.set("k8s.pod.name", &desired.name);
                root.set("k8s.namespace.name", &desired.namespace);
                root
            });

            let mut span = root.child(name);
            if let Some(index) = container {
                span.set("k8s.container.name", &desired.containers[index].name);
            }
            self.open.retain(|(other, _)| *other != step);
            self.open.push((step, span));
        }

        if self.open.is_empty() {
            self.root = None;
        }
    }

    /// Ends the span of the action that has reported.
    pub fn end(&mut self, report: &Report) {
        let (step, failure) = match report {
            Report::SandboxReady { .. } => (("RunPodSandbox", None), None),
            Report::SandboxFailed { message } => (("RunPodSandbox", None), Some(message)),
            Report::ImageReady { index, .. } => (("PullImage", Some(*index)), None),
            Report::ImageFailed { index, message, .. } => (("PullImage", Some(*index)), Some(message)),
            Report::Started { index, .. } => (("StartContainer", Some(*index)), None),
            Report::NotCreated { index, message, .. } | Report::NotStarted { index, message, .. } => {
                (("StartContainer", Some(*index)), Some(message))
            }
            Report::Exited { index, .. } => (("StopContainer", Some(*index)), None),
            Report::SandboxRemoved | Report::SandboxLost => return self.open.clear(),
            _ => return,
        };
        for (_, mut span) in self.open.extract_if(.., |(other, _)| *other == step) {
            if let Some(message) = failure {
                span.fail(message);
            }
        }
    }
}

fn begun_by(action: &Action) -> Option<Step> {
    Some(match *action {
        Action::CreateSandbox => ("RunPodSandbox", None),
        Action::EnsureImage { index } => ("PullImage", Some(index)),
        Action::Start { index, .. } => ("StartContainer", Some(index)),
        Action::Stop { index } | Action::Kill { index } => ("StopContainer", Some(index)),
        Action::RemoveSandbox => ("RemovePodSandbox", None),
        _ => return None,
    })
}
