//! Reads the table of cases. The head of `cases.txt` describes its format.
use anyhow::{Context, Result, bail};

pub const TABLE: &str = include_str!("cases.txt");

/// A program and the cluster that it calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    Sampan,
    Kubectl,
    /// kubectl on kube-apiserver.
    Peer,
    Dashboard,
}

impl Client {
    pub fn program(self) -> &'static str {
        match self {
            Client::Sampan => "sampan",
            Client::Kubectl | Client::Peer => "kubectl",
            Client::Dashboard => "page",
        }
    }
}

#[derive(Debug)]
pub struct Case<'a> {
    pub clients: &'static [Client],
    /// The factor by which the job grows with ten times the input.
    pub job_growth: f64,
    /// The arguments of the program, or the name and the calls of a page.
    pub arguments: &'a str,
    /// Commands that run before, and are not measured.
    pub preparation: &'a str,
}

#[derive(Debug, Default)]
pub struct Table<'a> {
    /// Commands that run once, before all cases.
    pub preparations: Vec<&'a str>,
    pub cases: Vec<Case<'a>>,
    /// The commands that have no case for a reason.
    pub skipped: Vec<&'a str>,
}

impl<'a> Table<'a> {
    pub fn parse(text: &'a str) -> Result<Self> {
        let mut table = Table::default();
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        for line in lines {
            table
                .add(line)
                .with_context(|| format!("cannot read the case `{line}`"))?;
        }
        Ok(table)
    }

    fn add(&mut self, line: &'a str) -> Result<()> {
        let (kind, rest) = first_word(line)?;
        let clients: &[Client] = match kind {
            "both" => &[Client::Sampan, Client::Kubectl, Client::Peer],
            "node" => &[Client::Sampan, Client::Kubectl],
            "only" => &[Client::Sampan],
            "page" => &[Client::Dashboard],
            "once" => {
                self.preparations.push(rest);
                return Ok(());
            }
            "skip" => {
                let (commands, _reason) = rest.split_once(": ").context("it has no reason")?;
                self.skipped.extend(commands.split(", "));
                return Ok(());
            }
            _ => bail!("{kind} is no kind of line"),
        };

        let (job_growth, rest) = first_word(rest)?;
        let (arguments, preparation) = rest.split_once(" after: ").unwrap_or((rest, ""));
        self.cases.push(Case {
            clients,
            job_growth: job_growth.parse()?,
            arguments: arguments.trim_end(),
            preparation,
        });
        Ok(())
    }
}

fn first_word(line: &str) -> Result<(&str, &str)> {
    let (word, rest) = line.split_once(' ').context("it is too short")?;
    Ok((word, rest.trim_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(path: &str) -> String {
        std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    }

    /// Returns the names with which no line of a client and no skipped command begins.
    fn uncovered<'a>(names: &[&'a str], client: Client) -> Vec<&'a str> {
        let table = Table::parse(TABLE).unwrap();
        let cases = table.cases.iter().filter(|case| case.clients.contains(&client));
        let lines = Vec::from_iter(cases.map(|case| case.arguments).chain(table.skipped));
        let begins = |line: &str, name: &str| format!("{line} ").starts_with(&format!("{name} "));
        let mut names = names.to_vec();
        names.retain(|name| !lines.iter().any(|line| begins(line, name)));
        names
    }

    #[test]
    fn each_command_has_a_case_or_a_reason() {
        let reference = read("docs/reference/commands.md");
        let commands = Vec::from_iter(reference.lines().filter_map(|line| line.strip_prefix("### sampan ")));
        assert!(commands.contains(&"rollout status"));
        let missing = uncovered(&commands, Client::Sampan);
        assert!(
            missing.is_empty(),
            "add to tests/bench/src/sweep/cases.txt: {missing:?}"
        );
    }

    #[test]
    fn each_page_has_a_case() {
        let script = read("kernel/cli/dashboard/page/main.js");
        let (_, views) = script.split_once("const VIEWS = new Map(Object.entries({").unwrap();
        let (views, _) = views.split_once('}').unwrap();
        // No `view` of a URL names the last two.
        let pages = Vec::from_iter(views.split(',').map(str::trim).chain(["overview", "allContexts"]));
        let missing = uncovered(&pages, Client::Dashboard);
        assert!(
            missing.is_empty(),
            "add to tests/bench/src/sweep/cases.txt: {missing:?}"
        );
    }
}
