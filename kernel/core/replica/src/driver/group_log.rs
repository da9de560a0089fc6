//! Log lines about the group: who leads it, and how many voters this server reaches. Each change is logged once.
use crate::peers;
use sampan_state::{Replica, Role};

/// Ticks for which a change lasts before it is logged: an election passes through several states.
const SETTLED_TICKS: u32 = 4;

/// Ticks without a leader before that is logged: a start and an election take less.
const LEADERLESS_TICKS: u32 = 20;

/// Ticks without a message after which a voter counts as unreachable.
const SILENT_TICKS: u64 = 40;

/// Replaces [`SILENT_TICKS`] on a server without a leader, which asks for votes at least every 20 ticks. The loss of a leader
/// is logged 30 ticks after its last message at the earliest, so that line names all unreachable voters.
const SILENT_TICKS_WITHOUT_LEADER: u64 = 25;

/// Ticks between two requests for lost entries.
const LOST_ENTRIES_TICKS: u32 = 20;

/// A server's place in the group. The lists are of unreachable voters.
#[derive(Clone, Debug, PartialEq, Eq)]
enum GroupRole {
    Leads(Vec<u64>),
    Follows(u64),
    Leaderless(Vec<u64>),
    /// A learner that hears nothing from its leader. It asks nobody for votes, so it does not know whom else it reaches.
    CutOff(u64),
}

/// Remembers what was logged.
#[derive(Default)]
pub struct GroupLog {
    logged: Option<GroupRole>,
    /// The current role, and for how many ticks it has lasted.
    current: Option<(GroupRole, u32)>,
    /// Ticks until lost entries are reported again.
    lost_entries_delay: u32,
}

impl GroupLog {
    /// Logs that the log lacks entries that this server has confirmed, unless it just has. Returns whether it did.
    pub fn lost_entries(&mut self, replica: &Replica) -> bool {
        if self.lost_entries_delay > 0 {
            return false;
        }
        self.lost_entries_delay = LOST_ENTRIES_TICKS;
        tracing::warn!(
            last_entry = replica.last_index(),
            "the log lacks entries that this server has confirmed, as in an older copy of its directory: asking the leader"
        );
        true
    }

    /// Logs what has changed. Called at each tick.
    pub fn tick(&mut self, replica: &Replica) {
        self.lost_entries_delay = self.lost_entries_delay.saturating_sub(1);
        match self.next_line(replica) {
            Some((GroupRole::Follows(_), line)) => tracing::info!("{line}"),
            Some((GroupRole::Leads(missing), line)) if missing.is_empty() => tracing::info!("{line}"),
            Some((_, line)) => tracing::warn!("{line}"),
            None => {}
        }
    }

    /// Returns the role if it has changed, and the line to log.
    fn next_line(&mut self, replica: &Replica) -> Option<(GroupRole, String)> {
        let members = replica.members();
        let voters = members.voters.len();
        // A new member knows no voters until it has received the state, and a single server has nothing to log.
        if voters + members.learners.len() <= 1 {
            return None;
        }
        let now = match (replica.role(), replica.leader()) {
            (Role::Leader, _) => GroupRole::Leads(replica.silent_voters(SILENT_TICKS)),
            (_, 0) => GroupRole::Leaderless(replica.silent_voters(SILENT_TICKS_WITHOUT_LEADER)),
            // A learner keeps its leader until it hears from another one.
            (_, leader) if replica.silent_voters(SILENT_TICKS).contains(&leader) => GroupRole::CutOff(leader),
            (_, leader) => GroupRole::Follows(leader),
        };
        if !self.should_log(&now) {
            return None;
        }
        let known = peers::members(&replica.store().snapshot());
        let name = |id: u64| {
            let peer = known.iter().find(|peer| peer.id == id);
            peer.map_or_else(|| format!("{id:x}"), |peer| format!("\"{}\"", peer.name))
        };
        let line = text(&now, self.logged.as_ref(), voters, name);
        self.logged = Some(now.clone());
        Some((now, line))
    }

    /// Returns whether a role has lasted, and was not logged last.
    fn should_log(&mut self, now: &GroupRole) -> bool {
        let lasted = match self.current.take() {
            Some((before, ticks)) if before == *now => ticks.saturating_add(1),
            _ => 1,
        };
        self.current = Some((now.clone(), lasted));
        let needed = match now {
            GroupRole::Leaderless(_) => LEADERLESS_TICKS,
            GroupRole::Leads(_) | GroupRole::Follows(_) | GroupRole::CutOff(_) => SETTLED_TICKS,
        };
        lasted >= needed && self.logged.as_ref() != Some(now)
    }
}

