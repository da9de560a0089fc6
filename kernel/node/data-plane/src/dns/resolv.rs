//! Reads and writes `resolv.conf`.
use std::{fs, io::Read, path::Path};

/// Maximum size of a file, in bytes.
const MAX_FILE_SIZE: u64 = 64 << 10;

/// Maximum number of name servers, as in resolvers.
const MAX_SERVERS: usize = 3;
/// Maximum number of search domains, and their total length.
const MAX_SEARCH_DOMAINS: usize = 32;
const MAX_SEARCH_LENGTH: usize = 2048;
/// Maximum length of a domain. Some versions of glibc abort at a longer one.
const MAX_DOMAIN_LENGTH: usize = 253;

/// Name servers, search domains, and options (`ndots:5`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvConf {
    pub servers: Vec<String>,
    pub searches: Vec<String>,
    pub options: Vec<String>,
}

impl ResolvConf {
    /// The path of the machine's own file.
    pub const PATH: &str = "/etc/resolv.conf";

    /// Reads a file. An unreadable file is treated as empty.
    pub fn read(path: &Path) -> Self {
        let mut text = Vec::new();
        let read = fs::File::open(path).and_then(|file| file.take(MAX_FILE_SIZE).read_to_end(&mut text));
        read.map(|_| Self::parse(&String::from_utf8_lossy(&text)))
            .unwrap_or_default()
    }

    /// Parses the format of `resolv.conf(5)`: the last `search` or `domain` applies, and the last value of each option.
    pub fn parse(text: &str) -> Self {
        let mut all = ResolvConf::default();
        for line in text.lines().filter(|line| !line.starts_with(['#', ';'])) {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => all.extend(words.next().map(str::to_owned).as_slice(), &[]),
                Some("search") => all.set_searches(words),
                Some("domain") => all.set_searches(words.take(1)),
                Some("options") => words.for_each(|option| match option.split_once(':') {
                    Some((name, value)) => all.set_option(name, Some(value)),
                    None => all.set_option(option, None),
                }),
                _ => {}
            }
        }
        all
    }

    /// Like the kubelet, drops trailing dots, and the root domain with them. systemd-resolved writes `search .` on a host
    /// without a domain, and musl fails to resolve a name when it reaches that entry.
    fn set_searches<'a>(&mut self, domains: impl Iterator<Item = &'a str>) {
        let domains = domains.map(|domain| domain.trim_end_matches('.').to_owned());
        let domains: Vec<String> = domains
            .filter(|domain| (1..=MAX_DOMAIN_LENGTH).contains(&domain.len()))
            .collect();
        self.searches.clear();
        self.extend(&[], &domains);
    }

    /// Adds servers and search domains that are missing.
    pub fn extend(&mut self, servers: &[String], searches: &[String]) {
        let add = |to: &mut Vec<String>, from: &[String]| {
            for one in from {
                if !to.contains(one) {
                    to.push(one.clone());
                }
            }
        };
        add(&mut self.servers, servers);
        add(&mut self.searches, searches);
    }

    /// Sets an option, replacing one of the same name.
    pub fn set_option(&mut self, name: &str, value: Option<&str>) {
        let text = value.map_or_else(|| name.to_owned(), |value| format!("{name}:{value}"));
        let named = |option: &&mut String| option.split(':').next() == Some(name);
        match self.options.iter_mut().find(named) {
            Some(option) => *option = text,
            None => self.options.push(text),
        }
    }

    /// Returns the file's text, within the limits of resolvers.
    pub fn text(&self) -> String {
        let servers = self.servers.iter().take(MAX_SERVERS);
        let mut text: String = servers.map(|server| format!("nameserver {server}\n")).collect();
        let mut searches = String::new();
        for domain in self.searches.iter().take(MAX_SEARCH_DOMAINS) {
            if searches.len() + domain.len() + 1 > MAX_SEARCH_LENGTH {
                break;
            }
            searches.push(' ');
            searches.push_str(domain);
        }
        if !searches.is_empty() {
            text.push_str(&format!("search{searches}\n"));
        }
        if !self.options.is_empty() {
            text.push_str(&format!("options {}\n", self.options.join(" ")));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_and_written() {
        let text =
            "# mine\n;\nnameserver 192.0.2.1\ndomain old.example\nsearch a.example b.example\noptions ndots:2 rotate\n";
        let mut all = ResolvConf::parse(text);
        assert_eq!(all.searches, ["a.example", "b.example"]);
        all.extend(
            &[
                "192.0.2.1".into(),
                "192.0.2.2".into(),
                "192.0.2.3".into(),
                "192.0.2.4".into(),
            ],
            &["b.example".into()],
        );
        all.set_option("ndots", Some("5"));
        all.set_option("edns0", None);
        assert_eq!(
            all.text(),
            "nameserver 192.0.2.1\nnameserver 192.0.2.2\nnameserver 192.0.2.3\nsearch a.example b.example\n\
             options ndots:5 rotate edns0\n"
        );
    }

    #[test]
    fn no_more_than_resolvers_take() {
        let many = |count: usize, letters: usize| {
            let searches = (0..count).map(|number| format!("{number:0>letters$}")).collect();
            let conf = ResolvConf {
                searches,
                ..ResolvConf::default()
            };
            conf.text().split_whitespace().count() - 1
        };
        assert_eq!((many(40, 5), many(40, 127)), (32, 16));
    }

    #[test]
    fn a_hosts_file_is_normalised_as_by_the_kubelet() {
        let text = |file: &str| ResolvConf::parse(file).text();
        assert_eq!(text("search old.example\nsearch .\n"), "");
        assert_eq!(text("domain .\n"), "");
        let long = "a".repeat(254);
        assert_eq!(
            text(&format!("search a.example. . {long} a.example b\n")),
            "search a.example b\n"
        );
        assert_eq!(
            text("options ndots:1 edns0\noptions ndots:3 edns0\n"),
            "options ndots:3 edns0\n"
        );
        assert_eq!(
            text("nameserver 192.0.2.1\n nameserver 192.0.2.1\n"),
            "nameserver 192.0.2.1\n"
        );
    }

    #[test]
    fn any_file_gives_a_text_that_reads_as_itself() {
        use rand::{SeedableRng, rngs::StdRng, seq::IndexedRandom};
        let words = [
            "\nsearch",
            "\ndomain",
            "\noptions",
            "\nnameserver",
            "\n#",
            ".",
            "..",
            "a",
            "a.",
            "a:1",
            "a:",
            ":",
            "é",
            "\r",
        ];
        for seed in 0..500 {
            let mut random = StdRng::seed_from_u64(seed);
            let file: Vec<&str> = (0..20).map(|_| *words.choose(&mut random).unwrap()).collect();
            let read = ResolvConf::parse(&file.join(" "));
            assert!(
                !read
                    .searches
                    .iter()
                    .any(|domain| domain.is_empty() || domain.ends_with('.')),
                "{seed}"
            );
            assert_eq!(ResolvConf::parse(&read.text()).text(), read.text(), "{seed}");
        }
    }
}
