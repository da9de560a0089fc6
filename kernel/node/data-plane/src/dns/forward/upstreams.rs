//! Chooses the upstream servers for a name: those of its stub domain, those of the cluster, or those in the node's
//! `resolv.conf`, which may change while the node runs.
use super::NameServer;
use crate::{
    dns::{
        ResolvConf,
        domains::{Domains, absolute},
    },
    failures::Outcomes,
};
use hickory_proto::rr::Name;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

/// Interval at which the file is read again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// Source of the node's own upstream servers.
#[derive(Clone, Debug)]
pub enum Upstream {
    /// A file such as `/etc/resolv.conf`.
    ResolvConf(PathBuf),
    These(Vec<SocketAddr>),
}

/// The upstream servers that are set for the whole cluster, as [`NameServer::parse`] reads them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Forwarding {
    /// The names of a domain without servers get no answer.
    pub stub_domains: BTreeMap<String, Vec<String>>,
    /// For all other names. Empty: the node's own.
    pub upstream: Vec<String>,
}

/// Servers that know the same names.
#[derive(Debug, Default)]
pub struct Servers {
    pub all: Vec<NameServer>,
    /// The server that is asked first in place of the first one, and when the first one was last tried.
    substitute: Mutex<Option<(usize, Instant)>>,
    /// Those of each server.
    pub outcomes: Vec<Arc<Outcomes>>,
    /// The outcomes of the queries while the node has no server. A stub domain may lack servers on purpose.
    pub unserved: Option<Arc<Outcomes>>,
}

/// Interval at which one query tries the first server again. The servers may know different names, so their order matters.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

impl Servers {
    /// Returns the index of the server that a new query asks first.
    pub fn first(&self, now: Instant) -> usize {
        match &mut *self.substitute.lock() {
            Some((at, tried)) if now < *tried + RETRY_INTERVAL => *at,
            Some((_, tried)) => {
                *tried = now;
                0
            }
            None => 0,
        }
    }

    /// Notes the server that has answered a query which began with the server `first`.
    pub fn answered(&self, first: usize, at: usize, now: Instant) {
        // A query that began with the substitute says nothing about the servers before it.
        if at == 0 || at != first {
            *self.substitute.lock() = (at != 0).then_some((at, now));
        }
    }
}

#[derive(Debug)]
pub struct Upstreams {
    upstream: Upstream,
    own: Vec<SocketAddr>,
    /// The servers in the file, if the agent has read it for this process.
    of_agent: Mutex<Option<Vec<String>>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Further addresses that lead to this DNS server.
    service: Vec<SocketAddr>,
    stub_domains: Domains<Arc<Servers>>,
    of_cluster: Arc<Servers>,
    of_node: Arc<Servers>,
    /// The time at which `of_node` was read.
    read: Option<Instant>,
}

fn parse(texts: &[String]) -> Vec<NameServer> {
    texts.iter().filter_map(|text| NameServer::parse(text)).collect()
}

impl Upstreams {
    pub fn new(upstream: Upstream, own: Vec<SocketAddr>) -> Self {
        Upstreams {
            upstream,
            own,
            of_agent: Mutex::default(),
            state: Mutex::default(),
        }
    }

    /// Sets the cluster's servers, and the addresses of the Service that leads to this DNS server.
    pub fn configure(&self, forwarding: &Forwarding, service: &[SocketAddr]) {
        let mut state = State {
            service: service.to_vec(),
            of_cluster: self.others(parse(&forwarding.upstream), service).into(),
            ..State::default()
        };
        for (domain, servers) in &forwarding.stub_domains {
            if let Some(domain) = absolute(domain) {
                state
                    .stub_domains
                    .insert(domain, self.others(parse(servers), service).into());
            }
        }
        *self.state.lock() = state;
    }

    pub fn set_node_servers(&self, servers: Option<Vec<String>>) {
        *self.of_agent.lock() = servers;
        self.state.lock().read = None;
    }

    pub fn is_in_stub_domain(&self, name: &Name) -> bool {
        self.state.lock().stub_domains.at_or_above(name).is_some()
    }