fn text(now: &GroupRole, before: Option<&GroupRole>, voters: usize, name: impl Fn(u64) -> String) -> String {
    let reach = |missing: &[u64]| {
        let reached = format!("reaches {} of {voters} voting servers", voters - missing.len());
        if missing.is_empty() {
            return reached;
        }
        let missing: Vec<String> = missing.iter().map(|id| name(*id)).collect();
        format!("{reached}; unreachable: {}", missing.join(", "))
    };
    match (now, before) {
        (GroupRole::Leads(missing), Some(GroupRole::Leads(_))) => format!("this server {}", reach(missing)),
        (GroupRole::Leads(missing), _) => format!("this server leads the cluster and {}", reach(missing)),
        (GroupRole::Follows(leader), Some(GroupRole::Leaderless(_) | GroupRole::CutOff(_))) => {
            format!("this server has a leader again: {}", name(*leader))
        }
        (GroupRole::Follows(leader), _) => format!("server {} leads the cluster", name(*leader)),
        (GroupRole::Leaderless(missing), _) => format!(
            "this server has no leader and {}. Without a majority, which is {}, nothing can be read or written",
            reach(missing),
            voters / 2 + 1
        ),
        (GroupRole::CutOff(leader), _) => format!("this server hears nothing from its leader {}", name(*leader)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_state::{
        Recovered, Settings,
        eraftpb::{ConfState, Message},
        genesis,
    };

    /// Returns the lines for these roles, each of which lasts for some ticks, in a group of three.
    fn lines(roles: &[(GroupRole, u32)]) -> Vec<String> {
        let mut log = GroupLog::default();
        let mut lines = Vec::new();
        for (group_role, ticks) in roles {
            for _ in 0..*ticks {
                if log.should_log(group_role) {
                    lines.push(text(group_role, log.logged.as_ref(), 3, |id| format!("s{id}")));
                    log.logged = Some(group_role.clone());
                }
            }
        }
        lines
    }

    #[test]
    fn each_change_that_lasts_is_logged_once() {
        let lines = lines(&[
            (GroupRole::Leaderless(vec![2, 3]), 10),
            (GroupRole::Follows(2), 100),
            (GroupRole::Leaderless(vec![2, 3]), 10),
            (GroupRole::Follows(2), 100),
            (GroupRole::Leaderless(vec![2, 3]), 100),
            (GroupRole::Follows(3), 100),
            (GroupRole::Leads(vec![2]), 1),
            (GroupRole::Leads(vec![]), 100),
            (GroupRole::Leads(vec![3]), 100),
            (GroupRole::Leads(vec![]), 100),
        ]);
        let expected = [
            "server s2 leads the cluster",
            "this server has no leader and reaches 1 of 3 voting servers; unreachable: s2, s3. Without a majority, which is \
             2, nothing can be read or written",
            "this server has a leader again: s3",
            "this server leads the cluster and reaches 3 of 3 voting servers",
            "this server reaches 2 of 3 voting servers; unreachable: s3",
            "this server reaches 3 of 3 voting servers",
        ];
        assert_eq!(lines, expected);
    }

    /// Does a replica's pending work, and returns its messages.
    fn work(replica: &mut Replica) -> Vec<Message> {
        let mut messages = Vec::new();
        while let Some(output) = replica.output().unwrap() {
            messages.extend(output.messages);
            messages.extend(replica.persisted().unwrap().messages);
        }
        messages
    }

    /// Returns the lines of the members 1 and 2 after the connection between them is lost.
    fn lines_after_a_cut(members: &ConfState) -> [Vec<String>; 2] {
        let (store, header) = genesis("test", members.clone());
        let start = |id| {
            let recovered = Recovered {
                members: members.clone(),
                checkpoint_index: header.index,
                checkpoint_term: header.term,
                ..Recovered::default()
            };
            Replica::new(id, store.clone(), recovered, Settings::seeded(id)).unwrap()
        };
        let mut servers = [1, 2].map(|id| (start(id), GroupLog::default(), Vec::new()));
        for tick in 0..400 {
            let is_connected = tick < 200;
            for (replica, log, lines) in &mut servers {
                replica.tick();
                let line = log.next_line(replica).map(|(_, line)| line);
                lines.extend(line.filter(|_| !is_connected));
            }
            loop {
                let messages: Vec<Message> = servers.iter_mut().flat_map(|(replica, ..)| work(replica)).collect();
                if messages.is_empty() {
                    break;
                }
                for message in messages.into_iter().filter(|_| is_connected) {
                    let to = usize::try_from(message.to).unwrap() - 1;
                    servers[to].0.step(message).unwrap();
                }
            }
        }
        servers.map(|(_, _, lines)| lines)
    }

    #[test]
    fn the_line_about_a_lost_leader_names_the_reachable_servers() {
        let both_vote = ConfState {
            voters: vec![1, 2],
            ..ConfState::default()
        };
        let line = |other: u64| {
            format!(
                "this server has no leader and reaches 1 of 2 voting servers; unreachable: {other}. Without a majority, \
                 which is 2, nothing can be read or written"
            )
        };
        assert_eq!(lines_after_a_cut(&both_vote), [vec![line(2)], vec![line(1)]]);
    }

    #[test]
    fn a_standby_says_that_it_has_lost_its_leader() {
        let one_votes = ConfState {
            voters: vec![1],
            learners: vec![2],
            ..ConfState::default()
        };
        let line = "this server hears nothing from its leader 1".to_owned();
        assert_eq!(lines_after_a_cut(&one_votes), [vec![], vec![line]]);
    }
}
