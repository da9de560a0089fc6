//! Actual state of a pod, as far as the agent knows it.
use super::{Backoff, Desired, Millis, ProbeKind, WallTime, size::Resize};
use std::collections::BTreeMap;

/// Actual state of a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Actual {
    pub sandbox: Sandbox,
    /// In the order of [`Desired::containers`].
    pub containers: Vec<Container>,
    /// Time at which this node accepted the pod.
    pub start_time: Option<Millis>,
    /// The current or last addresses, the primary one first. Empty before the first sandbox.
    pub ips: Vec<String>,
    /// Why the last attempt to create a sandbox failed, for the user.
    pub trouble: Option<String>,
    /// Consecutive failures to create a sandbox.
    pub sandbox_tries: u32,
    /// Whether all init containers have succeeded.
    pub initialized: bool,
    /// The pod's place among the endpoints of Services, from which new connections may come.
    pub endpoint: Endpoint,
    /// Time by which one node may get a change of the EndpointSlices later than another; 0 in a small cluster.
    pub watch_delay: Millis,
    /// Known only for an endpoint that is being stopped, and that has a network of its own.
    pub accepted: Option<Accepted>,
    /// The pod is dormant, and its running container has no process.
    pub is_asleep: bool,
    /// The size of the pod's cgroup.
    pub resize: Resize,
    /// The cause for which the node has not granted a resize. [`Desired`] has the former size meanwhile.
    pub deferral: Option<String>,
    /// That cause is a policy of the node, and not a lack of room.
    pub is_infeasible: bool,
    /// The node's limit of the delay before a restart.
    pub max_restart_delay: Option<Millis>,
    /// Set while the pod must not run.
    pub hold: Option<Hold>,
    /// Set while the pod is being stopped.
    pub stop: Option<Stop>,
    /// The final result. Phase, reason and message no longer change.
    pub terminal: Option<Terminal>,
    /// Why the node's pressure has ended the pod, for the condition `DisruptionTarget`.
    pub disruption: Option<String>,
    /// Value and time of the last transition of each condition.
    pub conditions: BTreeMap<String, (bool, Millis)>,
    /// Whether the agent is done with the pod: [`super::Action::Forget`] was emitted, or the host shuts down.
    pub forgotten: bool,
    /// Schedules of periodic work.
    pub volumes: Periodic,
    pub storage: Periodic,
    /// Converts these times for the status.
    pub wall: WallTime,
}

/// Why a pod must not run for now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// Only a server can tell whether the pod may still run.
    Server,
    /// The NetworkPolicy of this name restricts the pod, and the node cannot enforce it.
    NetworkPolicy(String),
}

/// A pod's place among the endpoints of Services.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Endpoint {
    /// No EndpointSlice lists it as ready.
    #[default]
    Absent,
    /// An EndpointSlice lists it as ready.
    Ready,
    /// No EndpointSlice lists it as ready any more, since this time.
    Removed { at: Millis },
}

/// The number of TCP connections that a pod has accepted, and when that number was first seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted {
    pub total: u64,
    pub at: Millis,
}

/// Schedule of work that is repeated while the pod's sandbox exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Periodic {
    /// Time of the next run.
    pub due: Millis,
    /// Start of the current run.
    pub begun: Option<Millis>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sandbox {
    /// Not created, and not to be created before this time.
    Absent {
        not_before: Millis,
    },
    Creating,
    Ready,
    /// The shim is gone. Remains of the sandbox may exist.
    Lost,
    Removing,
    /// Removed, or never created because the pod had already ended.
    #[default]
    Removed,
}

