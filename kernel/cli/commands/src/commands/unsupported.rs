//! Commands and flags of kubectl and Docker that `sampan` lacks, with what to use instead.
mod flags;

use crate::binary::{NEEDS_LINUX, NODE_COMMANDS};
use clap::{
    Command,
    error::{ContextKind, ErrorKind},
};
use sampan_api::kinds;

const ROLES: &str = "write the roles and bindings in a manifest, and `sampan apply -f` it";

const CONTEXTS: &str = "edit the config file: `sampan config view` prints it";

const LAST_APPLIED: &str = "`sampan apply -f FILE` stores the manifest in the annotation \
                            kubectl.kubernetes.io/last-applied-configuration: see `sampan get TYPE/NAME -o yaml`";

/// Commands, and the end of the sentence `there is no …: `. `sampan_api::kinds` has the kinds that `create` lacks.
const UNSUPPORTED: &[(&str, &str)] = &[
    ("alpha", "leave out `alpha`: `sampan --help` lists all commands"),
    ("apply edit-last-applied", LAST_APPLIED),
    ("apply set-last-applied", LAST_APPLIED),
    ("apply view-last-applied", LAST_APPLIED),
    ("auth reconcile", ROLES),
    (
        "backup",
        "`sampan volume backup` backs up volumes, and `sampan snapshot save FILE` the cluster's objects",
    ),
    ("cluster-info dump", "`sampan snapshot save FILE` saves all objects"),
    ("config delete-cluster", CONTEXTS),
    ("config delete-user", CONTEXTS),
    (
        "config get-clusters",
        "`sampan config get-contexts` lists the cluster of each context",
    ),
    (
        "config get-users",
        "`sampan config get-contexts` lists the user of each context",
    ),
    ("config rename-context", CONTEXTS),
    ("config set", CONTEXTS),
    ("config set-cluster", CONTEXTS),
    ("config set-credentials", CONTEXTS),
    ("config unset", CONTEXTS),
    (
        "defaults",
        "every cluster has the same behaviour now, and CHANGELOG.md names the settings that replace the older ones",
    ),
    (
        "image prune",
        "`sampan image rm NAME` removes an image that no pod uses. Nodes remove unused pulled images when their disk fills, \
         or after the time of `sampan up --image-maximum-gc-age`",
    ),
    (
        "krew",
        "run kubectl's plugins with kubectl, after `sampan config kubeconfig`",
    ),
    ("kuberc", "define aliases in your shell"),
    (
        "kustomize",
        "`sampan apply -k DIRECTORY` builds a kustomization and applies it",
    ),
    ("options", "`sampan --help` lists the options of all commands"),
    (
        "proxy",
        "run `kubectl proxy`, after `sampan config kubeconfig`; `sampan port-forward` connects to pods and services",
    ),
    ("set subject", ROLES),
];

/// Returns what to use in place of a command or a flag of kubectl's, or of a kind that `create` does not know, if the
/// error is about one. `args` are those of the command line, without the program.
pub fn instead(args: &[String], error: &clap::Error, root: &Command) -> Option<String> {
    if !matches!(error.kind(), ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument) {
        return None;
    }
    let unknown = [ContextKind::InvalidSubcommand, ContextKind::InvalidArg];
    let unknown = unknown.into_iter().find_map(|kind| error.get(kind))?.to_string();

    let mut command = root;
    let mut path = Vec::new();
    // The value of a flag may follow in the same argument.
    let is_known = |arg: &&String| arg.split('=').next() != Some(unknown.as_str());
    for arg in args.iter().take_while(is_known) {
        if let Some(sub) = command.find_subcommand(arg) {
            command = sub;
            path.push(sub.get_name());
        }
    }

    if unknown.starts_with('-') {
        return flags::instead(&path, &unknown, args);
    }

    let creates = path == ["create"] && error.kind() == ErrorKind::InvalidSubcommand;
    path.push(&unknown);
    let name = path.join(" ");
    if NODE_COMMANDS.contains(&name.as_str()) {
        return Some(format!("`sampan {name}` {NEEDS_LINUX}"));
    }

    let instead = match UNSUPPORTED.iter().find(|(unsupported, _)| *unsupported == name) {
        Some((_, instead)) => *instead,
        None if creates => match kinds::of_name(&unknown) {
            Ok(_) => "`sampan create -f FILE` creates objects of every kind",
            Err(error) => return Some(error.message),
        },
        None if path.len() == 1 => &nested_command(&unknown, root)?,
        None => return None,
    };
    Some(format!("there is no `sampan {name}`: {instead}"))
}

