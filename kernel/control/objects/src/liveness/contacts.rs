//! The last heartbeat of each node, and its deadline for the next one. The time is an input.
use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

/// Time in which a node finds another server after it has lost its own. It learns within 8 s that its server does not answer,
/// or has no leader, and loses up to a second more with each other server that is away.
pub const FAILOVER_TIMEOUT: Duration = Duration::from_secs(15);

/// The heartbeats that a server forwards may arrive this long after its last Raft message.
const FORWARD_DELAY: Duration = Duration::from_secs(1);

/// Time that each node that returns after a failover adds for those that are still awaited: thousands connect at once.
const TIME_PER_RETURN: Duration = Duration::from_millis(50);

/// Further grace periods for nodes that are silent together with most others.
const EXCUSED_PERIODS: u32 = 3;

/// Fewer silent nodes are no sign of overloaded servers, even if they are the majority.
const MIN_EXCUSED: usize = 10;

/// Time in which a node has missed two heartbeats at their longest interval.
const SILENCE: Duration = Duration::from_secs(20);

/// Limit of the silent nodes that are named.
const MAX_NAMED: usize = 100;

struct Contact {
    /// `None` until the first heartbeat.
    heard: Option<Instant>,
    /// The node counts as lost after this time, if this server leads.
    deadline: Instant,
    /// True from a change of the leader, or the loss of a server, until the next heartbeat.
    is_awaited: bool,
    /// True if it has got the [`EXCUSED_PERIODS`] since its last heartbeat.
    is_excused: bool,
    /// The server that has forwarded its last heartbeat.
    via: Option<u64>,
}

impl Contact {
    fn postpone(&mut self, delay: Duration, latest: Instant) {
        self.deadline = (self.deadline + delay).min(latest).max(self.deadline);
    }

    fn await_until(&mut self, deadline: Instant) {
        self.deadline = self.deadline.max(deadline);
        self.is_awaited = true;
    }
}

/// The nodes' heartbeats.
pub struct Contacts {
    nodes: HashMap<String, Contact>,
    /// Time without a heartbeat after which a node counts as lost.
    grace: Duration,
    /// The number of awaited nodes that have returned, and the time of the last.
    returns: Option<(u32, Instant)>,
    /// When the next report of each other server is due. Its nodes do not count as silent while it is late.
    reports_due: HashMap<u64, Instant>,
}

impl Contacts {
    pub fn new(grace: Duration) -> Self {
        Contacts {
            nodes: HashMap::new(),
            grace,
            returns: None,
            reports_due: HashMap::new(),
        }
    }

    /// Records a heartbeat, and returns the time of the one before.
    pub fn record(&mut self, node: &str, now: Instant) -> Option<Instant> {
        let contact = Contact {
            heard: Some(now),
            deadline: now + self.grace,
            is_awaited: false,
            is_excused: false,
            via: None,
        };
        let before = self.nodes.insert(node.to_owned(), contact);
        if before.as_ref().is_some_and(|before| before.is_awaited) {
            self.returns = Some((self.recent_returns(now) + 1, now));
        }
        before.and_then(|before| before.heard)
    }

    /// Notes that a server has forwarded the heartbeats of these nodes, and will report again after `interval`.
    pub fn reported(&mut self, member: u64, nodes: &[String], interval: Duration, now: Instant) {
        let lateness = self.lateness_of(Some(member), now);
        self.reports_due.insert(member, now + interval);
        for node in nodes {
            self.nodes
                .entry(node.clone())
                .and_modify(|contact| contact.via = Some(member));
        }
        // A late server may not have read the heartbeats that wait in its sockets.
        let its_nodes = self.nodes.values_mut().filter(|contact| contact.via == Some(member));
        its_nodes.for_each(|contact| contact.postpone(lateness, now + self.grace));
    }

    fn lateness_of(&self, member: Option<u64>, now: Instant) -> Duration {
        let due = member.and_then(|member| self.reports_due.get(&member));
        let lateness = due.map_or(Duration::ZERO, |due| now.saturating_duration_since(*due));
        lateness.min(self.grace * EXCUSED_PERIODS)
    }

    /// Stops waiting for the reports of servers that are gone.
    pub fn retain_servers(&mut self, is_alive: &dyn Fn(u64) -> bool) {
        self.reports_due.retain(|member, _| is_alive(*member));
    }

    /// Returns the number of awaited nodes that have returned; 0 once they have ceased to come.
    fn recent_returns(&self, now: Instant) -> u32 {
        let recent = self.returns.filter(|(_, last)| now <= *last + FAILOVER_TIMEOUT);
        recent.map_or(0, |(count, _)| count)
    }

    /// Returns the nodes that have sent a heartbeat since then.
    pub fn heard_since(&self, since: Instant) -> Vec<String> {
        let recent = self
            .nodes
            .iter()
            .filter(|(_, contact)| contact.heard.is_some_and(|heard| heard >= since));
        recent.map(|(node, _)| node.clone()).collect()
    }

