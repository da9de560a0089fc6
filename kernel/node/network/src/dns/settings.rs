//! Reads the cluster's settings of DNS from the keys of a ConfigMap. `stubDomains` and `upstreamNameservers` are those of
//! kube-dns. The ConfigMaps of CoreDNS are translated into these keys.
use super::CLUSTER_DOMAIN;
use sampan_api::{Object, json::FieldValue};
use sampan_corefile::{CONFIG_MAPS, Translation};
use sampan_data_plane::dns::{Forwarding, NameServer, zone::RecordFacts};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

const HOSTS: &str = "hosts";
const ALIASES: &str = "aliases";
const STUB_DOMAINS: &str = "stubDomains";
const UPSTREAM: &str = "upstreamNameservers";

/// Maximum number of entries of each key. Every node has them in memory.
const MAX_ENTRIES: usize = 10_000;

/// Maximum number of servers in a list: a client gives up before further ones are asked.
const MAX_SERVERS: usize = 3;

/// The DNS server follows no longer chain.
const MAX_ALIASES: usize = 8;

/// Number of problems that a warning names.
const MAX_PROBLEMS: usize = 5;

/// The valid part of the ConfigMap.
#[derive(Debug, Default)]
pub struct Settings {
    pub records: RecordFacts,
    pub forwarding: Forwarding,
    /// The first of `problem_count`.
    problems: Vec<String>,
    problem_count: usize,
}

impl Settings {
    /// Reads a ConfigMap. A list without a valid server keeps those of `before`, so that a mistake does not send private
    /// names to public servers. `own` are addresses that lead to the node's DNS server.
    pub fn read(map: &Object, before: &Forwarding, own: &[SocketAddr]) -> Self {
        let mut data = map.field_value("data");
        let mut settings = Settings::default();
        let is_of_coredns = CONFIG_MAPS.contains(&map.metadata.name.as_str());
        let translation = is_of_coredns.then(|| Translation::of(&data));
        if let Some(translation) = &translation {
            data = translation.data().into();
        }

        let text = |key: &str| data[key].text().trim_start_matches('\u{feff}');
        for (key, _) in data.entries() {
            if ![HOSTS, ALIASES, STUB_DOMAINS, UPSTREAM].contains(&key.as_str()) {
                let known = format!("the keys are {HOSTS}, {ALIASES}, {STUB_DOMAINS} and {UPSTREAM}");
                settings.report("data", key, &format!("is unknown: {known}"));
            }
        }
        for (key, _) in map.field_value("binaryData").entries() {
            settings.report("binaryData", key, "is not read: save it as UTF-8, in data");
        }
        settings.read_stub_domains(text(STUB_DOMAINS).trim(), before, own);
        settings.read_upstream(text(UPSTREAM).trim(), before, own);
        settings.read_hosts(text(HOSTS));
        settings.read_aliases(text(ALIASES));

        for line in translation.iter().flat_map(Translation::unsupported) {
            settings.report("data", line, "has no equivalent in the cluster's DNS");
        }
        settings
    }

    /// Adds the names and name servers of another ConfigMap for which this one has none.
    pub fn extend(&mut self, mut other: Settings) {
        let records = &mut self.records;
        let hosts = records.hosts.iter().map(|(name, _)| name);
        let known = BTreeSet::from_iter(hosts.chain(records.aliases.keys()).cloned());
        other.records.hosts.retain(|(name, _)| !known.contains(name));
        other.records.aliases.retain(|name, _| !known.contains(name));
        records.hosts.extend(other.records.hosts);
        records.aliases.extend(other.records.aliases);

        for (domain, servers) in other.forwarding.stub_domains {
            self.forwarding.stub_domains.entry(domain).or_insert(servers);
        }
        if self.forwarding.upstream.is_empty() {
            self.forwarding.upstream = other.forwarding.upstream;
        }
    }

