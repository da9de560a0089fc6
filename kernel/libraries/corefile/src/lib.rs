//! Translates the forwards, hosts and rewrites of CoreDNS into the keys of the ConfigMap `kube-dns`.
//!
//! Servers refuse the lines that have no translation, nodes apply the others, and `sampan import` writes them out.
mod syntax;

use serde_json::{Map, Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};
use syntax::Directive;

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

/// The ConfigMaps that nodes read, with their namespace. The settings of an earlier one take precedence.
pub const NAMESPACE: &str = "kube-system";
pub const CONFIG_MAPS: [&str; 2] = ["coredns-custom", "coredns"];

/// The meaning of some ConfigMaps.
#[derive(Default)]
pub struct Translation {
    hosts: BTreeSet<String>,
    aliases: BTreeSet<String>,
    stub_domains: BTreeMap<String, Vec<String>>,
    upstream: Vec<String>,
    /// The lines and keys that have no equivalent, except `acl`.
    pub others: Vec<String>,
    /// CoreDNS would refuse some queries.
    pub has_acl: bool,
}

impl Translation {
    /// Translates the field `data` of a ConfigMap.
    pub fn of(data: &Value) -> Self {
        let mut translation = Translation::default();
        translation.add(data, |_| false);
        translation
    }

    /// Adds the field `data` of a ConfigMap. Leaves the names of nodes out of k3s' key `NodeHosts`.
    pub fn add(&mut self, data: &Value, is_node: impl Fn(&str) -> bool) {
        for (key, text) in data.as_object().into_iter().flatten() {
            match syntax::parse(text.as_str().unwrap_or_default()) {
                Some(mut lines) if key == "NodeHosts" => {
                    lines.retain(|line| !line.words.get(1).is_some_and(|name| is_node(name)));
                    self.hosts.extend(lines.iter().map(|line| line.words.join(" ")));
                }
                Some(plugins) if key.ends_with(".override") => {
                    plugins.iter().for_each(|plugin| self.plugin(plugin, &[String::new()]));
                }
                Some(servers) if key == "Corefile" || key.ends_with(".server") => {
                    servers.iter().for_each(|server| self.server(server));
                }
                _ => self.others.push(format!("the key {key}")),
            }
        }
    }

    /// Returns all lines and keys that have no equivalent.
    pub fn unsupported(&self) -> Vec<&str> {
        let others = self.others.iter().map(String::as_str);
        others.chain(self.has_acl.then_some("acl")).collect()
    }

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

    /// Returns the field `data` of the equivalent ConfigMap `kube-dns`.
    pub fn data(&self) -> Map<String, Value> {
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
