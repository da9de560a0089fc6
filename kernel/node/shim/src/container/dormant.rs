//! A container that outlives its processes: that of a dormant pod, which a keeper runs.
use super::{Container, start::begin_attempt};
use crate::{
    cgroup::Cgroup,
    container_log::{LogFile, now},
    error::SetupError,
    protocol::{ContainerSpec, Phase},
};
use rustix::fd::OwnedFd;
use std::{mem, path::Path};

impl Container {
    /// Returns a running container without a process. `dir` is the directory of its pod.
    pub fn asleep(spec: &ContainerSpec, dir: &Path) -> Result<Container, SetupError> {
        let mut container = begin_attempt(spec, &dir.join(&spec.name))?;
        container.release_process();
        container.state.phase = Phase::Running;
        container.state.started_at = Some(now());
        Ok(container)
    }

    /// Makes a child of this process the container's, with the pipes from its stdout and stderr.
    pub fn take_process(&mut self, pid: i32, cgroup: Cgroup, outputs: [OwnedFd; 2]) {
        (self.state.pid, self.cgroup) = (pid, cgroup);
        self.stdio.outputs = outputs.map(Some);
        self.open_streams();
    }

    /// Forgets a process that has ended, and closes all descriptors. Returns its cgroup.
    pub fn release_process(&mut self) -> Cgroup {
        self.drain();
        self.streams = [None, None];
        self.log.iter_mut().for_each(LogFile::close);
        self.state.pid = 0;
        mem::take(&mut self.cgroup)
    }
}
