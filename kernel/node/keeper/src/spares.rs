//! The keeper's processes that have no pod yet, and the cgroups of those that have ended.
use crate::{
    events::EventSource,
    runner::{self, Assignment, Report},
    template::{self, Order},
};
use rustix::fd::{AsFd, OwnedFd};
use sampan_shim::{
    parts::{Cgroup, ErrorContext, Hierarchy, SetupError},
    template::sockets,
};
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    path::PathBuf,
};

/// Most requests that the template has at a time. Its socket has room for these.
const MAX_ORDERED: usize = 16;

pub struct Spare {
    pub pid: i32,
    /// The name of its cgroup.
    pub cgroup: Option<String>,
    pub outputs: [OwnedFd; 2],
    socket: OwnedFd,
}

#[derive(Default)]
pub struct Spares {
    cache: PathBuf,
    /// The cgroup above those of the runners.
    parent: Option<String>,
    pub hierarchy: Hierarchy,
    template: Option<OwnedFd>,
    /// The sockets of those that have not reported yet, by their numbers.
    ordered: BTreeMap<u64, OwnedFd>,
    ready: VecDeque<Spare>,
    last: u64,
    /// The cgroups to remove.
    pub leftover: Vec<Cgroup>,
}

impl Spares {
    pub fn new(cache: PathBuf, parent: Option<String>) -> Self {
        let mut hierarchy = Hierarchy::default();
        if let Some(parent) = &parent {
            hierarchy = Hierarchy::detect();
            hierarchy.prepare(parent);
        }
        Spares {
            cache,
            parent,
            hierarchy,
            ..Spares::default()
        }
    }

    pub fn cgroup(&self, name: Option<&str>) -> Cgroup {
        name.map(|name| Cgroup::named(&self.hierarchy, name))
            .unwrap_or_default()
    }

    fn cgroup_name(&self, number: u64) -> Option<String> {
        self.parent.as_ref().map(|parent| format!("{parent}/{number}"))
    }

    pub fn is_any_ordered(&self) -> bool {
        !self.ordered.is_empty()
    }

    /// Asks the template for those that are missing for `waiting` pods and `further` ones, without waiting.
    pub fn order(&mut self, epoll: &OwnedFd, waiting: usize, further: usize) -> Result<(), SetupError> {
        while self.ordered.len() < (waiting + further).saturating_sub(self.ready.len()).min(MAX_ORDERED) {
            self.order_one(epoll, self.ordered.len() < waiting)
                .doing(|| "cannot ask for a process".to_owned())?;
        }
        Ok(())
    }

    fn order_one(&mut self, epoll: &OwnedFd, is_awaited: bool) -> io::Result<()> {
        self.last += 1;
        let (own, other) = sockets()?;
        EventSource::Spare(self.last).watch(epoll, &own)?;
        let cgroup = self.cgroup_name(self.last);
        let passed = [other];
        let order = Order { cgroup, is_awaited };
        let ask = |template: &OwnedFd| runner::send(template, &order, &passed);
        if self.template.as_ref().is_none_or(|template| ask(template).is_err()) {
            ask(self.template.insert(template::start(&self.cache)?))?;
        }
        self.ordered.insert(self.last, own);
        Ok(())
    }

    /// Reads the report of a spare, which has arrived.
    pub fn take_report(&mut self, number: u64) -> Result<(), SetupError> {
        let Some(socket) = self.ordered.remove(&number) else {
            return Ok(());
        };
        let cgroup = self.cgroup_name(number);
        let why = match runner::receive::<Report>(socket.as_fd()) {
            Ok(Some((Ok(pid), passed))) => match passed.try_into() {
                Ok(outputs) => {
                    self.ready.push_back(Spare {
                        pid,
                        cgroup,
                        outputs,
                        socket,
                    });
                    return Ok(());
                }
                Err(_) => "its keeper has too many open files".to_owned(),
            },
            Ok(Some((Err(why), _))) => why,
            Ok(None) | Err(_) => "its process has ended at once; see shim.log in the keeper's directory".to_owned(),
        };
        self.leftover.push(self.cgroup(cgroup.as_deref()));
        Err(SetupError(why))
    }

    /// Gives a pod to the oldest spare that is alive. Returns `None` if there is none.
    pub fn assign(&mut self, pod: &Assignment, listeners: &[OwnedFd]) -> Result<Option<Spare>, SetupError> {
        while let Some(spare) = self.ready.pop_front() {
            let Err(error) = runner::send(&spare.socket, pod, listeners) else {
                return Ok(Some(spare));
            };
            self.leftover.push(self.cgroup(spare.cgroup.as_deref()));
            if error.kind() != io::ErrorKind::BrokenPipe {
                return Err(error).doing(|| "cannot pass on its listeners".to_owned());
            }
        }
        Ok(None)
    }

    /// Ends the template and all spares. The template creates no cgroup after this.
    pub fn close(self) {
        for socket in self.ordered.values() {
            let _ = runner::receive::<Report>(socket.as_fd());
        }
    }
}
