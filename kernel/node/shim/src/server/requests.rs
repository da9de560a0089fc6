//! Handles the requests of clients.
use super::{EventSource, SHUTDOWN_TIMEOUT, ShimServer};
use crate::{
    container::{self, Container},
    error::SetupError,
    protocol::{Call, ContainerSpec, ContainerState, ErrorKind, Event, Phase, Reply, Request, ShimError},
};
use std::{fs, time::Instant};

impl ShimServer {
    pub(super) fn answer(&mut self, peer: u32, call: Call) {
        let id = call.id;
        let result = match call.request {
            Request::Start(spec) => match self.start(peer, id, &spec, None) {
                Ok(()) => return,
                Err(error) => Err(error),
            },
            Request::StartEphemeral { spec, target } | Request::StartWithProfile { spec, target } => {
                match self.start(peer, id, &spec, target.as_deref()) {
                    Ok(()) => return,
                    Err(error) => Err(error),
                }
            }
            Request::Session(request) => return self.answer_session(peer, id, &request),
            Request::Signal { container, signal } => self.signal(&container, signal),
            Request::State => Ok(self.state()),
            Request::ExecSync(exec) => match self.exec(&exec, (peer, id)) {
                Ok(()) => return,
                Err(error) => Err(error),
            },
            Request::Remove { container } => self.remove(&container),
            Request::Watch => {
                if let Some(peer) = self.peers.get_mut(&peer) {
                    peer.watches = true;
                }
                self.reply(peer, id, Ok(self.state()));
                // Created now, while the agent prepares the first container.
                self.context.cgroup();
                return;
            }
            Request::Shutdown => return self.shut_down(Some((peer, id))),
        };

        self.reply(peer, id, result);
    }

    fn state(&self) -> Reply {
        let mut containers: Vec<ContainerState> = self.containers.values().map(|c| c.state.clone()).collect();
        containers.sort_by(|one, other| one.name.cmp(&other.name));
        Reply::State { containers }
    }

    pub(super) fn find(&self, name: &str) -> Result<u32, ShimError> {
        let found = self
            .containers
            .iter()
            .find(|(_, container)| container.state.name == name);
        let missing = || ShimError::new(ErrorKind::NotFound, format!("this pod has no container \"{name}\""));
        found.map(|(number, _)| *number).ok_or_else(missing)
    }

    /// Starts a container. The caller is answered when its program runs, unless this fails.
    fn start(&mut self, peer: u32, id: u64, spec: &ContainerSpec, target: Option<&str>) -> Result<(), ShimError> {
        let name = &spec.name;
        container::check_name(name)?;
        if self.closing.is_some() || self.stopping.is_some() {
            return Err(ShimError::new(ErrorKind::Conflict, "this pod is being shut down"));
        }

        let join = target.map(|target| self.containers[&self.find(target)?].as_target(spec));
        let join = join.transpose()?;
        if let Ok(before) = self.find(name) {
            if self.containers[&before].state.phase != Phase::Exited {
                return Err(ShimError::new(
                    ErrorKind::Conflict,
                    format!("container \"{name}\" already exists: stop it first"),
                ));
            }
            self.forget(before);
        }

        let number = self.number();
        match container::start(&mut self.context, spec, join) {
            Ok(mut container) => {
                container.waiting = Some((peer, id));
                let watch = |launch| self.watch(launch, EventSource::Launch(number));
                let watched = container.launch.iter().try_for_each(watch);
                self.containers.insert(number, container);
                watched.map_err(|error| {
                    let _ = self.containers[&number].signal(libc::SIGKILL);
                    ShimError::new(
                        ErrorKind::System,
                        format!("cannot wait for container \"{name}\": {error}"),
                    )
                })
            }
            Err(SetupError(why)) => {
                let message = format!("cannot start container \"{name}\": {why}");
                let mut container = Container::failed(spec, message.clone());
                container.save(&self.context.dir);
                let event = Event::Exited(container.state.clone());
                self.containers.insert(number, container);
                self.broadcast(&event);
                Err(ShimError::new(ErrorKind::StartFailed, message))
            }
        }
    }

    fn signal(&self, name: &str, signal: i32) -> Result<Reply, ShimError> {
        if !(1..=64).contains(&signal) {
            return Err(ShimError::new(
                ErrorKind::Invalid,
                format!("signal {signal}: expected 1 to 64"),
            ));
        }
        let sent = self.containers[&self.find(name)?].signal(signal);
        let failed = |error| {
            ShimError::new(
                ErrorKind::System,
                format!("cannot signal container \"{name}\": {error}"),
            )
        };
        sent.map(|()| Reply::Done).map_err(failed)
    }

    fn remove(&mut self, name: &str) -> Result<Reply, ShimError> {
        let number = self.find(name)?;
        if self.containers[&number].state.phase != Phase::Exited {
            return Err(ShimError::new(
                ErrorKind::Conflict,
                format!("container \"{name}\" is still running: stop it first"),
            ));
        }
        self.forget(number);
        let own = self.context.dir.join(name);
        match fs::remove_dir_all(&own) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(ShimError::new(
                ErrorKind::System,
                format!("cannot remove {}: {error}", own.display()),
            )),
            _ => Ok(Reply::Done),
        }
    }

    fn forget(&mut self, number: u32) {
        if let Some(mut container) = self.containers.remove(&number)
            && !container.cgroup.remove()
        {
            self.leftover.push(container.cgroup);
        }
    }

    pub(super) fn shut_down(&mut self, whom: Option<(u32, u64)>) {
        for container in self.containers.values() {
            let _ = container.signal(libc::SIGKILL);
        }
        let since = self.closing.take().map_or_else(Instant::now, |(since, _)| since);
        self.closing = Some((since, whom));
    }

    /// Returns whether there are cgroups left to remove.
    pub(super) fn has_leftover_cgroups(&self) -> bool {
        let ended = self
            .containers
            .values()
            .filter(|container| container.state.phase == Phase::Exited);
        !self.leftover.is_empty() || ended.into_iter().any(|container| !container.cgroup.views().is_empty())
    }

    pub(super) fn remove_leftover_cgroups(&mut self) {
        self.leftover.retain_mut(|cgroup| {
            cgroup.kill();
            !cgroup.remove()
        });
        for container in self
            .containers
            .values_mut()
            .filter(|container| container.state.phase == Phase::Exited)
        {
            if !container.cgroup.remove() {
                container.cgroup.kill();
            }
        }
    }

    /// Returns whether a shutdown is done, and answers its caller.
    pub(super) fn closed(&mut self) -> bool {
        let Some((since, whom)) = self.closing else {
            return false;
        };
        let alive = self
            .containers
            .values()
            .any(|container| container.state.phase != Phase::Exited);
        let alive = alive || !self.context.hook_processes.is_empty();
        if (alive || self.has_leftover_cgroups()) && since.elapsed() < SHUTDOWN_TIMEOUT {
            return false;
        }
        let swept = match &self.context.pod.cgroup {
            Some(cgroup) => crate::cgroup::sweep(cgroup),
            None => Ok(()),
        };
        let _ = fs::remove_file(self.context.dir.join("shim.sock"));
        if let Some((peer, id)) = whom {
            let failed = |error: std::io::Error| ShimError::new(ErrorKind::System, error.to_string());
            self.reply(peer, id, swept.map(|()| Reply::Done).map_err(failed));
        }
        true
    }
}
