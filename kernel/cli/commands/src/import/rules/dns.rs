//! Translates the forwards, hosts and rewrites of CoreDNS into the ConfigMap `kube-dns`.
use super::corefile::{self, Directive};
use crate::import::{
    item::{Fate, Mode},
    plan::{Plan, Section},
};
use serde_json::{Map, Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

/// The plugins that change no answer, or whose work Sampan's DNS does anyway.
const WITHOUT_EFFECT: [&str; 14] = [
    "errors",
    "health",
    "ready",
    "prometheus",
    "cache",
    "loop",
    "reload",
    "loadbalance",
    "log",
    "debug",
    "pprof",
    "bind",
    "bufsize",
    "whoami",
];

const MAX_SERVERS: usize = 3;

#[derive(Default)]
struct Settings {
    hosts: BTreeSet<String>,
    aliases: BTreeSet<String>,
    stub_domains: BTreeMap<String, Vec<String>>,
    upstream: Vec<String>,
    /// The lines that have no equivalent.
    others: Vec<String>,
    has_acl: bool,
}

impl Settings {
    fn server(&mut self, server: &Directive) {
        let zone = |word: &str| {
            word.trim_start_matches("dns://")
                .trim_end_matches(',')
                .trim_end_matches(":53")
                .trim_matches('.')
                .to_owned()
        };
        let zones = Vec::from_iter(server.words.iter().map(|word| zone(word)));
        if server.words.first().is_some_and(|word| word == "import") {
            return self.plugin(server, &zones);
        }
        if zones.iter().any(|zone| zone.contains([':', '/', '('])) {
            return self.others.push(server.words.join(" "));
        }
        server.block.iter().for_each(|plugin| self.plugin(plugin, &zones));
    }

    fn plugin(&mut self, plugin: &Directive, zones: &[String]) {
        let words = Vec::from_iter(plugin.words.iter().map(String::as_str));
        let is_translated = match words[..] {
            ["forward", from, ref servers @ ..] => self.forward(from, servers, zones, plugin),
            ["hosts", ref rest @ ..] => {
                let entries = plugin
                    .block
                    .iter()
                    .filter(|line| line.words.first().is_some_and(|first| first.parse::<IpAddr>().is_ok()));
                self.hosts.extend(entries.map(|line| line.words.join(" ")));
                rest.first()
                    .is_none_or(|file| file.ends_with("/NodeHosts") || !file.contains('/'))
            }
            ["rewrite", "name", from, to]
            | ["rewrite", "stop" | "continue", "name", from, to]
            | ["rewrite", "name", "exact", from, to]
            | ["rewrite", "stop" | "continue", "name", "exact", from, to] => {
                self.aliases
                    .insert(format!("{} {}", from.trim_end_matches('.'), to.trim_end_matches('.')));
                true
            }
            ["kubernetes", domain, ..] => domain.trim_end_matches('.') == "cluster.local",
            ["import", path] => path.starts_with("/etc/coredns/custom/"),
            ["acl", ..] => {
                self.has_acl = true;
                true
            }
            [name, ..] => WITHOUT_EFFECT.contains(&name),
            [] => true,
        };
        self.others.extend((!is_translated).then(|| words.join(" ")));
    }

    fn forward(&mut self, from: &str, servers: &[&str], zones: &[String], plugin: &Directive) -> bool {
        let from = [from.trim_matches('.').to_owned()];
        let domains = if from[0].is_empty() { zones } else { &from };
        if servers == ["/etc/resolv.conf"] {
            return domains.iter().all(String::is_empty);
        }
        let servers = Vec::from_iter(
            servers
                .iter()
                .map(|server| server.trim_start_matches("dns://").to_owned()),
        );
        let is_address = |server: &String| server.parse::<IpAddr>().is_ok() || server.parse::<SocketAddr>().is_ok();
        let has_exceptions = plugin
            .block
            .iter()
            .any(|line| line.words.first().is_some_and(|word| word == "except"));
        if servers.is_empty() || !servers.iter().all(is_address) || has_exceptions {
            return false;
        }
        let first = servers[..servers.len().min(MAX_SERVERS)].to_vec();
        for domain in domains {
            match domain.as_str() {
                "" => self.upstream.clone_from(&first),
                _ => drop(self.stub_domains.insert(domain.clone(), first.clone())),
            }
        }
        servers.len() <= MAX_SERVERS
    }

    fn data(&self) -> Map<String, Value> {
        let lines = |lines: &BTreeSet<String>| String::from_iter(lines.iter().flat_map(|line| [line, "\n"]));
        let all = [
            ("hosts", lines(&self.hosts)),
            ("aliases", lines(&self.aliases)),
            ("stubDomains", json!(self.stub_domains).to_string()),
            ("upstreamNameservers", json!(self.upstream).to_string()),
        ];
        let given = all
            .into_iter()
            .filter(|(_, text)| !["", "{}", "[]"].contains(&text.as_str()));
        given.map(|(key, text)| (key.to_owned(), text.into())).collect()
    }
}

pub fn apply(plan: &mut Plan) {
    let mut settings = Settings::default();
    for name in ["coredns", "rke2-coredns-rke2-coredns", "coredns-custom"] {
        let Some(at) = plan.position(&format!("configmap/kube-system/{name}")) else {
            continue;
        };
        if plan.items[at].moves() {
            plan.items[at].fate = Fate::Replaced("CoreDNS");
        }
        for (key, text) in plan.items[at].at("/data").as_object().cloned().unwrap_or_default() {
            let text = text.as_str().unwrap_or_default();
            match corefile::parse(text) {
                Some(lines) if key == "NodeHosts" => {
                    // Sampan's DNS knows the nodes, whose addresses may change.
                    let is_node = |line: &&Directive| {
                        line.words
                            .get(1)
                            .is_some_and(|name| plan.find(&format!("node/{name}")).is_some())
                    };
                    settings.hosts.extend(
                        lines
                            .iter()
                            .filter(|line| !is_node(line))
                            .map(|line| line.words.join(" ")),
                    );
                }
                Some(plugins) if key.ends_with(".override") => plugins
                    .iter()
                    .for_each(|plugin| settings.plugin(plugin, &[String::new()])),
                Some(servers) if key == "Corefile" || key.ends_with(".server") => {
                    servers.iter().for_each(|server| settings.server(server))
                }
                _ => settings.others.push(format!("the key {key}")),
            }
        }
        if !settings.others.is_empty() {
            let message = format!(
                "Sampan's DNS has no equivalent of: {}.",
                std::mem::take(&mut settings.others).join("; ")
            );
            plan.note(Section::WillNotWork, at, &message, "Run a DNS server for these, and name it in the ConfigMap kube-dns. The cluster's domain is always cluster.local.");
        }
        if std::mem::take(&mut settings.has_acl) {
            plan.hold(
                at,
                &plan.workloads(|_| true),
                "CoreDNS refuses some queries with `acl`, and Sampan's DNS answers all.",
                "Filter them in the upstream name server.",
            );
        }
    }
    let data = settings.data();
    if data.is_empty() {
        return;
    }
    if let Some(old) = plan.position("configmap/kube-system/kube-dns") {
        plan.items[old].fate = Fate::Replaced("CoreDNS");
    }
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kube-dns", "namespace": "kube-system"}, "data": data});
    let at = plan.add(map, Mode::Complete);
    plan.translated(
        at,
        "The forwards, hosts and rewrites of CoreDNS become settings of Sampan's DNS.",
        "",
    );
}