/// Why a pod is being stopped, and its deadlines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stop {
    pub cause: StopCause,
    /// Time at which containers that still run are killed.
    pub deadline: Millis,
    /// Time until which the stop signals wait for the EndpointSlices.
    pub slices_by: Millis,
    /// Time at which containers get their stop signal even if new connections still come.
    pub signal_by: Millis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopCause {
    /// The pod's object is being deleted.
    Deleted,
    /// The pod was active longer than `activeDeadlineSeconds`.
    DeadlineExceeded,
    /// The pod uses more local storage than it may.
    Evicted,
    /// All containers that had to run have ended; sidecars still run.
    Finished,
    /// The node stops all of its pods. They will run again.
    NodeShutdown,
    /// As `NodeShutdown`, but only the containers end: the pod keeps its logs and volumes over the reboot.
    HostShutdown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terminal {
    pub succeeded: bool,
    pub reason: Option<String>,
    pub message: Option<String>,
}

/// Actual state of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Container {
    /// The image as the spec named it for `pull` and for the current run. None before the first reconciliation.
    pub spec_image: Option<String>,
    pub pull: Pull,
    pub pull_backoff: Backoff,
    /// The image of the current or last run.
    pub image: Image,
    /// The user of the starting, current or last run.
    pub user: Option<sampan_shim::User>,
    pub state: State,
    /// Result of the previous run.
    pub last: Option<Terminated>,
    /// Number of the current, next or last run, from 0.
    pub attempt: u32,
    /// Whether that run has started. The next run then gets the next number.
    pub ran: bool,
    /// Consecutive failures to create the container.
    pub create_tries: u32,
    /// Empty before the first run.
    pub container_id: String,
    pub backoff: Backoff,
    /// Set while it is being stopped: the time at which it is killed.
    pub kill_at: Option<Millis>,
    pub stopping: Stopping,
    /// It is being stopped, and starts again whatever its exit code.
    pub is_replaced: bool,
    /// After such a stop, the time until which the pod's status waits for the next run.
    pub replaced_by: Millis,
    pub resize: Resize,
    pub probes: BTreeMap<ProbeKind, Probing>,
    /// Whether its startup probe has succeeded, or it has none.
    pub started: bool,
    /// Whether its readiness probe succeeds. Without one: whether it has started.
    pub ready: bool,
}

/// Progress of a container's stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stopping {
    /// It gets the signal as soon as no new connections come to the pod.
    #[default]
    Pending,
    /// Its `preStop` hook is running.
    PreStop,
    /// It is a sidecar, and waits for the end of the containers that started after it.
    Queued,
    Signalled,
    /// The hook or the other containers used up the grace period, and the signal was sent at its end.
    SignalledLate,
    Killed,
}

/// An image that is present.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    /// Name and tag as users write them: `busybox:1.36`.
    pub name: String,
    /// Name and digest: `name@sha256:…`.
    pub id: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Pull {
    /// Not requested yet.
    #[default]
    Unknown,
    UnderWay,
    Ready,
    /// Times of the failure and of the next attempt.
    Failed {
        at: Millis,
        retry_at: Millis,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Waiting(Waiting),
    /// A driver is starting it. Its former reason for waiting is shown until it runs.
    Starting(Waiting),
    Running {
        since: Millis,
    },
    Terminated(Terminated),
}

/// Why a container does not run yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Waiting {
    /// Empty: it waits for the sandbox, its image, or earlier containers.
    pub reason: String,
    pub message: String,
    /// Earliest time of the next attempt.
    pub not_before: Millis,
}

/// Result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terminated {
    pub code: i32,
    pub signal: i32,
    pub reason: String,
    pub message: String,
    /// 0 if it never ran.
    pub started_at: Millis,
    pub finished_at: Millis,
    pub container_id: String,
}

/// State of one probe of a running container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Probing {
    /// Due time of the next probe, or of the one under way.
    pub due: Millis,
    pub under_way: bool,
    pub successes: u32,
    pub failures: u32,
    /// Time of the last failure that was counted.
    pub counted_at: Millis,
    /// Number of probes since the start, for the shorter intervals at the beginning.
    pub tries: u32,
    /// Whether it has succeeded since the start.
    pub was_good: bool,
}

impl Terminated {
    /// Reason of a run that was stopped with the node.
    pub(super) const INTERRUPTED: &str = "NodeShutdown";

    /// Returns whether the run has done its work. Many programs also exit with 0 at their stop signal.
    pub fn has_succeeded(&self) -> bool {
        self.code == 0 && self.reason != Self::INTERRUPTED
    }
}

impl Periodic {
    /// Makes the work due now, or as soon as the current run has ended.
    pub fn expedite(&mut self) {
        self.due = 0;
    }
}

