//! Replaces the `:authority` of requests. Clients in Go send the path of the socket, for which the crate `h2` resets the stream.
use crate::registration::{END_HEADERS, END_STREAM, HEADERS, PREFACE, frame};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The largest frame that a client may send unless the server allows more.
const MAX_FRAME: usize = 16 << 10;

/// The shortest value, so that the server's table of headers never drops an entry before the client's does.
const REPLACEMENT: &[u8] = b"\x01a";

/// Copies a client's side of HTTP/2 until it ends.
pub(crate) async fn copy(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut preface = [0; PREFACE.len()];
    from.read_exact(&mut preface).await?;
    to.write_all(&preface).await?;
    loop {
        let (head, flags, stream) = (from.read_u32().await?, from.read_u8().await?, from.read_u32().await?);
        let (length, kind) = ((head >> 8) as usize, head.to_be_bytes()[3]);
        if length > MAX_FRAME {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut payload = vec![0; length];
        from.read_exact(&mut payload).await?;
        // gRPC uses neither padding nor priorities.
        if kind == HEADERS && flags & !(END_HEADERS | END_STREAM) == 0 {
            payload = replaced(&payload).unwrap_or(payload);
        }
        to.write_all(&frame(kind, flags, stream, &payload)).await?;
    }
}

/// Returns a block of HPACK (RFC 7541) with its literal `:authority` replaced, or `None` if it has none.
fn replaced(block: &[u8]) -> Option<Vec<u8>> {
    let mut rest = block;
    loop {
        let (bits, is_literal) = match rest.first()? {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let is_authority = match integer(&mut rest, bits)? {
            _ if !is_literal => continue,
            0 => string(&mut rest)? == b":authority",
            index => index == 1,
        };
        let before = &block[..block.len() - rest.len()];
        string(&mut rest)?;
        if is_authority {
            return Some([before, REPLACEMENT, rest].concat());
        }
    }
}

fn integer(rest: &mut &[u8], bits: u8) -> Option<usize> {
    let most = (1 << bits) - 1;
    let mut value = usize::from(*rest.split_off_first()?) & most;
    if value < most {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = *rest.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

fn string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = integer(rest, 7)?;
    rest.split_off(..length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_authority_changes() {
        for name in [&b"\x41"[..], b"\x00\x0a:authority"] {
            let block = |value: &[u8]| [b"\x3f\xe1\x1f\x83\x45\x02/a", name, value, b"\xbe"].concat();
            let long = block(&[&b"\xff\x03"[..], &[b'/'; 130]].concat());
            assert_eq!(replaced(&long), Some(block(REPLACEMENT)));
            assert!((0..long.len() - 1).all(|length| replaced(&long[..length]).is_none()));
        }
    }
}
