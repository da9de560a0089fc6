//! Wakes pods, lets them sleep, and stops them.
//!
//! Keeps the invariants N20 and N21 of `docs/internals/node.md`.
use super::KeeperServer;
use crate::events::EventSource;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use sampan_shim::{
    CgroupMeter, ErrorKind, Event, Reply, START_ERROR_CODE, ShimError,
    parts::{self, SetupError},
};
use std::time::{Duration, Instant};

impl KeeperServer {
    pub(super) fn wake(&mut self, number: u64) {
        if let Some(pod) = self.pods.get_mut(&number).filter(|pod| pod.activity.asleep) {
            pod.activity.asleep = false;
            pod.activity.wakes += 1;
            self.waking.push_back(number);
        }
    }

    /// Gives spares to the pods that wait, and orders those that are missing.
    pub(super) fn assign_spares(&mut self) {
        while let Some(&number) = self.waking.front() {
            match self.assign(number) {
                Ok(true) => {}
                Ok(false) => match self.spares.order(&self.epoll, self.waking.len(), 0) {
                    Err(error) if !self.spares.is_any_ordered() => self.fail_wake(&error),
                    _ => return,
                },
                Err(error) => self.fail_wake(&error),
            }
        }
    }

    /// Gives a spare to the first pod that waits. Returns false if there is none.
    fn assign(&mut self, number: u64) -> Result<bool, SetupError> {
        let pod = self
            .pods
            .get_mut(&number)
            .ok_or_else(|| SetupError("it is gone".to_owned()))?;

        let Some(spare) = self
            .spares
            .assign(&pod.assignment(self.spec.max_pids), &pod.listeners)?
        else {
            return Ok(false);
        };

        self.waking.pop_front();
        self.by_pid.insert(spare.pid, number);
        for (stream, pipe) in spare.outputs.iter().enumerate() {
            if let Err(error) = EventSource::Output(number, stream).watch(&self.epoll, pipe) {
                sampan_shim::log!("cannot wait for the output of the pod {}: {error}", pod.uid);
                pod.stop_signal = Some(libc::SIGKILL);
            }
        }

        pod.container
            .take_process(spare.pid, self.spares.cgroup(spare.cgroup.as_deref()), spare.outputs);
        pod.activity.cgroup = spare.cgroup;
        pod.deliver_stop();

        if let Some(caller) = pod.starter.take() {
            let state = pod.container.state.clone();
            let warnings = std::mem::take(&mut pod.container.warnings);
            let event = Event::Started(state.clone());
            self.report_activity(number);
            self.reply(caller, Ok(Reply::Started { state, warnings }));
            self.report_event(number, event);
        } else {
            self.changed.insert(number);
        }

        self.defer();
        Ok(true)
    }

    /// Ends the container that has waited longest, since no process could be made for it. That closes its listeners, so a
    /// connection in their queue causes no second attempt.
    pub(super) fn fail_wake(&mut self, why: &SetupError) {
        let Some(number) = self.waking.pop_front() else {
            return sampan_shim::log!("cannot create a spare: {why}");
        };
        if let Some(pod) = self.pods.get_mut(&number) {
            let container = &mut pod.container;
            container.spec.termination_message = None;
            container.state.message = format!("cannot wake container \"{}\": {why}", container.state.name);
            self.end(number, Some(START_ERROR_CODE), None);
        }
    }

    pub(super) fn take_signals(&mut self) {
        while let Some(signal) = parts::next_signal(&self.signals) {
            if signal == libc::SIGTERM.cast_unsigned() && self.stopping.is_none() {
                self.begin_stop();
            }
        }
        while let Some(pid) = parts::ended_child() {
            let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
            let Some(Ok(Some(status))) = Pid::from_raw(pid).map(|id| waitid(WaitId::Pid(id), options)) else {
                return;
            };
            if let Some(number) = self.by_pid.remove(&pid) {
                self.runner_ended(number, status.exit_status(), status.terminating_signal());
            }
        }
    }

    fn runner_ended(&mut self, number: u64, code: Option<i32>, signal: Option<i32>) {
        let Some(pod) = self.pods.get_mut(&number) else {
            return;
        };
        if code != Some(0) || pod.stop_signal.is_some() || pod.await_connection(&self.epoll, number).is_err() {
            return self.end(number, code, signal);
        }
        if let Some(cgroup) = pod.activity.cgroup.take() {
            pod.activity.cpu_micros += CgroupMeter::detect().usage(&cgroup).cpu_micros.unwrap_or(0);
        }
        pod.activity.asleep = true;
        self.spares.leftover.push(pod.container.release_process());
        self.changed.insert(number);
        self.defer();
    }

    /// Records the end of a container that has no process.
    fn end(&mut self, number: u64, code: Option<i32>, signal: Option<i32>) {
        let Some(pod) = self.pods.get_mut(&number) else {
            return;
        };
        pod.listeners.clear();
        pod.activity = Default::default();
        pod.container.ended(code, signal, &pod.spec.dir);
        self.spares.leftover.push(pod.container.release_process());
        let state = pod.container.state.clone();
        if let Some(caller) = pod.starter.take() {
            self.reply(
                caller,
                Err(ShimError::new(ErrorKind::StartFailed, state.message.clone())),
            );
        }
        self.report_event(number, Event::Exited(state));
        self.finish_shutdown(number);
        self.defer();
    }

    /// Sends a signal that ends a container. One that waits for a spare gets it then, and serves its queue first.
    pub(super) fn stop(&mut self, number: u64, signal: i32) {
        let Some(pod) = self.pods.get_mut(&number).filter(|pod| pod.is_running()) else {
            return;
        };
        pod.stop_signal = Some(signal);
        if pod.container.state.pid != 0 {
            pod.deliver_stop();
        } else if signal == libc::SIGKILL {
            self.waking.retain(|other| *other != number);
            self.end(number, None, Some(signal));
        } else if pod.activity.asleep {
            self.end(number, Some(0), None);
        }
    }

    /// Removes a pod if that was requested and its container has ended.
    pub(super) fn finish_shutdown(&mut self, number: u64) {
        let pod = self.pods.get(&number);
        if pod.is_some_and(|pod| !pod.shutdowns.is_empty() && !pod.is_running())
            && let Some(pod) = self.pods.remove(&number)
        {
            self.by_uid.remove(&pod.uid);
            for caller in pod.shutdowns {
                self.reply(caller, Ok(Reply::Done));
            }
        }
    }

    /// Stops all pods, as at a shutdown of the host during which no agent has stopped them.
    fn begin_stop(&mut self) {
        self.stopping = Some(Instant::now());
        let mut signals = Vec::new();
        for (number, pod) in self.pods.iter_mut().filter(|(_, pod)| pod.is_running()) {
            pod.container.state.interrupted = true;
            signals.push((*number, pod.container.spec.stop_signal.unwrap_or(libc::SIGTERM)));
        }
        for (number, signal) in signals {
            self.stop(number, signal);
        }
    }

    /// Kills the containers whose grace period is over. Returns true once the stop is done.
    pub(super) fn continue_stop(&mut self) -> bool {
        let Some(since) = self.stopping else {
            return false;
        };
        let left: Vec<u64> = self.by_pid.values().chain(&self.waking).copied().collect();
        for number in &left {
            let grace = self.pods.get(number).map_or(0, |pod| pod.spec.grace_period);
            if since.elapsed() >= Duration::from_millis(grace) {
                self.stop(*number, libc::SIGKILL);
            }
        }
        left.is_empty()
    }
}
