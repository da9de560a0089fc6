//! Splits a Dockerfile into its instructions: joins continued lines and leaves out comments.
use sampan_manifests::build_error::{Result, refuse};

/// The instructions of a Dockerfile.
#[derive(Debug)]
pub struct Lines {
    /// The escape character. It continues a line, or makes the next character a literal.
    pub escape: char,
    /// Each instruction with the number of its first line.
    pub instructions: Vec<(usize, String)>,
}

/// Splits a Dockerfile; `name` is its name in errors.
///
/// # Errors
/// If a parser directive has an unknown value.
pub fn split(name: &str, text: &str) -> Result<Lines> {
    let mut lines = text.lines().enumerate().peekable();
    let mut escape = '\\';

    // Parser directives count only before everything else, even before comments.
    while let Some((index, line)) = lines.peek().copied() {
        let Some((key, value)) = directive(line) else { break };
        let place = format!("{name}:{}", index + 1);
        match (key.as_str(), value) {
            ("escape", "\\") => escape = '\\',
            ("escape", "`") => escape = '`',
            ("escape", _) => refuse!(Invalid, "{place}: the escape character must be \\ or `"),
            ("syntax", _) if !is_standard(value) => {
                refuse!(
                    Unsupported,
                    "{place}: the syntax {value} is not supported: use that of docker/dockerfile"
                )
            }
            ("syntax" | "check", _) => {}
            _ => break,
        }
        lines.next();
    }

    let mut instructions = Vec::new();
    while let Some((index, line)) = lines.next() {
        if is_left_out(line) {
            continue;
        }

        let (first, mut is_continued) = continuation(line.trim_start(), escape);
        let mut text = first.to_owned();
        while is_continued && let Some((_, next)) = lines.next() {
            if !is_left_out(next) {
                let (part, goes_on) = continuation(next, escape);
                text.push_str(part);
                is_continued = goes_on;
            }
        }
        if !text.trim().is_empty() {
            instructions.push((index + 1, text.trim().to_owned()));
        }
    }
    Ok(Lines { escape, instructions })
}

/// Returns the name and the value of a comment like `# escape=\`.
fn directive(line: &str) -> Option<(String, &str)> {
    let (key, value) = line.trim().strip_prefix('#')?.split_once('=')?;
    let key = key.trim();
    let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric());
    is_key.then(|| (key.to_ascii_lowercase(), value.trim()))
}

fn is_standard(syntax: &str) -> bool {
    let image = syntax.strip_prefix("docker.io/").unwrap_or(syntax);
    image.starts_with("docker/dockerfile")
}

/// Reports whether a line is empty or a comment. Such lines do not end an instruction.
fn is_left_out(line: &str) -> bool {
    let line = line.trim_start();
    line.is_empty() || line.starts_with('#')
}

/// Returns the line without an escape character at its end, and whether it has one.
fn continuation(line: &str, escape: char) -> (&str, bool) {
    match line.trim_end_matches([' ', '\t']).strip_suffix(escape) {
        Some(rest) if !rest.ends_with(escape) => (rest, true),
        _ => (line, false),
    }
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn instructions_go_on_over_lines_and_comments() {
        for (text, expected) in [
            ("FROM a\nCMD b", &[(1, "FROM a"), (2, "CMD b")][..]),
            ("\n  # note\n  FROM a\r\n", &[(3, "FROM a")]),
            (
                "ENV A=1 \\\n  # note\n\n  B=2 \\  \n C=3\nCMD x",
                &[(1, "ENV A=1   B=2  C=3"), (6, "CMD x")],
            ),
            ("CMD x \\\\\nCMD y", &[(1, "CMD x \\\\"), (2, "CMD y")]),
            ("CMD x \\", &[(1, "CMD x")]),
            ("# escape=`\nCMD a\\\nCMD b `\n c", &[(2, "CMD a\\"), (3, "CMD b  c")]),
            ("# note\n# escape=`\nCMD a \\\n b", &[(3, "CMD a  b")]),
            (
                "# syntax = docker/dockerfile:1.7\n# check=skip=all\nFROM a",
                &[(3, "FROM a")],
            ),
        ] {
            let found = split("Dockerfile", text).unwrap().instructions;
            let found: Vec<(usize, &str)> = found.iter().map(|(line, text)| (*line, text.as_str())).collect();
            assert_eq!(found, expected, "{text:?}");
        }
    }

    #[test]
    fn directives_are_checked() {
        let refused = |text: &str| split("Dockerfile", text).unwrap_err().to_string();
        assert_eq!(
            refused("# escape=x"),
            "Dockerfile:1: the escape character must be \\ or `"
        );
        assert!(refused("#syntax=example.com/other:1").contains("example.com/other:1 is not supported"));
    }
}
