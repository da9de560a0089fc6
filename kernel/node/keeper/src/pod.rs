//! A dormant pod: its listeners, and its container, which has a process only while it is awake.
use crate::{
    events::EventSource,
    protocol::{Activity, PodSpec},
    runner::Assignment,
};
use rustix::{
    event::epoll,
    fd::OwnedFd,
    net::{self, AddressFamily, SocketFlags, SocketType},
};
use sampan_shim::{
    ErrorKind, Phase, ShimError, descriptors,
    parts::{Container, ErrorContext, SetupError},
};
use std::net::SocketAddr;

/// Connections that wait for a runner, as far as `net.core.somaxconn` allows.
const BACKLOG: i32 = 4096;

#[derive(Default)]
pub struct Pod {
    pub uid: String,
    pub spec: PodSpec,
    /// In the phase `Created` there is none.
    pub container: Container,
    pub listeners: Vec<OwnedFd>,
    /// A pod that waits for a spare is not asleep.
    pub activity: Activity,
    /// The signal that stops the container. The end of its runner is then no sleep.
    pub stop_signal: Option<i32>,
    /// The peer that gets its events.
    pub watcher: u64,
    /// The peer and call to answer once it has its first runner.
    pub starter: Option<(u64, u64)>,
    /// The peers and calls to answer once it is removed.
    pub shutdowns: Vec<(u64, u64)>,
}

impl Pod {
    pub fn is_running(&self) -> bool {
        self.container.state.phase == Phase::Running
    }

    pub fn has_container(&self) -> bool {
        self.container.state.phase != Phase::Created
    }

    pub fn check_has(&self, container: &str) -> Result<(), ShimError> {
        if self.has_container() && self.container.state.name == container {
            return Ok(());
        }
        let message = format!("this pod has no container \"{container}\"");
        Err(ShimError::new(ErrorKind::NotFound, message))
    }

    pub fn check_stopped(&self) -> Result<(), ShimError> {
        if !self.is_running() {
            return Ok(());
        }
        let message = format!(
            "container \"{}\" is still running: stop it first",
            self.container.state.name
        );
        Err(ShimError::new(ErrorKind::Conflict, message))
    }

    pub fn listen(&mut self, epoll: &OwnedFd, number: u64, addresses: &[SocketAddr]) -> Result<(), SetupError> {
        let count = addresses.len();
        let most = descriptors::MAX;
        if count > most {
            return Err(SetupError(format!(
                "it has {count} pairs of address and port, and {most} are the limit"
            )));
        }

        let open = |address: &SocketAddr| -> rustix::io::Result<OwnedFd> {
            let family = if address.is_ipv4() {
                AddressFamily::INET
            } else {
                AddressFamily::INET6
            };
            let socket = net::socket_with(
                family,
                SocketType::STREAM,
                SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
                None,
            )?;
            net::sockopt::set_socket_reuseaddr(&socket, true)?;
            net::bind(&socket, address)?;
            net::listen(&socket, BACKLOG)?;
            EventSource::Listener(number).watch(epoll, &socket)?;
            Ok(socket)
        };

        let opened = addresses
            .iter()
            .map(|address| open(address).doing(|| format!("cannot listen on {address}")));
        self.listeners = opened.collect::<Result<_, _>>()?;
        Ok(())
    }

    /// Watches the listeners again. A connection that is in their queue is reported at once.
    pub fn await_connection(&self, epoll: &OwnedFd, number: u64) -> rustix::io::Result<()> {
        let source = EventSource::Listener(number);
        let mut listeners = self.listeners.iter();
        listeners.try_for_each(|listener| epoll::modify(epoll, listener, source.encode(), source.flags()))
    }

    /// Sends the stop signal to the runner, which then has the only listeners: it refuses connections by closing them.
    pub fn deliver_stop(&mut self) {
        if let Some(signal) = self.stop_signal {
            self.listeners.clear();
            let _ = self.container.signal(signal);
        }
    }

    pub fn assignment(&self, max_pids: Option<u32>) -> Assignment {
        let spec = &self.container.spec;
        let mut limits = spec.limits.clone();
        limits.pids = limits.pids.or(max_pids.map(u64::from));
        Assignment {
            args: spec.args.clone(),
            env: spec.env.clone(),
            user: spec.user.clone(),
            capabilities: spec.capabilities.clone(),
            oom_score_adj: spec.oom_score_adj,
            limits,
        }
    }
}
