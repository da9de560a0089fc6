//! Generates the list of the problems that `status` reports, from the doc comments of its rules.
use super::{
    Page, code,
    tokens::{
        Token::{Sign, Text, Word},
        tokens,
    },
};
use std::path::{Path, PathBuf};

const INTRODUCTION: &str = "# Problems that `status` reports

`sampan status` and the dashboard report these problems. A name in code is the reason that they print. Other problems have the reason of
the object's condition or event. [The page on health](health.md) describes the verdict, and how failing requests are counted.

A *workload* here is a Deployment, StatefulSet, DaemonSet, ReplicaSet, ReplicationController, Job or CronJob.

";

const ITEM: &str = "/// - Problem of ";

#[rustfmt::skip]
const SUBJECTS: [&str; 10] = [
    "pods", "workloads", "the network", "storage", "nodes", "servers", "plugins", "extensions of the API", "custom objects", "any object",
];

/// Returns the items of a file's doc comments, without their first words and each as one line.
fn items(code: &str) -> Vec<String> {
    let item = |rest: &str| {
        let mut lines = rest.lines();
        let first = lines.next();
        let more = lines.map_while(|line| line.trim_start().strip_prefix("///   "));
        Vec::from_iter(first.into_iter().chain(more)).join(" ")
    };
    code.split(ITEM).skip(1).map(item).collect()
}

/// Returns the reasons that a file spells out: names in upper camel case before a message.
fn reasons(code: &str) -> Vec<&str> {
    let is_name = |text: &&str| text.starts_with(char::is_uppercase) && text.chars().all(char::is_alphabetic);
    let all = tokens(code);
    let found = all.windows(4).filter_map(|tokens| match tokens {
        [_, Sign('('), Text(reason), Sign(',')] | [Word("Wrong" | "Waiting"), Sign(','), Text(reason), Sign(',')] => {
            Some(*reason)
        }
        _ => None,
    });
    found.filter(is_name).collect()
}

/// Makes a link of the page that an item names at its end.
fn with_link(item: &str) -> String {
    let Some((text, path)) = item.split_once(concat!(" See docs", "/")) else {
        return item.to_owned();
    };
    let path = path.trim_end_matches('.');
    let name = path.trim_end_matches(".md").rsplit('/').next().unwrap_or_default();
    format!("{text} See [{name}](../{path}).")
}

/// Returns the page of all problems.
pub fn problems(root: &Path, files: &[(PathBuf, String)]) -> Page {
    let mut rules = code(root, "kernel/cli/health/src", files);
    let mut all = Vec::from_iter(rules.iter().flat_map(|(_, code)| items(code)));

    let mut text = INTRODUCTION.to_owned();
    for subject in SUBJECTS {
        let start = format!("{subject}: ");
        text += &format!("## Problems of {subject}\n\n");
        for item in all.extract_if(.., |item| item.starts_with(&start)) {
            text += &format!("- {}\n", with_link(&item[start.len()..]));
        }
        text += "\n";
    }

    let mut faults = Vec::from_iter(
        all.iter()
            .map(|item| format!("{item}: the subject is none of {SUBJECTS:?}")),
    );
    rules.retain(|(_, code)| code.contains("Problem::wrong(") || code.contains("Problem::new("));
    for (path, code) in rules {
        let missing = reasons(code)
            .into_iter()
            .filter(|reason| !text.contains(&format!("`{reason}`")));
        faults.extend(
            missing.map(|reason| format!("{path}: name `{reason}` in a line \"{ITEM}SUBJECT: …\" of its rule")),
        );
    }
    Page { text, faults }
}
