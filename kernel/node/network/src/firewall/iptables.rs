//! Reads and changes chains of iptables' table `filter` with the host's own programs: they refuse to work on a table
//! that has rules in a form which they do not write.
use super::Firewall;
use crate::datapath::DroppingChain;
use std::{fmt, fs, io, process::Command};

const CHAINS: [&str; 2] = ["FORWARD", "INPUT"];

/// A chain, and the program for its family and backend.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChainName {
    program: &'static str,
    pub chain: &'static str,
}

impl ChainName {
    fn run(self, command: &str, arguments: &str) -> io::Result<String> {
        // Another program may hold the lock of iptables: wait for it for one second.
        let output = Command::new(self.program)
            .args(["-w", "1", command, self.chain])
            .args(arguments.split_whitespace())
            .output()?;
        if !output.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// A chain as it was read.
pub struct Chain {
    pub name: ChainName,
    has_drop_policy: bool,
    rules: Vec<String>,
}

impl Chain {
    /// None: the program is not installed, or cannot read the chain.
    pub fn read(name: ChainName) -> Option<Self> {
        let listing = name.run("-S", "").ok()?;
        let policy = format!("-P {} DROP", name.chain);
        let rule = format!("-A {} ", name.chain);
        let rules = listing.lines().filter_map(|line| line.strip_prefix(&rule));
        Some(Chain {
            name,
            has_drop_policy: listing.lines().any(|line| line == policy),
            rules: rules.map(str::to_owned).collect(),
        })
    }

    /// Reads a chain of nf_tables, if it belongs to iptables.
    pub fn of_nftables(found: &DroppingChain) -> Option<Self> {
        let chain = CHAINS
            .into_iter()
            .find(|chain| found.table == "filter" && found.name == *chain)?;
        let program = match found.family {
            "ip" => "iptables-nft",
            "ip6" => "ip6tables-nft",
            _ => return None,
        };
        Chain::read(ChainName { program, chain })
    }

    /// Reads the chains of the legacy backend, if its table exists. Reading would create it otherwise.
    pub fn legacy(with_v6: bool) -> Vec<Self> {
        let exists = |family: &str| {
            let tables = fs::read_to_string(format!("/proc/thread-self/net/{family}_tables_names"));
            tables.is_ok_and(|tables| tables.lines().any(|table| table == "filter"))
        };
        let programs = [
            exists("ip").then_some("iptables-legacy"),
            (with_v6 && exists("ip6")).then_some("ip6tables-legacy"),
        ];
        let names = programs
            .into_iter()
            .flatten()
            .flat_map(|program| CHAINS.map(|chain| ChainName { program, chain }));
        names.filter_map(Chain::read).collect()
    }

    /// Returns whether packets that no rule accepts are dropped.
    pub fn drops(&self) -> bool {
        self.has_drop_policy || self.reachable().len() < self.rules.len()
    }

    pub fn is_input(&self) -> bool {
        self.name.chain == "INPUT"
    }

    /// Returns whether Docker has its rules in the chain, and no rule drops all packets. Docker sets only the policy.
    pub fn is_dockers(&self) -> bool {
        self.reachable().len() == self.rules.len() && self.rules.iter().any(|rule| rule == "-j DOCKER-USER")
    }

    /// Returns the rules before the first that drops all packets.
    fn reachable(&self) -> &[String] {
        let drops_all = |rule: &String| rule == "-j DROP" || rule.starts_with("-j REJECT");
        self.rules.split(drops_all).next().unwrap_or_default()
    }

    /// Describes the chain, with what the administrator must do about it.
    pub fn firewall(&self, remedy: Option<String>, closes_services: bool) -> Firewall {
        let ChainName { program, chain } = self.name;
        let opening = format!("{program} -I {chain} -p tcp -m conntrack --ctstate DNAT --ctorigdstport PORT -j ACCEPT");
        Firewall {
            opening: closes_services.then_some(opening),
            chain: self.to_string(),
            family: if self.name.program.starts_with("ip6") {
                "ip6"
            } else {
                "ip"
            },
            is_input: self.is_input(),
            remedy,
        }
    }

    /// Adds the rules that are missing, after all reachable ones. Returns their number.
    pub fn add(&self, rules: &[&str]) -> io::Result<usize> {
        // From this jump on, ufw logs the remaining packets as blocked, and rejects them after `ufw default reject`.
        let ends_ufw = |rule: &String| rule.starts_with("-j ufw") && rule.contains("-after-logging-");
        let reachable = self.reachable().split(ends_ufw).next().unwrap_or_default();
        let mut missing = rules.to_vec();
        missing.retain(|rule| !reachable.iter().any(|known| known == rule));
        for rule in &missing {
            self.name.run("-I", &format!("{} {rule}", reachable.len() + 1))?;
        }
        Ok(missing.len())
    }

    /// Removes these rules, and all that have the comment.
    pub fn remove(&self, rules: &[&str], comment: Option<&str>) -> io::Result<()> {
        let is_ours =
            |rule: &&String| rules.contains(&rule.as_str()) || comment.is_some_and(|text| rule.contains(text));
        let mut present = self.rules.iter().filter(is_ours);
        present.try_for_each(|rule| self.name.run("-D", rule).map(drop))
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name.program, self.name.chain)
    }
}
