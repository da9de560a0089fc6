//! Opens and ends sessions, and reads the output of containers no faster than their attached clients do.
use super::{EventSource, ShimServer};
use crate::{
    container::{Command, OpenedStreams, session_error},
    protocol::{AttachSession, ErrorKind, Event, ExecSession, Message, Outcome, Reply, SessionRequest, ShimError},
};
use rustix::{
    event::epoll::{self, EventFlags},
    io,
};
use std::time::{Duration, Instant};

/// Concurrent sessions per pod. Probes and hooks do not count.
const MAX_SESSIONS: usize = 128;

/// An output stream is reported once, until [`ShimServer::resume_output`].
const OUTPUT_EVENTS: EventFlags = EventFlags::IN.union(EventFlags::ONESHOT);

impl ShimServer {
    pub(super) fn answer_session(&mut self, peer: u32, id: u64, request: &SessionRequest) {
        match request {
            SessionRequest::Exec(request) => {
                if let Err(error) = self.start_command(peer, id, request) {
                    self.refuse_session(peer, id, error);
                }
            }
            SessionRequest::Attach(request) => {
                let streams = self.attach(peer, request);
                self.open_session(peer, id, streams);
            }
            SessionRequest::Signal(signal) => {
                let sent = self
                    .commands
                    .get(&peer)
                    .map_or(Err(io::Errno::SRCH), |command| command.signal(*signal));
                let failed = |error| ShimError::new(ErrorKind::System, format!("cannot signal the command: {error}"));
                self.reply(peer, id, sent.map(|()| Reply::Done).map_err(failed));
            }
            SessionRequest::CloseStdin => {
                if let Some(command) = self.commands.get_mut(&peer) {
                    command.stdio.stdin = None;
                }
                self.containers
                    .values_mut()
                    .for_each(|container| container.close_stdin(peer));
                self.reply(peer, id, Ok(Reply::Done));
            }
        }
    }

    fn admit_session(&self, peer: u32) -> Result<(), ShimError> {
        let attached = self.containers.values().flat_map(|container| container.attached.keys());
        let clients: Vec<_> = self.commands.keys().chain(attached).collect();
        if clients.contains(&&peer) {
            return Err(ShimError::new(
                ErrorKind::Invalid,
                "this connection already has a session",
            ));
        }
        if clients.len() >= MAX_SESSIONS {
            let message = format!("this pod already has {MAX_SESSIONS} sessions: try again when one has ended");
            return Err(ShimError::new(ErrorKind::Conflict, message));
        }
        Ok(())
    }

    /// Starts a command. The caller is answered when its program runs, unless this fails.
    fn start_command(&mut self, peer: u32, id: u64, request: &ExecSession) -> Result<(), ShimError> {
        self.admit_session(peer)?;
        let container = &self.containers[&self.find(&request.container)?];
        let command = Command::start(&mut self.context, container, request, id)?;
        let watched = command
            .report
            .iter()
            .try_for_each(|report| self.watch(report, EventSource::Command(peer)));
        self.commands.insert(peer, command);
        watched.map_err(session_error)
    }

    fn attach(&mut self, peer: u32, request: &AttachSession) -> Result<OpenedStreams, ShimError> {
        self.admit_session(peer)?;
        let number = self.find(&request.container)?;
        let container = self
            .containers
            .get_mut(&number)
            .ok_or_else(|| session_error(io::Errno::SRCH))?;
        let streams = container.attach(peer, request)?;
        for copy in container.attached[&peer].outputs.iter().flatten() {
            let source = EventSource::Attached(number).encode();
            epoll::add(&self.epoll, &copy.pipe, source, EventFlags::OUT | EventFlags::ET).map_err(session_error)?;
        }
        Ok(streams)
    }

    fn open_session(&mut self, peer: u32, id: u64, streams: Result<OpenedStreams, ShimError>) {
        let streams = match streams {
            Ok(streams) => streams,
            Err(error) => return self.refuse_session(peer, id, error),
        };
        if let Some(client) = self.peers.get_mut(&peer) {
            let result = Outcome::Ok(Reply::Opened(streams.opened));
            client.send_with(&Message::Reply { id, result }, &streams.descriptors);
            self.settle(peer);
        }
    }

