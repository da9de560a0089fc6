//! Replaces the `:authority` of requests. Clients in Go send the path of the socket, for which the crate `h2` resets the stream.
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const PREFACE_BYTES: usize = 24;
const HEADERS: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// The largest frame that a client may send unless the server allows more.
const MAX_FRAME: usize = 16 << 10;

/// The shortest value, so that the server's table of headers never drops an entry before the client's does.
const REPLACEMENT: &[u8] = b"\x01a";

/// Copies a client's side of HTTP/2 until it ends.
pub(crate) async fn copy(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut preface = [0; PREFACE_BYTES];
    from.read_exact(&mut preface).await?;
    to.write_all(&preface).await?;
    loop {
        let head = from.read_u32().await?;
        let flags = from.read_u8().await?;
        let stream = from.read_u32().await?;
        let length = (head >> 8) as usize;
        let kind = head.to_be_bytes()[3];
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

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let head = ((payload.len() as u32) << 8) | u32::from(kind);
    let mut frame = head.to_be_bytes().to_vec();
    frame.push(flags);
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

/// Returns a block of HPACK (RFC 7541) with its literal `:authority` replaced, or `None` if it has none.
pub fn replaced(block: &[u8]) -> Option<Vec<u8>> {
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
    use test_support::seeded::Random;

    /// Returns a string of HPACK with random bytes, whose length may need a second byte.
    fn value(random: &mut Random) -> Vec<u8> {
        let (length, huffman) = (random.index(255) as u8, random.pick(&[0_u8, 0x80]));
        let mut bytes = vec![huffman | length.min(127)];
        bytes.extend(length.checked_sub(127));
        bytes.extend((0..length).map(|_| random.number() as u8));
        bytes
    }

    /// Returns fields of every representation, none of which is the authority.
    fn fields(random: &mut Random) -> Vec<u8> {
        let all = (0..random.index(6)).flat_map(|_| match random.index(3) {
            0 => random
                .pick(&[&b"\x83"[..], b"\xff\x01", b"\x21", b"\x3f\xe1\x1f"])
                .to_vec(),
            1 => [
                random.pick(&[&b"\x45"[..], b"\x7f\x01", b"\x0f\x10", b"\x14"]).to_vec(),
                value(random),
            ]
            .concat(),
            _ => [vec![random.pick(&[0_u8, 0x10, 0x40])], value(random), value(random)].concat(),
        });
        all.collect()
    }

    #[tokio::test]
    async fn only_the_authority_changes() {
        for seed in 0..1000 {
            let random = &mut Random::new(seed);
            let (before, path, after) = (fields(random), value(random), fields(random));
            let name = random.pick(&[&b"\x41"[..], b"\x01", b"\x11", b"\x40\x0a:authority"]);
            let block = |value: &[u8]| [&before[..], name, value, &after[..]].concat();
            let connection = |value: &[u8]| {
                let (headers, data) = (
                    frame(HEADERS, END_HEADERS, 1, &block(value)),
                    frame(0, 0, 1, &block(&path)),
                );
                [vec![0; PREFACE_BYTES], headers, data, frame(HEADERS, 0, 3, &after)].concat()
            };
            let (mut sent, mut copied) = (connection(&path), Vec::new());
            copy(&sent[..], &mut copied).await.unwrap_err();
            assert_eq!(copied, connection(REPLACEMENT), "seed {seed}");
            let at = random.index(sent.len());
            sent[at] = random.number() as u8;
            copy(&sent[..], tokio::io::sink()).await.unwrap_err();
        }
    }

    #[test]
    fn the_seeds_are_valid() {
        test_support::seeded::check_fuzz_seeds("authority", |block| replaced(block).is_some());
    }
}
