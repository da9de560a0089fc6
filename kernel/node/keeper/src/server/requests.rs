//! Handles the requests of the agent.
use super::KeeperServer;
use crate::{
    pod::Pod,
    protocol::{Call, Message, PodSpec, Request},
};
use rustix::process::{Resource, getrlimit};
use sampan_shim::{
    ContainerSpec, ErrorKind, Event, Limits, Reply, Request as ShimRequest, ShimError,
    parts::{self, Container, SetupError},
};
use std::{fs, io, net::SocketAddr, os::fd::AsRawFd};

/// None: the caller is answered later.
type CallResult = Result<Option<Reply>, ShimError>;

fn system(error: io::Error) -> ShimError {
    ShimError::new(ErrorKind::System, error.to_string())
}

fn unknown_pod() -> ShimError {
    ShimError::new(ErrorKind::NotFound, "the keeper does not have this pod")
}

/// Keeps a tenth of the descriptors for pods that wake and for the agent. Linux gives out the lowest free number.
fn check_descriptors(pod: &Pod) -> Result<(), SetupError> {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    if pod
        .listeners
        .iter()
        .all(|listener| (listener.as_raw_fd() as u64) < limit - limit / 10)
    {
        return Ok(());
    }
    Err(SetupError(format!(
        "its keeper is near its limit of {limit} open files: raise the agent's `ulimit -Hn`"
    )))
}

impl KeeperServer {
    pub(super) fn answer(&mut self, peer: u64, call: Call) {
        let caller = (peer, call.id);
        let answer = match (call.request, self.by_uid.get(&call.pod).copied()) {
            (Request::Pods, _) => {
                let uids = self.by_uid.keys().cloned().collect();
                self.send(peer, &Message::Pods(uids));
                Ok(Some(Reply::Done))
            }
            (Request::Add(_) | Request::Start { .. }, _) if self.stopping.is_some() => {
                Err(ShimError::new(ErrorKind::Conflict, "the keeper is being shut down"))
            }
            (Request::Add(spec), None) => self.add(call.pod, spec),
            (Request::Add(_), Some(_)) => Err(ShimError::new(ErrorKind::Conflict, "the keeper already has this pod")),
            (Request::Shim(ShimRequest::Shutdown), None) => Ok(Some(Reply::Done)),
            (_, None) => Err(unknown_pod()),
            (Request::Start { spec, listen }, Some(number)) => self.start(caller, number, &spec, &listen),
            (Request::Resize(limits), Some(number)) => self.resize(number, limits),
            (Request::Shim(request), Some(number)) => self.answer_as_shim(caller, number, &request),
        };
        if let Some(result) = answer.transpose() {
            self.reply(caller, result);
        }
    }

    fn add(&mut self, uid: String, spec: PodSpec) -> CallResult {
        sampan_atomic_file::private_dir(&spec.dir).map_err(system)?;
        self.last += 1;
        self.by_uid.insert(uid.clone(), self.last);
        self.pods.insert(
            self.last,
            Box::new(Pod {
                uid,
                spec,
                ..Pod::default()
            }),
        );
        Ok(Some(Reply::Done))
    }

    /// A container starts awake, so that a workload that cannot run fails now and not at its first request.
    fn start(&mut self, caller: (u64, u64), number: u64, spec: &ContainerSpec, listen: &[SocketAddr]) -> CallResult {
        let pod = self.pods.get_mut(&number).ok_or_else(unknown_pod)?;
        parts::check_name(&spec.name)?;
        pod.check_stopped()?;
        let started = Container::asleep(spec, &pod.spec.dir).and_then(|mut container| {
            let warnings = self.spares.hierarchy.missing(&spec.limits)?;
            if self.spec.cgroup.is_some() {
                container.warnings = warnings;
            }
            pod.listen(&self.epoll, number, listen)?;
            check_descriptors(pod).map(|()| container)
        });
        match started {
            Ok(container) => {
                (pod.container, pod.stop_signal, pod.starter) = (container, None, Some(caller));
                self.waking.push_back(number);
                Ok(None)
            }
            Err(why) => {
                let message = format!("cannot start container \"{}\": {why}", spec.name);
                pod.listeners.clear();
                pod.container = Container::failed(spec, message.clone());
                pod.container.save(&pod.spec.dir);
                let event = Event::Exited(pod.container.state.clone());
                self.report_event(number, event);
                Err(ShimError::new(ErrorKind::StartFailed, message))
            }
        }
    }

    fn resize(&mut self, number: u64, limits: Limits) -> CallResult {
        let pod = self.pods.get_mut(&number).ok_or_else(unknown_pod)?;
        if let Some(cgroup) = &pod.activity.cgroup {
            sampan_shim::resize_cgroup(cgroup, &limits).map_err(system)?;
        }
        pod.container.spec.limits = limits;
        self.defer();
        Ok(Some(Reply::Done))
    }

    fn answer_as_shim(&mut self, caller: (u64, u64), number: u64, request: &ShimRequest) -> CallResult {
        let pod = self.pods.get_mut(&number).ok_or_else(unknown_pod)?;
        match request {
            ShimRequest::State | ShimRequest::Watch => {
                let containers = Vec::from_iter(pod.has_container().then(|| pod.container.state.clone()));
                if matches!(request, ShimRequest::Watch) {
                    pod.watcher = caller.0;
                    self.report_activity(number);
                }
                Ok(Some(Reply::State { containers }))
            }
            ShimRequest::Signal { container, signal } => {
                pod.check_has(container)?;
                self.stop(number, *signal);
                Ok(Some(Reply::Done))
            }
            ShimRequest::Remove { container } => {
                pod.check_has(container).and(pod.check_stopped())?;
                pod.container = Container::default();
                match fs::remove_dir_all(pod.spec.dir.join(container)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => Err(system(error)),
                    _ => Ok(Some(Reply::Done)),
                }
            }
            ShimRequest::Shutdown => {
                pod.shutdowns.push(caller);
                self.stop(number, libc::SIGKILL);
                self.finish_shutdown(number);
                Ok(None)
            }
            _ => Err(ShimError::new(
                ErrorKind::Unsupported,
                "a dormant pod runs only its one component",
            )),
        }
    }
}