/// Suggests the commands one level down that have this name, or nearly. clap looks only at the level of the word, and keeps its
/// turn if a command there is as near.
fn nested_command(word: &str, root: &Command) -> Option<String> {
    let typos = |command: &Command| strsim::osa_distance(word, command.get_name());
    let allowed = usize::from(word.len() > 4);
    let mut found = Vec::new();
    for group in visible(root) {
        let near = visible(group).filter(|command| typos(command) <= allowed);
        found.extend(near.map(|command| (typos(command), group.get_name(), command.get_name())));
    }

    let fewest = found.iter().map(|(typos, ..)| *typos).min()?;
    found.retain(|(typos, ..)| *typos == fewest);
    let lines = Vec::from_iter(found.iter().map(|(_, group, name)| format!("`sampan {group} {name}`")));
    let is_nearest = visible(root).all(|command| typos(command) > fewest);
    is_nearest.then(|| format!("did you mean {}?", lines.join(" or ")))
}

fn visible(parent: &Command) -> impl Iterator<Item = &Command> {
    parent.get_subcommands().filter(|command| !command.is_hide_set())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Cli, command};
    use clap::Parser;

    fn advice_for(line: &str) -> Option<String> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let error = Cli::try_parse_from(std::iter::once("sampan".to_owned()).chain(args.clone())).unwrap_err();
        instead(&args, &error, &command())
    }

    #[test]
    fn each_of_them_is_recognized() {
        for (name, instead) in UNSUPPORTED {
            let line = format!("{name} web --image=web:1");
            let expected = format!("there is no `sampan {name}`: {instead}");
            assert_eq!(
                advice_for(&line),
                Some(expected),
                "if the command exists now, remove it from the table"
            );
        }
        let text = advice_for("-n team proxy -p 8001").unwrap();
        assert!(text.starts_with("there is no `sampan proxy`"), "{text}");
    }

    #[test]
    fn each_flag_is_recognized() {
        for (flags, commands, instead) in flags::FLAGS {
            // `describe` has few flags of its own.
            let commands = if commands.is_empty() {
                &["describe"][..]
            } else {
                *commands
            };
            for command in commands {
                for flag in flags.split(' ') {
                    let line = format!("{command} {flag}=x");
                    let expected = format!("`sampan {command}` has no {flag}: {instead}");
                    assert_eq!(
                        advice_for(&line),
                        Some(expected),
                        "if the flag exists now, remove it from the table"
                    );
                }
            }
        }
    }

    #[test]
    fn a_flag_is_looked_up_for_its_command() {
        for (line, begin) in [
            (
                "get pods --kubeconfig /x",
                "`sampan get` has no --kubeconfig: `--config FILE`",
            ),
            ("--user=joe get pods", "`sampan` has no --user: "),
            (
                "create -n team cm m --save-config",
                "`sampan create configmap` has no --save-config: ",
            ),
            (
                "replace -f x --timeout=1s",
                "`sampan replace` has no --timeout: `sampan delete` has it",
            ),
            (
                "scale deploy/x --replicas=1 --timeout 1s",
                "`sampan scale` has no --timeout: `sampan rollout status",
            ),
            ("plugin list --name-only", "`sampan plugin list` has no --name-only: "),
            ("get pods -v=6", "`sampan get` has no --v: `-v`, `-vv`"),
            ("-v8 get pods", "`sampan get` has no --v: "),
        ] {
            let text = advice_for(line).unwrap_or_default();
            assert!(text.starts_with(begin), "{line}: {text}");
        }
    }

    #[test]
    fn kinds_without_flags_are_created_from_files() {
        let text = advice_for("create pod web --image=web:1").unwrap();
        assert!(
            text.contains("`sampan create pod`") && text.contains("-f FILE"),
            "{text}"
        );
        assert_eq!(advice_for("create -n team pod web --image=web:1"), Some(text));
        let text = advice_for("create httproute web --image=web:1").unwrap();
        assert!(text.starts_with("HTTPRoute is not supported: "), "{text}");
        let text = advice_for("create deploymnt web --image=web:1").unwrap();
        assert!(text.contains("did you mean \"deployment\""), "{text}");
    }

    #[test]
    fn a_command_without_its_group_is_suggested() {
        for (line, meant) in [
            ("kubeconfg", "`sampan config kubeconfig`"),
            ("-n team use-context a", "`sampan config use-context`"),
            ("pull web:1", "`sampan image pull`"),
            ("restore", "`sampan volume restore`"),
        ] {
            let text = advice_for(line).unwrap_or_default();
            assert!(text.contains("did you mean") && text.contains(meant), "{line}: {text}");
        }
    }

    #[test]
    fn other_mistakes_keep_their_errors() {
        for line in [
            "aply -f x",
            "get pods --bogus",
            "create --bogus",
            "exce web",
            "scale deploy/web",
            "status --token=x",
            "get pods -6",
        ] {
            assert_eq!(advice_for(line), None, "{line}");
        }
    }
}
