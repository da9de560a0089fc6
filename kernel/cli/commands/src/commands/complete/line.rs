//! Reads an unfinished command line: which value the last word begins, and which cluster is meant.
use clap::{Arg, Command};

/// Flags of every command that say which cluster and which namespace are meant.
const CLUSTER_FLAGS: [&str; 4] = ["namespace", "context", "server", "config"];

/// Commands whose arguments are TYPE NAME or TYPE/NAME, and groups of such commands.
const OF_OBJECTS: [&str; 17] = [
    "autoscale",
    "history",
    "undo",
    "get",
    "describe",
    "explain",
    "delete",
    "edit",
    "label",
    "annotate",
    "patch",
    "scale",
    "wait",
    "expose",
    "taint",
    "rollout",
    "set",
];

/// Commands whose arguments are the names of one kind.
const OF_KINDS: [(&str, &str); 12] = [
    ("logs", "pods"),
    ("exec", "pods"),
    ("attach", "pods"),
    ("debug", "pods"),
    ("port-forward", "pods"),
    ("cordon", "nodes"),
    ("uncordon", "nodes"),
    ("drain", "nodes"),
    // The subcommands of `top`.
    ("node", "nodes"),
    ("pod", "pods"),
    ("plugin", "plugins"),
    ("use-context", "contexts"),
];

/// The values that can follow.
#[derive(Debug, PartialEq, Eq)]
pub enum Wanted {
    Types,
    Contexts,
    /// Names of objects of a type.
    Names(String),
}

/// An unfinished command line.
#[derive(Debug, PartialEq, Eq)]
pub struct Line {
    pub wanted: Wanted,
    /// The part of the last word that all values share, such as `deploy/`, `po,` or `--namespace=`.
    pub prefix: String,
    /// The rest of the last word.
    pub word: String,
    /// The flags of the cluster, as `--context=lab`.
    pub flags: Vec<String>,
}

impl Line {
    /// Reads the words up to the cursor, the program first. Returns `None` if the shell can complete the last one itself.
    pub fn read(root: &Command, words: &[String]) -> Option<Self> {
        let is_split = words.iter().rev().take(2).any(|word| word == "=");
        let words = joined(words);
        let (last, before) = words.split_last()?;
        let mut read = Read {
            root,
            command: root,
            names: Vec::new(),
            arguments: Vec::new(),
            flags: Vec::new(),
            open: None,
        };
        for word in before.iter().skip(1) {
            read.word(word)?;
        }
        let mut line = read.last(last)?;
        // Bash replaces only what is after the sign.
        if is_split && line.prefix.ends_with('=') {
            line.prefix.clear();
        }
        Some(line)
    }
}

/// Joins `--flag`, `=` and `value`, into which bash splits a word.
fn joined(words: &[String]) -> Vec<String> {
    let mut joined: Vec<String> = Vec::with_capacity(words.len());
    let mut continues = false;
    for word in words {
        let is_sign = word == "=";
        match joined.last_mut() {
            Some(last) if last.starts_with("--") && (is_sign || continues) => last.push_str(word),
            _ => joined.push(word.clone()),
        }
        continues = is_sign;
    }
    joined
}

/// The words that were read.
struct Read<'a> {
    root: &'a Command,
    /// The innermost command.
    command: &'a Command,
    /// Names of the commands.
    names: Vec<&'a str>,
    arguments: Vec<String>,
    flags: Vec<String>,
    /// The flag whose value is the next word.
    open: Option<&'a Arg>,
}

impl<'a> Read<'a> {
    /// Reads a finished word. Returns `None` after `--`, where other programs' arguments follow.
    fn word(&mut self, word: &str) -> Option<()> {
        if let Some(flag) = self.open.take() {
            self.keep(flag, word);
        } else if word == "--" {
            return None;
        } else if let Some(long) = word.strip_prefix("--") {
            let (name, value) = long
                .split_once('=')
                .map_or((long, None), |(name, value)| (name, Some(value)));
            let flag = self.find(|flag| flag.get_long() == Some(name));
            self.flag(flag, value);
        } else if let Some(short) = word.strip_prefix('-').filter(|short| !short.is_empty()) {
            let mut letters = short.chars();
            let letter = letters.next();
            let flag = self.find(|flag| flag.get_short() == letter);
            self.flag(flag, Some(letters.as_str()).filter(|rest| !rest.is_empty()));
        } else if self.arguments.is_empty()
            && let Some(command) = self.command.find_subcommand(word)
        {
            self.command = command;
            self.names.push(command.get_name());
        } else {
            self.arguments.push(word.to_owned());
        }
        Some(())
    }

