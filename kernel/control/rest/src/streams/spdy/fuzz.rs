//! The body of the fuzz target `spdy`.
use super::{Event, HEAD_BYTES, Parser, headers::MAX_BLOCK_BYTES};

/// Parses a client's frames in chunks whose size is the first byte. Returns whether they are valid, and open a stream.
pub fn spdy(input: &[u8]) -> bool {
    let [size @ 1..=255, frames @ ..] = input else {
        return false;
    };
    let mut parser = Parser::new();
    let mut has_opened = false;
    for chunk in frames.chunks(usize::from(*size)) {
        parser.buffer.extend_from_slice(chunk);
        while let Some(event) = parser.next().transpose() {
            let Ok(event) = event else { return false };
            has_opened |= matches!(event, Event::Opened(..));
        }
        assert!(parser.buffer.len() < HEAD_BYTES + MAX_BLOCK_BYTES);
    }
    has_opened
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_seeds_are_valid() {
        test_support::seeded::check_fuzz_seeds("spdy", super::spdy);
    }
}
