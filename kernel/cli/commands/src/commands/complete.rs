//! `__complete`: prints the values with which a command line can go on: types, names, namespaces and contexts. The scripts
//! of `sampan completion` call it, and complete everything else themselves.
mod line;

use crate::targets;
use anyhow::Result;
use clap::{Args, Parser};
use clap_complete::Shell;
use line::{Line, Wanted};
use sampan_api::{kinds, rpc};
use sampan_session::{
    Global,
    contexts::{self, Contexts},
};

/// Maximum number of names. A shell asks before it shows more than that.
const MAX_NAMES: u32 = 500;

/// Time for the answer: a user waits for it.
const TIMEOUT: &str = "--request-timeout=2s";

/// Calls `__complete` before the static completion of clap, which is kept for commands, flags and files.
const BASH: &str = r#"
_sampan_values() {
    local found
    found=$("${COMP_WORDS[0]}" __complete "${COMP_WORDS[@]:0:COMP_CWORD+1}" 2>/dev/null)
    if [[ -n "$found" ]]; then
        COMPREPLY=($found)
    else
        _sampan "$@"
    fi
}
complete -F _sampan_values -o bashdefault -o default sampan
"#;

/// Takes the place of the function `_sampan`, which is renamed: zsh calls a function with the name of the file.
const ZSH: &str = r#"_sampan() {
    local -a found
    found=("${(@f)$("$words[1]" __complete "${(@)words[1,CURRENT]}" 2>/dev/null)}")
    if [[ -n "$found[1]" ]]; then
        compadd -a found
    else
        _sampan_words "$@"
    fi
}

"#;

const FISH: &str = r#"
function __sampan_has_values
    set -l last (commandline -ct)
    set -g __sampan_values (sampan __complete (commandline -opc) "$last" 2>/dev/null)
    test (count $__sampan_values) -gt 0
end
complete -c sampan -n __sampan_has_values -f -a '(printf "%s\n" $__sampan_values)'
"#;

#[derive(Debug, Args)]
pub struct CompleteArgs {
    /// The command line up to the cursor, with the program
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

/// Returns the completion script for a shell.
pub fn script(shell: Shell, all: &clap::Command) -> String {
    // clap would offer hidden commands, too.
    let offered = all.get_subcommands().filter(|command| !command.is_hide_set());
    let mut offered = clap::Command::new("sampan")
        .version(env!("CARGO_PKG_VERSION"))
        .propagate_version(true)
        .args(all.get_arguments())
        .subcommands(offered);
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut offered, "sampan", &mut script);
    add_values(shell, &String::from_utf8_lossy(&script))
}

/// Adds the calls of `__complete` to a script that clap has generated. Other shells keep the script as it is.
fn add_values(shell: Shell, script: &str) -> String {
    match shell {
        Shell::Bash => format!("{script}{BASH}"),
        Shell::Zsh => {
            let renamed = script.replacen("\n_sampan() {\n", "\n_sampan_words() {\n", 1);
            renamed.replacen("if [ \"$funcstack[1]\"", &format!("{ZSH}if [ \"$funcstack[1]\""), 1)
        }
        Shell::Fish => format!("{script}{FISH}"),
        _ => script.to_owned(),
    }
}

/// Prints the values, one on each line.
///
/// # Errors
/// If no server answers in time. The scripts ignore it.
pub async fn run(args: CompleteArgs, root: &clap::Command) -> Result<()> {
    let Some(line) = Line::read(root, &args.words) else {
        return Ok(());
    };
    let start = format!("{}{}", line.prefix, line.word);
    let values = values(&line).await?;
    let values = values.into_iter().map(|value| format!("{}{value}", line.prefix));
    values
        .filter(|value| value.starts_with(&start))
        .for_each(|value| println!("{value}"));
    Ok(())
}

/// Flags that say which cluster is asked.
#[derive(Debug, Parser)]
struct Flags {
    #[command(flatten)]
    global: Global,
}

async fn values(line: &Line) -> Result<Vec<String>> {
    let flags = std::iter::once("sampan").chain([TIMEOUT]);
    let global = Flags::try_parse_from(flags.chain(line.flags.iter().map(String::as_str)))?.global;
    sampan_session::discovery::use_cluster(&global);
    Ok(match &line.wanted {
        Wanted::Types => kinds::all().iter().map(|kind| kind.plural.to_owned()).collect(),
        Wanted::Contexts => {
            let contexts = Contexts::load(&contexts::path(global.config.as_deref())?)?;
            contexts.contexts.into_iter().map(|context| context.name).collect()
        }
        Wanted::Names(kind) => names(kind, &global).await?,
    })
}

async fn names(kind: &str, global: &Global) -> Result<Vec<String>> {
    let kind = targets::kind(kind)?;
    let session = global.session()?;
    let selection = targets::Scope::default().selection(kind, &session);
    let request = rpc::ListRequest {
        selection: Some(selection),
        limit: MAX_NAMES,
        ..rpc::ListRequest::default()
    };
    let page = session.once(session.objects().list(request)).await?;
    let keys = page.objects.into_iter().filter_map(|object| object.key);
    Ok(keys.map(|key| key.name).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_ask_for_values_first() {
        let bash = script(Shell::Bash, &crate::cli::command());
        assert!(
            bash.starts_with("_sampan() {\n")
                && bash.ends_with("complete -F _sampan_values -o bashdefault -o default sampan\n")
        );
        let zsh = script(Shell::Zsh, &crate::cli::command());
        let count = |text: &str| zsh.matches(text).count();
        assert_eq!((count("\n_sampan() {\n"), count("\n_sampan_words() {\n")), (1, 1));
        assert!(script(Shell::Fish, &crate::cli::command()).contains("__complete"));
        assert!(!script(Shell::Elvish, &crate::cli::command()).contains("__sampan"));
    }

    #[test]
    fn hidden_commands_are_not_offered() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish, Shell::Elvish] {
            let script = script(shell, &crate::cli::command());
            assert!(
                script.contains("cluster-info") && !script.contains("__manual"),
                "{shell}"
            );
        }
    }
}