    fn refuse_session(&mut self, peer: u32, id: u64, error: ShimError) {
        self.reply(peer, id, Err(error));
        self.disconnect(peer);
    }

    pub(super) fn command_launched(&mut self, peer: u32) {
        if let Some(command) = self.commands.get_mut(&peer)
            && let Some(streams) = command.launched()
        {
            let id = command.call;
            self.open_session(peer, id, streams);
        }
    }

    /// Handles the end of a process that may be the command of a session.
    pub(super) fn command_ended(&mut self, pid: i32, code: i32) {
        let found = self.commands.extract_if(.., |_, command| command.pid == pid).next();
        let Some((peer, mut command)) = found else { return };
        if let Some(streams) = command.launched() {
            self.open_session(peer, command.call, streams);
        }
        self.end_session(peer, code);
    }

    /// Ends the sessions of a container that has ended.
    pub(super) fn detach_all(&mut self, number: u32) {
        let Some(container) = self.containers.get_mut(&number) else {
            return;
        };
        let code = container.state.exit_code.unwrap_or_default();
        for (peer, attachment) in std::mem::take(&mut container.attached) {
            if attachment.finish() {
                self.end_session(peer, code);
            } else {
                // A client must not take incomplete output for a success.
                self.disconnect(peer);
            }
        }
        self.resume_outputs(number);
    }

    fn end_session(&mut self, peer: u32, code: i32) {
        if let Some(client) = self.peers.get_mut(&peer) {
            client.send(&Message::Event(Event::SessionEnded(code)));
            self.settle(peer);
        }
    }

    /// Closes a client's connection, and ends its session.
    pub(super) fn disconnect(&mut self, peer: u32) {
        self.peers.remove(&peer);
        if let Some(command) = self.commands.get_mut(&peer) {
            command.hang_up();
        }
        let mut containers = self.containers.iter_mut();
        if let Some((&number, container)) = containers.find(|(_, container)| container.attached.contains_key(&peer)) {
            container.close_stdin(peer);
            container.attached.remove(&peer);
            self.resume_outputs(number);
        }
    }

    /// Kills commands that have outlived their clients, and returns the time until the next one is due.
    pub(super) fn expire_commands(&mut self) -> Option<Duration> {
        let expire = |command: &mut Command| {
            let left = command.kill_at?.checked_duration_since(Instant::now());
            if left.is_none() {
                command.kill_at = None;
                let _ = command.signal(libc::SIGKILL);
            }
            left
        };
        self.commands.values_mut().filter_map(expire).min()
    }

    /// Watches the output of a container whose program has begun to run.
    pub(super) fn watch_outputs(&self, number: u32) {
        let container = &self.containers[&number];
        for (at, stream) in container.streams.iter().enumerate() {
            if let Some(stream) = stream
                && let Err(error) = epoll::add(
                    &self.epoll,
                    &stream.pipe,
                    EventSource::Output(number, at).encode(),
                    OUTPUT_EVENTS,
                )
            {
                crate::log!(
                    "cannot wait for the output of container \"{}\": {error}",
                    container.state.name
                );
                let _ = container.signal(libc::SIGKILL);
            }
        }
    }

    pub(super) fn resume_outputs(&mut self, number: u32) {
        (0..2).for_each(|stream| self.resume_output(number, stream));
    }

    /// Watches a stream again, unless an attached client has yet to read its earlier output.
    pub(super) fn resume_output(&mut self, number: u32, stream: usize) {
        if let Some(container) = self.containers.get_mut(&number)
            && container.flush_output(stream)
            && let Some(open) = &container.streams[stream]
        {
            // This cannot fail for a descriptor in the set.
            let _ = epoll::modify(
                &self.epoll,
                &open.pipe,
                EventSource::Output(number, stream).encode(),
                OUTPUT_EVENTS,
            );
        }
    }
}