    /// Describes the parts that have no effect.
    pub fn warning(&self) -> Option<String> {
        let more = match self.problem_count - self.problems.len() {
            0 => String::new(),
            count => format!("; and {count} more"),
        };
        (self.problem_count > 0).then(|| format!("DNS ignores these parts: {}{more}", self.problems.join("; ")))
    }

    fn report(&mut self, place: &str, text: &str, why: &str) {
        self.problem_count += 1;
        if self.problems.len() < MAX_PROBLEMS {
            let start = String::from_iter(text.chars().take(64));
            self.problems.push(format!("{place}: {start:?} {why}"));
        }
    }

    /// Returns the name of a new entry, of which there are `count` already.
    fn entry_name(&mut self, place: &str, text: &str, count: usize) -> Option<String> {
        let wildcard = text.strip_prefix("*.");
        let why = match domain_name(wildcard.unwrap_or(text)) {
            None => "is no domain name".to_owned(),
            Some(name) if format!(".{name}").ends_with(&format!(".{CLUSTER_DOMAIN}")) => {
                "is in the cluster's domain: use a Service".to_owned()
            }
            Some(_) if count >= MAX_ENTRIES => format!("is beyond the limit of {MAX_ENTRIES} entries"),
            Some(name) if wildcard.is_some() => return Some(format!("*.{name}")),
            name => return name,
        };
        self.report(place, text, &why);
        None
    }

    /// The format is that of hosts(5).
    fn read_hosts(&mut self, text: &str) {
        for (place, words) in lines(HOSTS, text) {
            let Some((first, names)) = words.split_first() else {
                continue;
            };
            let Some(address) = first.parse::<IpAddr>().ok().filter(|_| !names.is_empty()) else {
                self.report(&place, &words.join(" "), "is not an IP address followed by names");
                continue;
            };
            for name in names {
                let name = self.entry_name(&place, name, self.records.hosts.len());
                self.records.hosts.extend(name.map(|name| (name, address)));
            }
        }
    }

    fn read_aliases(&mut self, text: &str) {
        let hosts = BTreeSet::from_iter(self.records.hosts.iter().map(|(name, _)| name.clone()));
        for (place, words) in lines(ALIASES, text) {
            let pair = match words[..] {
                [] => continue,
                [name, target] => domain_name(target).map(|target| (name, target)),
                _ => None,
            };
            let Some((name, target)) = pair else {
                self.report(
                    &place,
                    &words.join(" "),
                    "is not a name followed by the name of its target",
                );
                continue;
            };

            let Some(name) = self.entry_name(&place, name, self.records.aliases.len()) else {
                continue;
            };

            let aliases = &self.records.aliases;
            let chain = std::iter::successors(Some(&target), |alias| aliases.get(*alias));
            let is_circular = chain.take(MAX_ALIASES).any(|alias| *alias == name);
            if hosts.contains(&name) || aliases.contains_key(&name) {
                self.report(&place, &name, "has an entry already");
            } else if is_circular {
                self.report(&place, &name, "would lead to itself");
            } else {
                self.records.aliases.insert(name, target);
            }
        }
    }

