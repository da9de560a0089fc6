//! Describes entries as lists of facts, so that only the facts that differ can be shown.
use crate::{
    ingress,
    network::{self, Fallback, Pool, Protocol, Rule, Scope},
};
use serde_json::{Value, json};
use std::net::SocketAddr;

/// Maximum number of facts shown for an entry, and maximum length of a fact in bytes.
const MAX_FIELDS: usize = 6;
const MAX_FIELD_LENGTH: usize = 160;

/// A description for users.
pub trait Describe {
    /// Returns the facts of the entry beyond its key. They contain names as plugins wrote them: see [`shown`].
    fn facts(&self) -> Vec<String>;
}

/// Joins the first facts, each of limited length and on one line.
pub fn shown(facts: impl IntoIterator<Item = String>) -> String {
    let mut facts = facts.into_iter();
    let first: Vec<String> = facts.by_ref().take(MAX_FIELDS).map(bounded).collect();
    match facts.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

fn bounded(fact: String) -> String {
    let plain = |char: char| !char.is_control();
    let fact = if fact.chars().all(plain) {
        fact
    } else {
        fact.escape_debug().to_string()
    };
    if fact.len() > MAX_FIELD_LENGTH {
        format!("{}…", &fact[..fact.floor_char_boundary(MAX_FIELD_LENGTH)])
    } else {
        fact
    }
}

impl Describe for network::Entry {
    fn facts(&self) -> Vec<String> {
        match self {
            network::Entry::Route(route) => {
                let through = (route.via != route.peer).then(|| format!("through {}", route.via));
                let to = [format!("to {}", route.peer)].into_iter();
                to.chain(through).chain([format!("at {}", route.underlay)]).collect()
            }
            network::Entry::Frontend(frontend) => frontend_facts(frontend),
            network::Entry::Peers(set) => set.members.iter().map(ToString::to_string).collect(),
            network::Entry::Rules(rules) => {
                let sides = [("in", &rules.ingress), ("out", &rules.egress)];
                sides
                    .into_iter()
                    .flat_map(|(side, rules)| rule_facts(side, rules.as_deref()))
                    .collect()
            }
        }
    }
}

fn frontend_facts(frontend: &network::Frontend) -> Vec<String> {
    let scope = match frontend.scope {
        Scope::Cluster => "in the cluster",
        Scope::NodePort => "on nodes",
        Scope::LoadBalancer => "at the load balancer",
        Scope::External => "at an external address",
    };
    let mut facts = vec![frontend.service.clone(), scope.to_owned()];
    if frontend.affinity_seconds > 0 {
        facts.push(format!("session affinity {} s", frontend.affinity_seconds));
    }
    facts.extend(frontend.sources.iter().map(|range| format!("for {range}")));
    facts.extend(pool_facts("", &frontend.inside));
    if let Some(outside) = &frontend.outside {
        facts.extend(pool_facts("from outside ", outside));
    }
    facts
}

fn pool_facts(whence: &str, pool: &Pool) -> Vec<String> {
    let otherwise = match pool.otherwise {
        Fallback::Reject => "refused",
        Fallback::Drop => "dropped",
    };
    let backends = pool.backends.iter().map(|backend| {
        let address = SocketAddr::new(backend.address.into(), backend.port);
        let weight = match backend.weight {
            1 => String::new(),
            weight => format!(" weight {weight}"),
        };
        let here = if backend.local { " here" } else { "" };
        let ending = if backend.terminating { " ending" } else { "" };
        format!("{whence}→ {address}{weight}{here}{ending}")
    });
    backends.chain([format!("{whence}else {otherwise}")]).collect()
}

fn rule_facts(side: &str, rules: Option<&[Rule]>) -> Vec<String> {
    let Some(rules) = rules else {
        return vec![format!("{side}: everything")];
    };
    if rules.is_empty() {
        return vec![format!("{side}: nothing")];
    }
    let of_rule = |rule: &Rule| {
        let peers = rule.peers.as_deref().unwrap_or("everybody");
        let ports = match &rule.ports {
            None => String::new(),
            Some(ports) => {
                let ports: Vec<String> = ports.iter().take(MAX_FIELDS + 1).map(ports_of).collect();
                format!(" on {}", shown(ports))
            }
        };
        format!("{side}: {peers}{ports}")
    };
    rules.iter().map(of_rule).collect()
}

fn ports_of(ports: &network::Ports) -> String {
    let protocol = match ports.protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
        Protocol::Sctp => "sctp",
    };
    if ports.first == ports.last {
        format!("{protocol} {}", ports.first)
    } else {
        format!("{protocol} {}-{}", ports.first, ports.last)
    }
}

impl Describe for ingress::Entry {
    fn facts(&self) -> Vec<String> {
        match self {
            ingress::Entry::Pool(pool) => {
                let protocol = match pool.protocol {
                    ingress::Protocol::Http1 => "HTTP/1.1",
                    ingress::Protocol::Http2 => "HTTP/2",
                };
                let backends = pool.backends.iter().map(|backend| {
                    let to = SocketAddr::new(backend.address.into(), backend.port);
                    format!("→ {to} weight {}", backend.weight)
                });
                let others = fields("", &json!({"dns": pool.dns, "tls": pool.tls}));
                [protocol.to_owned()]
                    .into_iter()
                    .chain(others)
                    .chain(backends)
                    .collect()
            }
            ingress::Entry::Route(route) => fields("", &json!(route)),
            ingress::Entry::Host(host) => fields("", &json!(host)),
            ingress::Entry::Listener(listener) => fields("", &json!(listener)),
        }
    }
}

/// Returns the fields that are set, each after the names that lead to it: `path prefix /cart`.
fn fields(names: &str, value: &Value) -> Vec<String> {
    match value {
        Value::Null | Value::Bool(false) => Vec::new(),
        Value::Array(items) => items.iter().flat_map(|item| fields(names, item)).collect(),
        Value::Object(members) => match serde_json::from_value::<network::Range>(value.clone()) {
            Ok(range) => vec![format!("{names}{range}")],
            Err(_) => {
                let members = members.iter().filter(|(name, _)| *name != "key");
                members
                    .flat_map(|(name, member)| fields(&format!("{names}{} ", name.to_lowercase()), member))
                    .collect()
            }
        },
        Value::String(text) => vec![format!("{names}{text}")],
        other => vec![format!("{names}{other}")],
    }
}