    fn find(&self, is_meant: impl Fn(&Arg) -> bool) -> Option<&'a Arg> {
        let all = self.command.get_arguments().chain(self.root.get_arguments());
        let mut meant = all.filter(|flag| is_meant(flag));
        meant.next()
    }

    fn flag(&mut self, flag: Option<&'a Arg>, value: Option<&str>) {
        let Some(flag) = flag.filter(|flag| flag.get_action().takes_values()) else {
            return;
        };
        match value {
            Some(value) => self.keep(flag, value),
            None if flag.is_require_equals_set() => {}
            None => self.open = Some(flag),
        }
    }

    fn keep(&mut self, flag: &Arg, value: &str) {
        let name = flag.get_id().as_str();
        if CLUSTER_FLAGS.contains(&name) {
            self.flags.push(format!("--{name}={value}"));
        }
    }

    /// Reads the word at the cursor.
    fn last(self, word: &str) -> Option<Line> {
        let of_flag = |name: &str| match name {
            "namespace" => Some(Wanted::Names("namespaces".to_owned())),
            "context" | "contexts" => Some(Wanted::Contexts),
            _ => None,
        };
        let (wanted, prefix) = match (self.open, word.split_once('=')) {
            (Some(flag), _) => (of_flag(flag.get_id().as_str())?, String::new()),
            (None, Some((flag, _))) if flag.starts_with("--") => (of_flag(&flag[2..])?, format!("{flag}=")),
            _ if word.starts_with('-') => return None,
            _ => self.argument(word)?,
        };
        Some(Line {
            word: word[prefix.len()..].to_owned(),
            wanted,
            prefix,
            flags: self.flags,
        })
    }

    /// Returns the values for an argument, and what they share.
    fn argument(&self, word: &str) -> Option<(Wanted, String)> {
        // The command itself is not complete yet.
        if self.command.has_subcommands() && self.command.get_positionals().next().is_none() {
            return None;
        }
        let kind = OF_KINDS.iter().find(|(name, _)| self.names.contains(name));
        let is_of_objects = self.names.first().is_some_and(|name| OF_OBJECTS.contains(name));
        if kind.is_none() && !is_of_objects {
            return None;
        }
        if let Some((kind, _)) = word.split_once('/') {
            return Some((Wanted::Names(kind.to_owned()), format!("{kind}/")));
        }
        if let Some((_, kind)) = kind {
            let wanted = match *kind {
                "contexts" => Wanted::Contexts,
                kind => Wanted::Names(kind.to_owned()),
            };
            return Some((wanted, String::new()));
        }
        match self.arguments.first() {
            None => {
                let shared = word.rfind(',').map_or("", |comma| &word[..=comma]);
                Some((Wanted::Types, shared.to_owned()))
            }
            Some(first) if first.contains(['/', ',']) => None,
            Some(first) => Some((Wanted::Names(first.clone()), String::new())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a line whose last word ends at the cursor; a space at the end begins another.
    fn read(line: &str) -> Option<(Wanted, String, String, String)> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let line = Line::read(&crate::cli::command(), &words)?;
        Some((line.wanted, line.prefix, line.word, line.flags.join(" ")))
    }

    #[test]
    fn values_follow_from_the_words_before() {
        let names = |kind: &str| Wanted::Names(kind.to_owned());
        for (line, wanted, prefix, word, flags) in [
            ("sampan get ", Wanted::Types, "", "", ""),
            ("sampan get po,de", Wanted::Types, "po,", "de", ""),
            ("sampan get pod we", names("pod"), "", "we", ""),
            (
                "sampan -n team get deploy/w",
                names("deploy"),
                "deploy/",
                "w",
                "--namespace=team",
            ),
            ("sampan get pods -o wide -l app=web x", names("pods"), "", "x", ""),
            ("sampan get pods -n te", names("namespaces"), "", "te", ""),
            (
                "sampan get pods --namespace=te",
                names("namespaces"),
                "--namespace=",
                "te",
                "",
            ),
            // As bash splits it.
            ("sampan get pods --namespace = te", names("namespaces"), "", "te", ""),
            (
                "sampan --context lab logs -f w",
                names("pods"),
                "",
                "w",
                "--context=lab",
            ),
            ("sampan --context l", Wanted::Contexts, "", "l", ""),
            ("sampan config use-context ", Wanted::Contexts, "", "", ""),
            ("sampan rollout undo ", Wanted::Types, "", "", ""),
            ("sampan drain ", names("nodes"), "", "", ""),
            ("sampan top pods w", names("pods"), "", "w", ""),
            ("sampan plugin activate b", names("plugins"), "", "b", ""),
        ] {
            let expected = (wanted, prefix.to_owned(), word.to_owned(), flags.to_owned());
            assert_eq!(read(line), Some(expected), "{line}");
        }
    }

    #[test]
    fn the_shell_completes_the_rest() {
        for line in [
            "sampan ",
            "sampan ge",
            "sampan get -",
            "sampan get pods -o ",
            "sampan apply -f ",
            "sampan rollout ",
            "sampan plugin ",
            "sampan image build ./si",
            "sampan create job x -- ",
        ] {
            assert_eq!(read(line), None, "{line}");
        }
    }
}
