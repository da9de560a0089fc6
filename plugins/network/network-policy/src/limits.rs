//! Keeps entries within the kernel's limits. It refuses a plan beyond them as a whole, with the policies of all other pods.
//!
//! Rules and peers only allow, so leaving some out opens nothing. The node reports an entry that has reached a limit.
use sampan_sdk::network::{Ports, Rule};

/// The members of a set, and the rules of a pod in both directions together.
pub const MAX_MEMBERS: usize = 200_000;
const MAX_RULES: usize = 10_000;

/// The rules of Linux for one direction of a pod.
const MAX_LINUX_RULES: usize = 50_000;

/// Removes the last rules of a pod until the rest fits.
pub fn cut(ingress: &mut Option<Vec<Rule>>, egress: &mut Option<Vec<Rule>>) {
    let counts = [&*egress, &*ingress].map(|rules| rules.as_ref().map_or(0, Vec::len));
    for (rules, others) in [ingress, egress].into_iter().zip(counts) {
        let Some(rules) = rules else { continue };
        let mut total = 0;
        let fitting = rules.iter().take_while(|rule| {
            total += linux_rules(rule);
            total <= MAX_LINUX_RULES
        });
        rules.truncate(fitting.count().min(MAX_RULES - others.min(MAX_RULES / 2)));
    }
}

/// Linux gets a rule for each IP family of the peers, and each range of ports that touches no other. Ports are sorted.
fn linux_rules(rule: &Rule) -> usize {
    let families = if rule.peers.is_some() { 2 } else { 1 };
    let mut joined: Vec<Ports> = Vec::new();
    for ports in rule.ports.iter().flatten() {
        match joined.last_mut() {
            Some(before) if before.protocol == ports.protocol && ports.first <= before.last.saturating_add(1) => {
                before.last = before.last.max(ports.last);
            }
            _ => joined.push(*ports),
        }
    }
    families * joined.len().max(1)
}