    /// Returns the nodes that have fallen silent, the latest first. Delays of the servers do not count, as for the deadline.
    pub fn silent(&self, now: Instant) -> Vec<String> {
        let is_silent = |contact: &Contact| {
            contact.heard.is_some()
                && contact.deadline + SILENCE + self.lateness_of(contact.via, now) < now + self.grace
        };
        let mut silent = Vec::from_iter(self.nodes.iter().filter(|(_, contact)| is_silent(contact)));
        silent.sort_unstable_by_key(|(_, contact)| Reverse(contact.deadline));
        silent.iter().take(MAX_NAMED).map(|(node, _)| (*node).clone()).collect()
    }

    /// Returns whether a node has missed its deadline.
    pub fn is_lost(&self, node: &str, now: Instant) -> bool {
        self.nodes.get(node).is_some_and(|contact| {
            let returns = if contact.is_awaited {
                self.recent_returns(now)
            } else {
                0
            };
            contact.deadline + TIME_PER_RETURN * returns + self.lateness_of(contact.via, now) < now
        })
    }

    /// Tracks exactly these nodes. The first heartbeat of a new node is due at `deadline`. If `all` is set, the earlier
    /// deadlines of known nodes move to `deadline`, too.
    pub fn follow(&mut self, nodes: &HashSet<&str>, deadline: Instant, all: bool) {
        self.nodes.retain(|name, _| nodes.contains(name.as_str()));
        for node in nodes {
            match self.nodes.get_mut(*node) {
                Some(contact) if all => contact.await_until(deadline),
                Some(_) => {}
                None => {
                    let contact = Contact {
                        heard: None,
                        deadline,
                        is_awaited: all,
                        is_excused: false,
                        via: None,
                    };
                    self.nodes.insert((*node).to_owned(), contact);
                }
            }
        }
    }

    /// Moves the deadlines by a delay of this server, to at most a grace period from now.
    pub fn postpone(&mut self, delay: Duration, now: Instant) {
        for contact in self.nodes.values_mut() {
            contact.postpone(delay, now + self.grace);
        }
    }

    /// Gives silent nodes more time, once, if they are the majority: then the servers are the likelier cause, and the writes
    /// about lost nodes and their pods would slow them further. Returns the number of nodes that get it.
    pub fn excuse_majority(&mut self, now: Instant) -> usize {
        let half = self.grace / 2;
        // Nodes that were lost earlier say nothing about the present.
        let recent = self.nodes.values_mut().filter(|contact| now <= contact.deadline + half);
        let (mut silent, heard): (Vec<_>, Vec<_>) =
            recent.partition(|contact| contact.is_excused || contact.deadline < now + half);
        if silent.len() < MIN_EXCUSED || silent.len() <= heard.len() {
            return 0;
        }
        silent.retain(|contact| !contact.is_excused);
        for contact in &mut silent {
            let deadline = contact.deadline + self.grace * EXCUSED_PERIODS;
            contact.await_until(deadline);
            contact.is_excused = true;
        }
        silent.len()
    }

