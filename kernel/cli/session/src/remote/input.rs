//! Sends the input of a session within the node's window, and recognizes the keys that detach from a container.
use super::{End, Requests};
use anyhow::{Context, Result};
use sampan_api::rpc::{STDIN_WINDOW, exec_request::Input};
use sampan_relay::CHUNK_BYTES;
use std::{
    io::{self, Read},
    str::FromStr,
    sync::mpsc::Receiver,
};

/// Sends the input and its end. Returns only if the user detaches, or the input cannot be read.
pub(super) async fn send(
    stdin: Option<Box<dyn Read + Send>>,
    keys: Option<DetachKeys>,
    requests: Requests,
    acknowledged: Receiver<u64>,
) -> Result<End> {
    if let Some(stdin) = stdin {
        let copied = tokio::task::spawn_blocking(move || copy(stdin, keys, &requests, &acknowledged));
        if let Some(end) = copied.await?.context("cannot read stdin")? {
            return Ok(end);
        }
    }
    std::future::pending().await
}

fn copy(
    mut stdin: impl Read,
    mut keys: Option<DetachKeys>,
    requests: &Requests,
    acknowledged: &Receiver<u64>,
) -> io::Result<Option<End>> {
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut window = STDIN_WINDOW as u64;
    loop {
        let mut data = match stdin.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            length => take(&mut buffer, length?),
        };
        if data.is_empty() {
            let _ = requests.send(Input::CloseStdin(true).into());
            return Ok(None);
        }

        if let Some(keys) = &mut keys {
            let Some(passed) = keys.filter(&data) else {
                return Ok(Some(End::Detached));
            };
            data = passed;
        }

        while window < data.len() as u64 {
            let Ok(length) = acknowledged.recv() else {
                return Ok(None);
            };
            window = window.saturating_add(length);
        }
        window -= data.len() as u64;

        if requests.send(Input::Stdin(data.into()).into()).is_err() {
            return Ok(None);
        }
    }
}

/// Returns the first bytes of a buffer. A few are copied, so that they do not keep a large buffer alive.
fn take(buffer: &mut Vec<u8>, length: usize) -> Vec<u8> {
    if length < buffer.len() / 2 {
        return buffer[..length].to_vec();
    }
    let mut data = std::mem::replace(buffer, vec![0; CHUNK_BYTES]);
    data.truncate(length);
    data
}

/// A sequence of keys that detaches, written as `ctrl-p,ctrl-q`. An empty one never does.
#[derive(Clone, Debug, Default)]
pub struct DetachKeys {
    sequence: Vec<u8>,
    /// The last keys, while they are the start of the sequence.
    held: Vec<u8>,
}

impl DetachKeys {
    /// Returns the keys for the container, or `None` once the sequence is complete.
    fn filter(&mut self, keys: &[u8]) -> Option<Vec<u8>> {
        let mut passed = Vec::new();
        for key in keys {
            self.held.push(*key);
            if self.held == self.sequence {
                return None;
            }
            while !self.sequence.starts_with(&self.held) {
                passed.push(self.held.remove(0));
            }
        }
        Some(passed)
    }
}

impl FromStr for DetachKeys {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let key = |name: &str| match (name.as_bytes(), name.strip_prefix("ctrl-").map(str::as_bytes)) {
            ([key], _) => Ok(*key),
            (_, Some([key @ (b'a'..=b'z' | b'@'..=b'_')])) => Ok(key & 0x1f),
            _ => Err(format!("unknown key \"{name}\": expected a character or ctrl-LETTER")),
        };
        let sequence = text.split_terminator(',').map(key).collect::<Result<_, _>>()?;
        Ok(DetachKeys {
            sequence,
            held: Vec::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_sequence_detaches() {
        let mut keys: DetachKeys = "ctrl-p,q".parse().unwrap();
        assert_eq!(keys.filter(b"q\x10").unwrap(), b"q");
        assert_eq!(keys.filter(b"a\x10\x10").unwrap(), b"\x10a\x10");
        assert_eq!(keys.filter(b"q"), None);
        assert_eq!("".parse::<DetachKeys>().unwrap().filter(b"\x10q").unwrap(), b"\x10q");
        assert!("alt-x".parse::<DetachKeys>().is_err());
    }
}
