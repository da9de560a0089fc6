//! Finds the message with which a container ends, by the kubelet's rules: the end of a file, or of the output.
use crate::protocol::TerminationMessage;
use rustix::fs::{Mode, OFlags, open};
use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::Path,
};

/// Bytes at the end of the file that are the message.
const MAX_MESSAGE: usize = 4 << 10;

/// Bytes and lines at the end of the output that may be the message.
const MAX_OUTPUT: usize = 2 << 10;
const MAX_LINES: usize = 80;

/// The end of a container's output.
#[derive(Default)]
pub struct OutputEnd(Vec<u8>);

impl OutputEnd {
    pub fn push(&mut self, output: &[u8]) {
        self.0
            .extend_from_slice(&output[output.len().saturating_sub(MAX_OUTPUT)..]);
        self.0.drain(..self.0.len().saturating_sub(MAX_OUTPUT));
    }

    fn text(&self) -> String {
        let text = last(&self.0, MAX_OUTPUT);
        let mut newlines = text.trim_end_matches('\n').rmatch_indices('\n');
        let start = newlines.nth(MAX_LINES - 1).map_or(0, |(at, _)| at + 1);
        text[start..].to_owned()
    }
}

/// Returns the message of a container that has ended with this exit code.
pub fn message(source: &TerminationMessage, exit_code: Option<i32>, output: &OutputEnd) -> String {
    let message = read_end(&source.path).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            crate::log!("cannot read {}: {error}", source.path.display());
        }
        String::new()
    });
    if message.is_empty() && source.fallback_to_logs && exit_code != Some(0) {
        return output.text();
    }
    message
}

fn read_end(path: &Path) -> io::Result<String> {
    // Neither a link nor a pipe is read, whatever the container left there.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut file = File::from(open(path, flags, Mode::empty())?);
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(MAX_MESSAGE as u64)))?;
    let mut text = Vec::new();
    file.take(MAX_MESSAGE as u64).read_to_end(&mut text)?;
    Ok(last(&text, MAX_MESSAGE))
}

/// Returns the end of a text, in whole characters that take at most `most` bytes.
fn last(text: &[u8], most: usize) -> String {
    let text = String::from_utf8_lossy(text);
    text[text.ceil_char_boundary(text.len().saturating_sub(most))..].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(parts: &[&str]) -> OutputEnd {
        let mut output = OutputEnd::default();
        parts.iter().for_each(|part| output.push(part.as_bytes()));
        output
    }

    #[test]
    fn the_file_comes_before_the_output() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("message");
        let printed = output(&["last ", "words\n"]);
        let of = |fallback_to_logs, code| {
            let path = path.clone();
            message(&TerminationMessage { path, fallback_to_logs }, Some(code), &printed)
        };
        assert_eq!(
            (of(false, 4), of(true, 4), of(true, 0)),
            (String::new(), "last words\n".into(), String::new())
        );
        std::fs::write(&path, "no disk left\n").unwrap();
        assert_eq!(
            (of(false, 0), of(true, 4)),
            ("no disk left\n".into(), "no disk left\n".into())
        );
        std::fs::write(&path, "x".repeat(MAX_MESSAGE) + "end").unwrap();
        let long = of(false, 0);
        assert!(long.len() == MAX_MESSAGE && long.ends_with("xend"));
        std::fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink("/etc/passwd", &path).unwrap();
        assert_eq!(of(false, 4), "");
    }

    #[test]
    fn the_end_of_the_output_is_short() {
        let lines: Vec<String> = (0..200).map(|number| format!("{number}\n")).collect();
        assert_eq!(output(&[&lines.concat()]).text(), lines[120..].concat());
        let long = output(&["a", &"é".repeat(MAX_OUTPUT), "end"]).text();
        assert!(
            (MAX_OUTPUT - 1..=MAX_OUTPUT).contains(&long.len()) && long.ends_with("éend"),
            "{}",
            long.len()
        );
    }
}
