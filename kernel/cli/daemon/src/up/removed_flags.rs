//! The flags that `up` no longer has. A stored configuration is read without them, and a command line is refused with the step.
use anyhow::{Result, bail};
use std::ffi::OsString;

/// Each flag, with what has replaced it.
const REMOVED: [(&str, &str); 2] = [
    (
        "strict-validation",
        "a server always refuses the objects that Kubernetes refuses",
    ),
    (
        "ingress-defaults",
        "an Ingress always has the defaults of ingress-nginx, which its annotations change",
    ),
];

/// The commands that had the flags.
const COMMANDS: [&str; 4] = ["up", "join", "install", "cluster"];

/// Returns what has replaced a flag, if it was removed. `key` is its name without the dashes.
pub fn replacement(key: &str) -> Option<&'static str> {
    REMOVED.iter().find(|(name, _)| *name == key).map(|(_, text)| *text)
}

/// Checks the words of a command line before they are parsed.
///
/// # Errors
/// If one is a removed flag.
pub fn check(words: &[OsString]) -> Result<()> {
    // The words after `--` belong to another program.
    let own = words
        .iter()
        .filter_map(|word| word.to_str())
        .take_while(|word| *word != "--");

    for word in own.skip_while(|word| !COMMANDS.contains(word)) {
        let flag = word.split_once('=').map_or(word, |(flag, _)| flag);
        if let Some(replacement) = flag.strip_prefix("--").and_then(replacement) {
            bail!("{flag} was removed, since {replacement}: leave the flag out");
        }
    }
    Ok(())
}