    /// Returns the current servers for a name, without this DNS server itself.
    pub fn servers(&self, name: &Name) -> Arc<Servers> {
        let mut state = self.state.lock();
        if let Some(servers) = state.stub_domains.at_or_above(name) {
            return servers.clone();
        }
        if !state.of_cluster.all.is_empty() {
            return state.of_cluster.clone();
        }
        if state.read.is_none_or(|at| at.elapsed() >= RELOAD_INTERVAL) {
            let named: Vec<NameServer> = match &self.upstream {
                Upstream::These(servers) => servers.iter().copied().map(NameServer::from).collect(),
                Upstream::ResolvConf(path) => {
                    let of_agent = self.of_agent.lock().clone();
                    parse(&of_agent.unwrap_or_else(|| ResolvConf::read(path).servers))
                }
            };
            let mut servers = self.others(named, &state.service);
            servers.unserved = Some(Arc::default());
            if servers.all != state.of_node.all || state.of_node.unserved.is_none() {
                state.of_node = Arc::new(servers);
            }
            state.read = Some(Instant::now());
        }
        state.of_node.clone()
    }

    fn others(&self, mut all: Vec<NameServer>, service: &[SocketAddr]) -> Servers {
        all.retain(|server| !self.own.contains(&server.address) && !service.contains(&server.address));
        let outcomes = all.iter().map(|_| Arc::default()).collect();
        Servers {
            all,
            outcomes,
            ..Servers::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_query_tries_the_first_server_again_and_its_answer_brings_all_back() {
        let (servers, start) = (Servers::default(), Instant::now());
        servers.answered(0, 1, start);
        assert_eq!(servers.first(start), 1);
        let later = start + RETRY_INTERVAL;
        servers.answered(1, 1, later);
        assert_eq!([servers.first(later), servers.first(later)], [0, 1]);
        servers.answered(0, 0, later);
        servers.answered(1, 1, later);
        assert_eq!(servers.first(later), 0);
    }

    fn asked(upstreams: &Upstreams, name: &str) -> String {
        let servers = upstreams.servers(&absolute(name).unwrap());
        Vec::from_iter(servers.all.iter().map(|server| server.scoped().unwrap().to_string())).join(" ")
    }

    #[test]
    fn all_servers_of_the_file_are_asked_but_this_one() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("resolv.conf");
        let text = "nameserver 10.42.0.1\nnameserver 10.96.0.10\nnameserver fe80::1%lo\n";
        std::fs::write(&file, text).unwrap();
        let own: SocketAddr = "10.42.0.1:53".parse().unwrap();
        let upstreams = Upstreams::new(Upstream::ResolvConf(file), vec![own]);
        assert_eq!(asked(&upstreams, "example"), "10.96.0.10:53 [fe80::1%1]:53");
        upstreams.configure(&Forwarding::default(), &["10.96.0.10:53".parse().unwrap()]);
        assert_eq!(asked(&upstreams, "example"), "[fe80::1%1]:53");
        let unreadable = Upstreams::new(Upstream::ResolvConf(dir.path().join("none")), vec![own]);
        assert_eq!(asked(&unreadable, "example"), "");
        unreadable.set_node_servers(Some(vec!["192.0.2.53".to_owned()]));
        assert_eq!(asked(&unreadable, "example"), "192.0.2.53:53");
    }

    #[test]
    fn the_longest_stub_domain_has_a_name() {
        let upstreams = Upstreams::new(Upstream::These(vec!["192.0.2.1:53".parse().unwrap()]), Vec::new());
        let stubs = serde_json::json!({"corp": ["192.0.2.2"], "lab.corp": ["192.0.2.3:5353"], "closed": []});
        let mut forwarding = Forwarding {
            stub_domains: serde_json::from_value(stubs).unwrap(),
            upstream: Vec::new(),
        };
        upstreams.configure(&forwarding, &[]);
        for (name, expected) in [
            ("corp", "192.0.2.2:53"),
            ("a.b.c.CORP", "192.0.2.2:53"),
            ("a.lab.corp", "192.0.2.3:5353"),
            ("a.closed", ""),
            ("a.notcorp", "192.0.2.1:53"),
        ] {
            assert_eq!(asked(&upstreams, name), expected, "{name}");
        }
        forwarding.upstream.push("192.0.2.4".to_owned());
        upstreams.configure(&forwarding, &[]);
        assert_eq!(asked(&upstreams, "a.notcorp"), "192.0.2.4:53");
        assert_eq!(asked(&upstreams, "corp"), "192.0.2.2:53");
    }
}
