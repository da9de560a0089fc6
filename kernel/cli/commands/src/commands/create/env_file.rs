//! Reads the env files of `--from-env-file`.
//!
//! Source: `pkg/cmd/util/env_file.go` in kubernetes/kubectl.
use super::contents::content;
use anyhow::{Context, Result, bail};
use sampan_manifests::manifest;
use std::path::Path;

/// Returns the names and values of a file. A line has NAME=VALUE, or only NAME for the value in this process'
/// environment. Values are taken as they are, with quotes and spaces. Empty lines and those with `#` are left out.
///
/// # Errors
/// If the file cannot be read, or a line has no valid name.
pub fn variables(path: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    let inherited = |name: &str| std::env::var_os(name).unwrap_or_default().into_encoded_bytes();
    parse(&content(path)?, inherited).with_context(|| path.display().to_string())
}

fn parse(text: &[u8], inherited: impl Fn(&str) -> Vec<u8>) -> Result<Vec<(String, Vec<u8>)>> {
    let mut found = Vec::new();
    for (line, number) in manifest::decode_lines(text)?.split('\n').zip(1..) {
        let line = line.strip_suffix('\r').unwrap_or(line).trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (line, None),
        };
        if !is_name(name) {
            // The text is not repeated: it may be a part of a password.
            bail!(
                "line {number} does not begin with a valid name: expected NAME=VALUE, with a name of letters, digits, \
                 '-', '_' and '.' that does not begin with a digit"
            );
        }
        let value = value.map_or_else(|| inherited(name), |value| value.as_bytes().to_vec());
        found.push((name.to_owned(), value));
    }
    Ok(found)
}

fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    !name.is_empty()
        && name.chars().all(is_allowed)
        && !name.starts_with(|first: char| first.is_ascii_digit())
        && name != "."
        && !name.starts_with("..")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<(String, String)>> {
        let inherited = |name: &str| format!("own {name}").into_bytes();
        let found = parse(text.as_bytes(), inherited)?;
        let text = |(name, value)| (name, String::from_utf8(value).unwrap());
        Ok(found.into_iter().map(text).collect())
    }

    /// kubectl 1.32 makes the same of this file.
    #[test]
    fn lines_are_read_as_kubectl_reads_them() {
        let text = "\u{feff}A=1\r\n\n  # a comment\n\t B=x = \"y\" # z \nEMPTY=\nHOME\n_.c-3=4";
        let expected = [
            ("A", "1"),
            ("B", "x = \"y\" # z "),
            ("EMPTY", ""),
            ("HOME", "own HOME"),
            ("_.c-3", "4"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(read(text).unwrap(), expected);
        assert!(read("").unwrap().is_empty());
    }

    #[test]
    fn an_error_names_the_line_and_not_its_text() {
        for wrong in [
            "s3cret word",
            "=s3cret",
            "3s=s3cret",
            "s3cret =x",
            "..s3cret",
            "\u{feff}s3cret",
        ] {
            let error = read(&format!("A=1\n{wrong}\n")).unwrap_err().to_string();
            assert!(error.starts_with("line 2 does not begin with a valid name"), "{error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
        let error = read("A=1\rB=s3cret\r").unwrap_err().to_string();
        assert_eq!(
            error,
            "1:4: a line ends with CR alone: save the file with the line ends LF or CRLF"
        );
        let error = parse(b"A=\xff", |_| Vec::new()).unwrap_err().to_string();
        assert_eq!(error, "1:3: not UTF-8: save the file as UTF-8");
    }
}
