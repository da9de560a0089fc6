//! Generates the reference of the metrics. An end-to-end test compares it with what a server and a node export.
use super::{
    Page, code, entries, fits,
    tokens::{
        Token::{self, Sign, Text, Word},
        tokens,
    },
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};
use test_support::generated::table;

const INTRODUCTION: &str = "# Metrics

This page lists the Prometheus metrics of servers and nodes. A name that does not begin with `sampan_` is that of Kubernetes, the kubelet
or cAdvisor. [The reference on monitoring](monitoring.md) says how to read the metrics, and how they differ from those of Kubernetes.

";

/// The labels that are added while a scrape runs, far from the name of their metric.
const LABELS: &str = include_str!("labels.txt");

/// The first words of the names of metrics.
const PREFIXES: &str = "aggregator apiserver container kubelet kubernetes machine node pod prober process resource sampan scheduler volume workqueue";

/// The sections, each with the beginning of the paths of its files, and of its names. The last that fits applies.
const SECTIONS: [(&str, &str, &str); 7] = [
    ("Servers", "kernel", ""),
    ("Nodes: `/metrics`", "kernel/node", ""),
    ("Nodes: `/metrics/cadvisor`", "kernel/node/kubelet-api/src/cadvisor", ""),
    ("Nodes: `/metrics/resource`", "kernel/node/kubelet-api/src/resource", ""),
    ("Nodes: `/metrics/probes`", "kernel/node", "prober_"),
    ("Servers and nodes: `/metrics/slis`", "kernel", "kubernetes_healthcheck"),
    ("Servers and nodes: the process", "kernel", "process_"),
];

/// The place of a metric's name among the tokens of a file.
struct Place<'a> {
    before: &'a [Token<'a>],
    name: &'a str,
    after: &'a [Token<'a>],
}

impl<'a> Place<'a> {
    /// Returns the type of a static such as `Counter::new(NAME, HELP, LABELS)`.
    fn of_static(&self) -> Option<&'static str> {
        match self.before {
            [.., name, Sign(':'), Sign(':'), Word("new"), Sign('(')] => kind(name),
            _ => None,
        }
    }

    fn is_metric(&self) -> bool {
        let is_snake_case = self.name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'));
        let prefix = self.name.split_once('_').map(|(prefix, _)| prefix);
        let has_prefix = PREFIXES.split(' ').any(|known| Some(known) == prefix);
        let is_label = entries(LABELS).any(|row| row.split_whitespace().skip(1).any(|label| label == self.name));
        self.of_static().is_some() || (is_snake_case && has_prefix && !is_label)
    }

    fn kind(&self) -> &'static str {
        let by_suffix = self.name.ends_with("_total").then_some("counter");
        let previous = self.before.iter().rev().nth(1).and_then(kind);
        let mut statement = self.after.iter().take_while(|token| **token != Sign(';'));
        let found = self.of_static().or(by_suffix).or(previous);
        found.or_else(|| statement.find_map(kind)).unwrap_or("gauge")
    }

    /// Returns the next sentence, or the value of the variable `help` if its use comes first.
    fn help(&self) -> Option<&'a str> {
        let is_sentence = |text: &&str| text.contains(' ');
        let is_use = |pair: &[Token<'_>]| pair[0] == Word("help") && pair[1] != Sign('=');
        let first_use = self.after.windows(2).position(is_use).unwrap_or(self.after.len());
        let mut sentences = self.after[..first_use]
            .iter()
            .filter_map(Token::text)
            .filter(is_sentence);

        let variable = self.before.windows(3).rev().find_map(|tokens| match tokens {
            [Word("help"), Sign('='), Text(help)] => Some(*help),
            _ => None,
        });
        sentences.nth(self.column()).or(variable)
    }

    /// Returns the place of the name in a row of a table of names, whose help texts follow in the order of the columns.
    fn column(&self) -> usize {
        let is_of_row = |token: &&Token<'_>| matches!(token, Text(_) | Sign(','));
        let earlier = self.before.iter().rev().take_while(is_of_row).count();
        match self.before[..self.before.len() - earlier] {
            [.., Sign('[' | ','), Sign('[')] => earlier / 2,
            _ => 0,
        }
    }

    fn labels(&self, section: &str) -> Option<Vec<&'a str>> {
        let list = match self.after {
            _ if self.of_static().is_none() => return listed_labels(section, self.name),
            [_, _, _, Word(constant), ..] => {
                let start = self
                    .before
                    .windows(2)
                    .position(|pair| pair == [Word("const"), Word(constant)])?;
                &self.before[start..]
            }
            after => after.get(3..)?,
        };
        let is_end = |pair: &[Token<'_>]| pair[1] == Sign(']') && !matches!(pair[0], Word(_));
        Some(
            list[..=list.windows(2).position(is_end)?]
                .iter()
                .filter_map(Token::text)
                .collect(),
        )
    }
}

fn kind(token: &Token<'_>) -> Option<&'static str> {
    match token {
        Word("COUNTER" | "Counter" | "FloatCounter") => Some("counter"),
        Word("GAUGE" | "Gauge" | "FloatGauge") => Some("gauge"),
        Word("HISTOGRAM" | "Histogram" | "Distribution") => Some("histogram"),
        _ => None,
    }
}

fn listed_labels<'a>(section: &str, name: &str) -> Option<Vec<&'a str>> {
    entries(LABELS).find_map(|row| {
        let mut words = row.split_whitespace();
        let first = words.next()?;
        let (path, pattern) = first.split_once(':').unwrap_or(("", first));
        (section.contains(path) && fits(pattern, name)).then(|| words.collect())
    })
}

/// Returns the page of all metrics.
pub fn metrics(root: &Path, files: &[(PathBuf, String)]) -> Page {
    let mut sections = BTreeMap::<usize, BTreeMap<String, [String; 4]>>::new();
    let mut faults = Vec::new();
    let has_metrics = |(path, code): &(&str, &str)| code.contains("sampan_metrics") || path.contains("/metrics/");
    for (path, code) in code(root, "kernel", files).into_iter().filter(has_metrics) {
        let all = tokens(code);
        let places = all.iter().enumerate().filter_map(|(at, token)| {
            let (before, after) = (&all[..at], &all[at + 1..]);
            token.text().map(|name| Place { before, name, after })
        });

        for place in places.filter(Place::is_metric) {
            let name = place.name;
            let has_it = |(_, dir, prefix): &(&str, &str, &str)| path.starts_with(dir) && name.starts_with(prefix);
            let section = SECTIONS.iter().rposition(has_it).unwrap_or_default();
            let rows = sections.entry(section).or_default();
            if rows.contains_key(name) {
                continue;
            }

            let (Some(help), Some(labels)) = (place.help(), place.labels(SECTIONS[section].0)) else {
                faults.push(format!(
                    "{path}: {name} needs a help text, and a row in tests/tidy/src/reference/labels.txt"
                ));
                continue;
            };

            let labels = Vec::from_iter(labels.iter().map(|label| format!("`{label}`"))).join(", ");
            let help = help.trim_end_matches('.').to_owned();
            let row = [format!("`{name}`"), place.kind().to_owned(), labels, help];
            rows.insert(name.to_owned(), row);
        }
    }

    let mut text = INTRODUCTION.to_owned();
    for (section, rows) in sections {
        let rows = table(["metric", "type", "labels", "meaning"], rows.into_values());
        text += &format!("## {}\n\n{rows}", SECTIONS[section].0);
    }
    Page { text, faults }
}