    /// Gives nodes time to find another server after the loss of one, whose last message came at `lost`: their heartbeats may
    /// have gone there.
    pub fn server_lost(&mut self, lost: Instant) {
        for contact in self.nodes.values_mut() {
            let is_heard_elsewhere = contact.heard.is_some_and(|heard| heard > lost + FORWARD_DELAY);
            let was_lost_before = contact.deadline < lost;
            if !is_heard_elsewhere && !was_lost_before {
                contact.await_until(lost + FAILOVER_TIMEOUT);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(3);

    /// Returns the heartbeats of a node `n` that was heard at the returned time.
    fn heard() -> (Contacts, Instant) {
        let now = Instant::now();
        let mut contacts = Contacts::new(GRACE);
        assert_eq!(contacts.record("n", now), None);
        (contacts, now)
    }

    #[test]
    fn a_node_is_lost_after_the_grace_period() {
        let (mut contacts, start) = heard();
        assert!(!contacts.is_lost("n", start + GRACE));
        assert!(contacts.is_lost("n", start + GRACE * 2));
        assert_eq!(contacts.record("n", start + GRACE * 2), Some(start));
        assert!(!contacts.is_lost("n", start + GRACE * 2));
        assert_eq!(contacts.heard_since(start + GRACE), ["n"]);
        assert!(contacts.heard_since(start + GRACE * 3).is_empty());
    }

    #[test]
    fn a_node_is_named_as_silent_before_it_is_lost() {
        let (mut contacts, start) = (Contacts::new(SILENCE * 2), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        contacts.record("first", at(0));
        contacts.record("second", at(5));
        contacts.follow(&HashSet::from(["first", "second", "without-agent"]), at(40), false);
        assert!(contacts.silent(at(20)).is_empty());
        assert_eq!(contacts.silent(at(26)), ["second", "first"]);
        assert!(!contacts.is_lost("first", at(26)));
        contacts.record("first", at(26));
        assert_eq!(contacts.silent(at(26)), ["second"]);
        contacts.postpone(Duration::from_secs(10), at(26));
        assert!(contacts.silent(at(26)).is_empty(), "the leader was late");
    }

    #[test]
    fn a_node_has_a_full_period_for_its_first_heartbeat() {
        let (mut contacts, start) = heard();
        let later = start + GRACE * 5;
        contacts.follow(&HashSet::from(["n", "new"]), later + GRACE, false);
        assert!(contacts.is_lost("n", later) && !contacts.is_lost("new", later));
        assert!(contacts.is_lost("new", later + GRACE * 2));
        assert_eq!(contacts.heard_since(start), ["n"], "the other has sent none");
        contacts.follow(&HashSet::new(), later, false);
        assert!(!contacts.is_lost("n", later), "it is no longer in the state");
    }

    #[test]
    fn a_new_leader_gives_each_node_a_full_period() {
        let (mut contacts, start) = heard();
        let later = start + GRACE * 5;
        contacts.follow(&HashSet::from(["n"]), later + GRACE, true);
        assert!(!contacts.is_lost("n", later + GRACE));
        assert!(contacts.is_lost("n", later + GRACE * 2));
    }

    #[test]
    fn no_node_is_lost_while_thousands_return_but_a_dead_one_is_afterwards() {
        let (mut contacts, mut now) = heard();
        let names = Vec::from_iter((0..5000).map(|number| number.to_string()));
        let all = names.iter().map(String::as_str).chain(["n"]).collect();
        contacts.follow(&all, now + GRACE, true);
        for name in &names {
            now += Duration::from_millis(30);
            assert!(!contacts.is_lost(name, now), "{name}");
            contacts.record(name, now);
        }
        assert!(contacts.is_lost("0", now), "it has fallen silent after its return");
        assert!(!contacts.is_lost("n", now) && contacts.is_lost("n", now + FAILOVER_TIMEOUT + GRACE));
    }

    #[test]
    fn the_delay_of_the_leader_is_no_silence_of_a_node() {
        let (mut contacts, start) = heard();
        let now = start + GRACE * 2;
        contacts.record("recent", now);
        contacts.postpone(GRACE, now);
        assert!(!contacts.is_lost("n", now) && contacts.is_lost("n", now + GRACE / 8));
        assert!(contacts.is_lost("recent", now + GRACE * 9 / 8));
    }

    #[test]
    fn the_delay_of_a_follower_is_no_silence_of_its_nodes() {
        let ((mut contacts, start), interval) = (heard(), GRACE / 4);
        contacts.record("direct", start);
        contacts.reported(7, &["n".to_owned()], interval, start);
        let late = start + GRACE * 2;
        assert!(!contacts.is_lost("n", late) && contacts.is_lost("direct", late));
        // The late report lacks the node, whose heartbeat may still be unread.
        for step in 0..5 {
            let now = late + interval * step;
            contacts.reported(7, &[], interval, now);
            assert_eq!(contacts.is_lost("n", now), step > 3, "{step}");
        }
    }

    #[test]
    fn a_follower_that_is_gone_or_never_reports_keeps_no_node_alive() {
        let (mut contacts, start) = heard();
        contacts.reported(7, &["n".to_owned()], GRACE / 4, start);
        assert!(contacts.is_lost("n", start + GRACE * (2 + EXCUSED_PERIODS)));
        contacts.retain_servers(&|_| false);
        assert!(contacts.is_lost("n", start + GRACE * 2));
    }

    /// Returns the whole grace periods until the first of the `silent` among `all` nodes is lost.
    fn periods_until_lost(silent: usize, all: usize) -> Option<u32> {
        let (mut contacts, start) = (Contacts::new(GRACE), Instant::now());
        let check = (0..80_u32).find(|check| {
            let (now, first) = (start + GRACE * *check / 8, if *check == 0 { 0 } else { silent });
            for node in first..all {
                contacts.record(&node.to_string(), now);
            }
            contacts.excuse_majority(now);
            contacts.is_lost("0", now)
        });
        check.map(|check| check / 8)
    }

    #[test]
    fn only_a_silent_majority_of_many_nodes_gets_more_time() {
        assert_eq!(periods_until_lost(35, 50), Some(1 + EXCUSED_PERIODS));
        for (silent, all) in [(1, 50), (25, 50), (3, 3)] {
            assert_eq!(periods_until_lost(silent, all), Some(1), "{silent} of {all}");
        }
    }

    #[test]
    fn the_nodes_of_a_lost_server_have_time_to_find_another() {
        let (mut contacts, start) = heard();
        let lost = start + GRACE / 4;
        contacts.server_lost(lost);
        assert!(!contacts.is_lost("n", lost + FAILOVER_TIMEOUT));
        assert!(contacts.is_lost("n", lost + FAILOVER_TIMEOUT + GRACE));
        // The grace period counts again once another server has heard it.
        contacts.record("n", lost + GRACE * 2);
        contacts.server_lost(lost);
        assert!(contacts.is_lost("n", lost + GRACE * 4));
    }

    #[test]
    fn a_node_that_was_lost_before_its_server_gets_no_further_time() {
        let (mut contacts, start) = heard();
        let later = start + GRACE * 2;
        contacts.server_lost(later);
        assert!(contacts.is_lost("n", later));
    }
}
