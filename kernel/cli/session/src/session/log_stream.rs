//! The log of a container. A log that is followed resumes after a broken connection, by the times of its lines.
use super::Session;
use crate::failure;
use anyhow::Result;
use jiff::Timestamp;
use sampan_api::{Reason, rpc};
use sampan_output::terminal;
use std::time::{Duration, Instant};
use tonic::Streaming;

/// Time for which a broken log is tried again, and the delay before each attempt.
const RESUME_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A stream that has lasted this long has ended the outage before it.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// Longer than any time in RFC 3339. Bytes.
const MAX_TIME: usize = 64;

/// A log that is being read.
pub struct LogStream {
    session: Session,
    request: rpc::LogsRequest,
    stream: Streaming<rpc::LogsResponse>,
    position: Position,
    began: Instant,
    /// The start of the last outage, and its end.
    outage: Option<(Instant, Instant)>,
}

impl Session {
    /// Opens a log.
    ///
    /// # Errors
    /// As [`Session::once`].
    pub async fn logs(&self, mut request: rpc::LogsRequest) -> Result<LogStream> {
        let position = Position {
            shows_times: request.timestamps,
            lacks_start: request.tail.is_some(),
            ..Position::default()
        };
        request.timestamps |= request.follow;
        Ok(LogStream {
            began: Instant::now(),
            stream: self.once(sampan_relay::logs(self.channel(), request.clone())).await?,
            session: self.clone(),
            request,
            position,
            outage: None,
        })
    }
}

impl LogStream {
    /// Returns the next piece of the log; `None` at its end.
    ///
    /// # Errors
    /// If the stream breaks and cannot be resumed.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>> {
        loop {
            match self.stream.message().await {
                Ok(chunk) if self.request.follow => return Ok(chunk.map(|chunk| self.new_text(&chunk.data))),
                Ok(chunk) => return Ok(chunk.map(|chunk| chunk.data.into())),
                Err(status) => self.resume(self.session.error(status)).await?,
            }
        }
    }

    /// Returns the new text in a chunk, and warns of a gap before it.
    fn new_text(&mut self, chunk: &[u8]) -> Vec<u8> {
        let text = self.position.advance(chunk);
        if std::mem::take(&mut self.position.has_gap) {
            terminal::warn(&format!(
                "lines of pod {} may be missing: its log was rotated while the connection was broken",
                self.request.pod
            ));
        }
        text
    }

    async fn resume(&mut self, mut error: anyhow::Error) -> Result<()> {
        let lasting = self.outage.filter(|(_, end)| end.elapsed() < STABLE_AFTER);
        let since = lasting.map_or_else(Instant::now, |(start, _)| start);
        self.position.rewind();
        while self.request.follow && since.elapsed() < RESUME_TIMEOUT {
            if matches!(
                failure::reason(&error),
                Some(Reason::NotFound | Reason::Expired | Reason::Forbidden | Reason::Unauthorized)
            ) {
                break;
            }
            tracing::debug!(%error, "resuming the log");
            tokio::time::sleep(RETRY_DELAY).await;
            let call = sampan_relay::logs(self.session.channel(), self.rest());
            match self.session.once(call).await {
                Ok(stream) => {
                    (self.stream, self.outage) = (stream, Some((since, Instant::now())));
                    return Ok(());
                }
                Err(next) => error = next,
            }
        }
        Err(error)
    }

    /// Returns the request for the lines that are missing.
    fn rest(&self) -> rpc::LogsRequest {
        let mut rest = self.request.clone();
        let elapsed = u32::try_from(self.began.elapsed().as_secs() + 1).unwrap_or(u32::MAX);
        let has_tail = rest.tail.take().is_some();
        match self.position.last {
            Some((time, _)) => (rest.since_seconds, rest.since_time) = (0, Some(time.as_second())),
            None if has_tail => rest.since_seconds = elapsed,
            None if rest.since_seconds > 0 => rest.since_seconds = rest.since_seconds.saturating_add(elapsed),
            None => {}
        }
        rest
    }
}

