//! Timeouts of pod groups: each runs from the group's first attempt until the group is placed or the time has passed.
use crate::pod_spec::Group;
use std::{
    collections::{BTreeSet, HashMap},
    time::Instant,
};

/// The groups that are being tried, and when their timeouts pass.
#[derive(Debug, Default)]
pub struct GroupTimeouts {
    ends: HashMap<Group, Instant>,
    in_order: BTreeSet<(Instant, Group)>,
}

impl GroupTimeouts {
    /// Starts the timeout of a group, if it is not running.
    pub fn begin(&mut self, group: &Group, end: Instant) {
        if !self.ends.contains_key(group) {
            self.ends.insert(group.clone(), end);
            self.in_order.insert((end, group.clone()));
        }
    }

    /// Ends the timeout of a group.
    pub fn end(&mut self, group: &Group) {
        if let Some(end) = self.ends.remove(group) {
            self.in_order.remove(&(end, group.clone()));
        }
    }

    pub fn clear(&mut self) {
        self.ends.clear();
        self.in_order.clear();
    }

    pub fn next(&self) -> Option<Instant> {
        self.in_order.first().map(|(end, _)| *end)
    }

    /// Removes and returns a group whose timeout has passed.
    pub fn take_over(&mut self, now: Instant) -> Option<Group> {
        let (_, group) = self.in_order.first().filter(|(end, _)| *end <= now)?;
        let group = group.clone();
        self.end(&group);
        Some(group)
    }
}
