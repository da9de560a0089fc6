//! Runs commands in containers, kills them after their timeout, and answers when they have ended.
use super::{EventSource, ShimServer};
use crate::{
    container::Exec,
    protocol::{ErrorKind, ExecSync, Reply, ShimError},
};
use std::time::{Duration, Instant};

/// Concurrent commands per pod.
const MAX_CONCURRENT: usize = 64;

impl ShimServer {
    /// Starts a command. The caller is answered when the command has ended, unless this fails.
    pub(super) fn exec(&mut self, request: &ExecSync, caller: (u32, u64)) -> Result<(), ShimError> {
        if self.execs.len() >= MAX_CONCURRENT {
            let message = format!("{MAX_CONCURRENT} commands already run in this pod: try again when one has ended");
            return Err(ShimError::new(ErrorKind::Conflict, message));
        }
        let container = &self.containers[&self.find(&request.container)?];
        let exec = Exec::start(&mut self.context, container, request, caller)?;
        let number = self.number();
        // Without a watch the output is still read at the end, up to the capacity of the pipe.
        if let Some(pipe) = &exec.pipe {
            let _ = self.watch(pipe, EventSource::Exec(number));
        }
        self.execs.insert(number, exec);
        Ok(())
    }

    /// Kills commands whose timeout has expired, and returns the time until the next one expires.
    pub(super) fn expire_execs(&mut self) -> Option<Duration> {
        if self.execs.is_empty() {
            return None;
        }
        let now = Instant::now();
        self.execs.values_mut().for_each(|exec| exec.expire(now));
        let next = self.execs.values().filter_map(Exec::next_deadline).min()?;
        // Rounded up, since epoll's timeout has a resolution of milliseconds.
        Some(next.saturating_duration_since(now) + Duration::from_millis(1))
    }

    /// Handles the end of a process that is not a container's first.
    pub(super) fn exec_ended(&mut self, pid: i32, code: Option<i32>, signal: Option<i32>) {
        let found = self.execs.iter().find(|(_, exec)| exec.pid == pid);
        let Some(exec) = found
            .map(|(number, _)| *number)
            .and_then(|number| self.execs.remove(&number))
        else {
            return;
        };
        let (peer, id) = exec.caller;
        self.reply(peer, id, exec.ended(code, signal).map(Reply::ExecSync));
    }
}