/// The end of the text that was returned, in a log whose lines begin with their times.
#[derive(Default)]
struct Position {
    shows_times: bool,
    /// The time of the last line, and the bytes returned of all lines with that time.
    last: Option<(Timestamp, usize)>,
    /// True while `tail` may have left out lines with the time of the last one, so that their bytes cannot be counted.
    lacks_start: bool,
    /// As `last`, for the text that a resumed stream has yet to repeat.
    repeated: Option<(Timestamp, usize)>,
    /// True until a resumed stream has reached the last line.
    awaits_last: bool,
    /// True if a resumed stream went past the last line without it, so the node has removed it and perhaps later ones.
    has_gap: bool,
    /// The start of the current line, until its time is complete.
    head: Vec<u8>,
    /// The time of the current line.
    time: Option<Timestamp>,
}

impl Position {
    /// Prepares for a stream that begins at or before the last line.
    fn rewind(&mut self) {
        self.repeated = self
            .last
            .map(|(time, bytes)| (time, if self.lacks_start { usize::MAX } else { bytes }));
        self.awaits_last = self.last.is_some();
        self.head.clear();
        self.time = None;
    }

    /// Returns the new text in a chunk.
    fn advance(&mut self, chunk: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(chunk.len());
        for mut piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            let ends_line = piece.ends_with(b"\n");
            if self.time.is_none() {
                let space = piece.iter().position(|byte| *byte == b' ');
                let (start, text) = piece.split_at(space.map_or(piece.len(), |space| space + 1));
                self.head.extend_from_slice(start);
                if space.is_none() && !ends_line && self.head.len() < MAX_TIME {
                    continue;
                }
                let head = std::mem::take(&mut self.head);
                self.time = str::from_utf8(&head).ok().and_then(|time| time.trim_end().parse().ok());
                if self.shows_times || self.time.is_none() {
                    out.extend_from_slice(self.take_new(&head));
                }
                piece = text;
            }
            out.extend_from_slice(self.take_new(piece));
            self.time = self.time.filter(|_| !ends_line);
        }
        out
    }

    /// Returns the part of the current line's text that is no repetition, and counts it.
    fn take_new<'a>(&mut self, mut text: &'a [u8]) -> &'a [u8] {
        let Some(time) = self.time else { return text };
        match &mut self.repeated {
            Some((until, _)) if time < *until => return &[],
            Some((until, bytes)) if time == *until => {
                let skipped = text.len().min(*bytes);
                *bytes -= skipped;
                self.awaits_last = false;
                text = &text[skipped..];
            }
            repeated => {
                *repeated = None;
                self.has_gap |= std::mem::take(&mut self.awaits_last);
            }
        }
        match &mut self.last {
            Some((last, bytes)) if *last == time => *bytes += text.len(),
            last => self.lacks_start &= last.replace((time, text.len())).is_none(),
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str =
        "2026-03-01T12:00:01.1Z one\n2026-03-01T12:00:01.2Z a b\n2026-03-01T12:00:01.2Z \n2026-03-01T12:00:02Z end";

    #[test]
    fn each_byte_is_returned_once_wherever_the_stream_breaks() {
        for (shows_times, expected) in [(true, LOG), (false, "one\na b\n\nend")] {
            for cut in 0..=LOG.len() {
                let mut position = Position {
                    shows_times,
                    ..Position::default()
                };
                let mut out = position.advance(&LOG.as_bytes()[..cut]);
                position.rewind();
                out.extend(LOG.as_bytes().chunks(7).flat_map(|chunk| position.advance(chunk)));
                assert_eq!(String::from_utf8(out).unwrap(), expected, "{cut}");
                assert!(!position.has_gap, "{cut}");
            }
        }
    }

    #[test]
    fn a_resumed_stream_without_the_last_line_has_a_gap() {
        let mut position = Position::default();
        position.advance(b"2026-03-01T12:00:00Z removed\n");
        position.rewind();
        assert_eq!(position.advance(LOG.as_bytes()), b"one\na b\n\nend");
        assert!(position.has_gap);
    }

    #[test]
    fn lines_before_the_tail_stay_out() {
        let mut position = Position {
            lacks_start: true,
            ..Position::default()
        };
        assert_eq!(position.advance(b"2026-03-01T12:00:01.2Z \n"), b"\n");
        position.rewind();
        assert_eq!(position.advance(LOG.as_bytes()), b"end");
    }
}