    fn read_stub_domains(&mut self, text: &str, before: &Forwarding, own: &[SocketAddr]) {
        if text.is_empty() {
            // The problems so far are unknown keys, and one may be this key with a typo.
            if self.problem_count > 0 {
                self.forwarding.stub_domains.clone_from(&before.stub_domains);
            }
            return;
        }

        let Ok(domains) = serde_json::from_str::<BTreeMap<String, serde_json::Value>>(text) else {
            self.forwarding.stub_domains.clone_from(&before.stub_domains);
            return self.report(
                STUB_DOMAINS,
                text,
                r#"is not JSON like {"corp.example": ["192.0.2.53"]}"#,
            );
        };

        for (given, list) in domains {
            if given.starts_with('*') {
                self.report(
                    STUB_DOMAINS,
                    &given,
                    "needs no asterisk: a domain includes all names below it",
                );
                continue;
            }

            let Some(domain) = self.entry_name(STUB_DOMAINS, &given, self.forwarding.stub_domains.len()) else {
                continue;
            };
            let texts: Vec<String> = serde_json::from_value(list).unwrap_or_default();
            if texts.is_empty() {
                self.report(STUB_DOMAINS, &given, r#"has no server in a list like ["192.0.2.53"]"#);
            }

            let servers = self.servers(STUB_DOMAINS, texts, own);
            let servers = servers.or_else(|| before.stub_domains.get(&domain).cloned());
            self.forwarding.stub_domains.insert(domain, servers.unwrap_or_default());
        }
    }

    fn read_upstream(&mut self, text: &str, before: &Forwarding, own: &[SocketAddr]) {
        if text.is_empty() {
            return;
        }
        let servers = match serde_json::from_str::<Vec<String>>(text) {
            Ok(texts) if texts.is_empty() => return,
            Ok(texts) => self.servers(UPSTREAM, texts, own),
            Err(_) => {
                self.report(UPSTREAM, text, r#"is not JSON like ["192.0.2.53"]"#);
                None
            }
        };
        self.forwarding.upstream = servers.unwrap_or_else(|| before.upstream.clone());
    }

    /// Returns the valid servers of a list, if it has any.
    fn servers(&mut self, place: &str, texts: Vec<String>, own: &[SocketAddr]) -> Option<Vec<String>> {
        let mut valid = Vec::new();
        for text in texts {
            let Some(server) = NameServer::parse(&text) else {
                self.report(
                    place,
                    &text,
                    "is no address like 192.0.2.53, 192.0.2.53:5353 or fe80::53%eth0",
                );
                continue;
            };
            if valid.len() == MAX_SERVERS {
                self.report(place, &text, &format!("is beyond the limit of {MAX_SERVERS} servers"));
                continue;
            }
            // It stays: the DNS server skips it only as long as the Service leads there.
            if own.contains(&server.address) {
                self.report(place, &text, "is the cluster's DNS itself");
            }
            // It stays, too: the interface may come up later.
            if server.scoped().is_err() {
                self.report(place, &text, "names an interface that the node does not have");
            }
            valid.push(text);
        }
        (!valid.is_empty()).then_some(valid)
    }
}

/// Returns the place of each line, and its words before a comment.
fn lines<'a>(key: &'a str, text: &'a str) -> impl Iterator<Item = (String, Vec<&'a str>)> {
    text.lines().enumerate().map(move |(at, line)| {
        let words = line.split('#').next().unwrap_or_default().split_whitespace();
        (format!("{key}, line {}", at + 1), words.collect())
    })
}

/// Returns a valid name in lower case, without its last dot. An IP address is none.
fn domain_name(text: &str) -> Option<String> {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_letter = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_');
    let is_label =
        |label: &str| (1..=63).contains(&label.len()) && !label.starts_with('-') && label.chars().all(is_letter);
    let is_valid = name.len() <= 253 && name.split('.').all(is_label) && name.parse::<IpAddr>().is_err();
    is_valid.then(|| name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn read(data: Value, before: &Forwarding) -> Settings {
        let own = [SocketAddr::from(([10, 96, 0, 10], 53))];
        Settings::read(&Object::default().with_field("data", &data), before, &own)
    }

    fn valid() -> Settings {
        let data = json!({
            "hosts": "\u{feff}# Office\r\n192.0.2.7\tNAS.example. *.apps.example # both\r\n\r\n2001:db8::7 nas.example\r\n",
            "aliases": "\u{feff}shop.example web.prod.svc.cluster.local.\r\n",
            "stubDomains": "\u{feff}{\"Corp.example.\":\r\n [\"192.0.2.53:5353\", \"fe80::53%lo\"]}\r\n",
            "upstreamNameservers": "[\"192.0.2.54\"]",
        });
        read(data, &Forwarding::default())
    }

    #[test]
    fn files_of_any_editor_are_read() {
        let settings = valid();
        assert_eq!(settings.warning(), None);
        let hosts = json!([
            ["nas.example", "192.0.2.7"],
            ["*.apps.example", "192.0.2.7"],
            ["nas.example", "2001:db8::7"]
        ]);
        let aliases = json!({"shop.example": "web.prod.svc.cluster.local"});
        assert_eq!(json!(settings.records), json!({"hosts": hosts, "aliases": aliases}));
        let stubs = json!({"corp.example": ["192.0.2.53:5353", "fe80::53%lo"]});
        assert_eq!(
            json!(settings.forwarding),
            json!({"stub_domains": stubs, "upstream": ["192.0.2.54"]})
        );
    }

    #[test]
    fn each_mistake_is_named() {
        for (key, text, expected) in [
            ("Corefile", "", r#"data: "Corefile" is unknown"#),
            (HOSTS, "\nnas 192.0.2.7", r#"hosts, line 2: "nas 192.0.2.7" is not"#),
            (HOSTS, "192.0.2.7", "followed by names"),
            (HOSTS, "192.0.2.7 a..b", "is no domain name"),
            (HOSTS, "192.0.2.7 *.svc.cluster.local", "cluster's domain"),
            (ALIASES, "a 192.0.2.7", "the name of its target"),
            (ALIASES, "a b\na c", "has an entry already"),
            (ALIASES, "a b\nb a", r#"line 2: "b" would lead to itself"#),
            (STUB_DOMAINS, "corp: [192.0.2.53]", "is not JSON"),
            (STUB_DOMAINS, r#"{"cluster.local": ["192.0.2.53"]}"#, "cluster's domain"),
            (STUB_DOMAINS, r#"{"*.corp": ["192.0.2.53"]}"#, "asterisk"),
            (STUB_DOMAINS, r#"{"corp": []}"#, "has no server"),
            (STUB_DOMAINS, r#"{"a": ["::1"], "b": "::1"}"#, r#""b" has no server"#),
            (UPSTREAM, r#"["fe80::53%eht0"]"#, "names an interface"),
            (UPSTREAM, r#"["ns.example"]"#, "is no address"),
            (UPSTREAM, r#"["10.96.0.10"]"#, "itself"),
            (UPSTREAM, r#"["::1", "::2", "::3", "::4"]"#, r#""::4" is beyond"#),
        ] {
            let settings = read(json!({key: text}), &Forwarding::default());
            let warning = settings.warning().unwrap_or_default();
            assert!(
                warning.contains(expected) && settings.problem_count == 1,
                "{text}: {warning}"
            );
        }
    }

    #[test]
    fn a_mistake_leaves_the_valid_lines_and_the_earlier_servers() {
        let before = valid().forwarding;
        let data = json!({"hosts": "wrong\n192.0.2.7 nas", "stubDomains": "{", "upstreamNameservers": "192.0.2.1"});
        let settings = read(data, &before);
        assert_eq!((settings.records.hosts.len(), &settings.forwarding), (1, &before));
        let data = json!({"stubDomains": r#"{"corp.example": ["192.0.2"]}"#, "upstreamNameservers": r#"["192.0.2"]"#});
        assert_eq!(read(data, &before).forwarding, before);
        let mistyped = read(json!({"stubdomains": "{}"}), &before);
        assert_eq!(mistyped.forwarding.stub_domains, before.stub_domains);
        assert_eq!(
            read(json!({"upstreamNameservers": "[]"}), &before).forwarding,
            Forwarding::default()
        );
    }

    #[test]
    fn entries_and_warnings_are_bounded() {
        let hosts = "192.0.2.7 a\n".repeat(MAX_ENTRIES + MAX_PROBLEMS + 2);
        let settings = read(json!({"hosts": hosts}), &Forwarding::default());
        assert_eq!(settings.records.hosts.len(), MAX_ENTRIES);
        assert!(settings.warning().unwrap().ends_with("; and 2 more"));
    }
}