impl Default for State {
    fn default() -> Self {
        State::Waiting(Waiting::default())
    }
}

impl State {
    pub fn ended(&self) -> Option<&Terminated> {
        match self {
            State::Terminated(ended) => Some(ended),
            _ => None,
        }
    }

    pub fn is_running(&self) -> bool {
        matches!(self, State::Running { .. })
    }

    /// Returns whether it may have a process.
    pub fn is_alive(&self) -> bool {
        matches!(self, State::Running { .. } | State::Starting(_))
    }
}

impl Actual {
    /// Returns the primary address, or an empty string before there is one.
    pub fn ip(&self) -> String {
        self.ips.first().cloned().unwrap_or_default()
    }

    /// Returns the state of a new pod that was first seen at `now`.
    pub fn new(desired: &Desired, now: Millis) -> Self {
        Actual {
            sandbox: Sandbox::Absent { not_before: 0 },
            containers: vec![Container::default(); desired.containers.len()],
            start_time: Some(now),
            resize: Resize::new(desired.size.clone()),
            ..Actual::default()
        }
    }

    /// Returns the state of a pod that this node rejects: it has failed, and nothing of it is created.
    pub fn refused(desired: &Desired, reason: &str, message: String, now: Millis) -> Self {
        Actual {
            sandbox: Sandbox::Removed,
            stop: Some(Stop::new(StopCause::Finished, now, 0)),
            terminal: Some(Terminal {
                succeeded: false,
                reason: Some(reason.to_owned()),
                message: Some(message),
            }),
            ..Actual::new(desired, now)
        }
    }

    /// Records whether EndpointSlices list the pod as ready.
    pub fn set_endpoint(&mut self, is_ready: bool, now: Millis) {
        self.endpoint = match (is_ready, self.endpoint) {
            (true, _) => Endpoint::Ready,
            (false, Endpoint::Ready) => Endpoint::Removed { at: now },
            (false, before) => before,
        };
    }

    /// Returns whether the pod has its final result, and nothing of it runs.
    pub fn has_ended(&self) -> bool {
        self.terminal.is_some() && !self.is_alive()
    }

    /// Returns whether the pod ended before any of its containers started, so that there are no container statuses.
    pub fn never_began(&self) -> bool {
        let idle = |container: &Container| {
            let waits = matches!(&container.state, State::Waiting(waiting) if waiting.reason.is_empty());
            waits && !container.ran && container.last.is_none()
        };
        self.terminal.is_some() && self.containers.iter().all(idle)
    }

    /// Returns the time at which a container starts again whose run has ended at `finished_at`.
    pub(super) fn restart_time(&self, index: usize, finished_at: Millis) -> Millis {
        let latest = finished_at.saturating_add(self.max_restart_delay.unwrap_or(Millis::MAX));
        self.containers[index].backoff.until(finished_at).min(latest)
    }

    /// Returns the time until which the status waits for a container that is being replaced. A quick replacement then is one status,
    /// from the old run to the new one.
    pub fn awaited_replacement(&self, now: Millis) -> Option<Millis> {
        let is_awaited = |container: &&Container| match &container.state {
            State::Waiting(waiting) | State::Starting(waiting) => waiting.reason.is_empty(),
            State::Running { .. } | State::Terminated(_) => false,
        };
        let times = self
            .containers
            .iter()
            .filter(is_awaited)
            .map(|container| container.replaced_by);
        times
            .max()
            .filter(|at| now < *at && self.stop.is_none() && self.hold.is_none())
    }

    /// Returns the time since which a resize is pending.
    pub fn pending_since(&self) -> Option<Millis> {
        self.conditions.get(super::size::PENDING).map(|(_, since)| *since)
    }

    /// Returns whether any container may be running.
    pub fn is_alive(&self) -> bool {
        self.containers.iter().any(|container| container.state.is_alive())
    }
}

impl Container {
    /// Records the end of a run, and resets the state that belongs to the run.
    pub fn end(&mut self, ended: Terminated) {
        self.state = State::Terminated(ended);
        self.kill_at = None;
        self.replaced_by = 0;
        self.stopping = Stopping::default();
        self.probes.clear();
        self.ready = false;
        self.started = false;
    }
}
