//! Reads the delay that a busy HTTP server asks for (RFC 9110, 10.2.3).
use http::{HeaderMap, StatusCode, header::RETRY_AFTER};
use jiff::{Timestamp, fmt::rfc2822::DateTimeParser};
use std::time::Duration;

/// Returns the `Retry-After` of a response with the status 408, 429 or 5xx. The header has seconds or a date. The caller limits
/// the delay.
pub fn retry_after(status: StatusCode, headers: &HeaderMap) -> Option<Duration> {
    let is_busy = matches!(status.as_u16(), 408 | 429 | 500..=599);
    let text = headers.get(RETRY_AFTER).filter(|_| is_busy)?.to_str().ok()?;
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = DateTimeParser::new().parse_timestamp(text).ok()?;
    date.duration_since(Timestamp::now()).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_in_seconds_or_ends_at_a_date() {
        let seconds = |status: u16, text: &str| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]);
            retry_after(status.try_into().unwrap(), &headers).map(|delay| delay.as_secs())
        };
        assert_eq!(seconds(429, "7"), Some(7));
        assert!(seconds(503, "Fri, 01 Jan 2100 00:00:00 GMT") > Some(3600));
        assert_eq!(seconds(503, "Sat, 01 Jan 2000 00:00:00 GMT"), None);
        assert_eq!(seconds(503, "soon"), None);
        assert_eq!(seconds(404, "7"), None);
    }
}
