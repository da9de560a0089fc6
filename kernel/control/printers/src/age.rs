//! Durations and times in kubectl's format: `5s`, `2m3s`, `3d4h`.
use sampan_api::duration::{DAY, MILLISECOND, take_term};
use sampan_api::views::metadata_of;
use serde_json::Value;

/// The current time for ages in the output. Tests can set it.
#[derive(Clone, Copy, Debug)]
pub struct Moment(jiff::Timestamp);

impl Moment {
    pub fn now() -> Self {
        Moment(jiff::Timestamp::now())
    }

    /// Parses a time in RFC 3339.
    pub fn parse(time: &str) -> Result<Self, jiff::Error> {
        time.parse().map(Moment)
    }

    /// Returns the time since a timestamp in RFC 3339, or `<unknown>`.
    pub fn since(self, time: &str) -> String {
        self.seconds_since(time).map_or_else(|| "<unknown>".to_owned(), human)
    }

    /// Returns the age of an object.
    pub fn age(self, object: &Value) -> String {
        self.since(metadata_of(object).creation_timestamp().unwrap_or_default())
    }

    /// Returns the seconds since a timestamp in RFC 3339, or `None` if it is malformed.
    pub fn seconds_since(self, time: &str) -> Option<i64> {
        time.parse::<jiff::Timestamp>()
            .ok()
            .map(|time| self.0.duration_since(time).as_secs())
    }
}

/// Returns the time between two timestamps in RFC 3339, or `None` if one is missing.
pub fn between(start: &str, end: &str) -> Option<String> {
    Moment::parse(end).ok()?.seconds_since(start).map(human)
}

/// Formats seconds with the units and precision of kubectl.
pub fn human(seconds: i64) -> String {
    let pair = |value: i64, unit: &str, rest: i64, small: &str| match rest {
        0 => format!("{value}{unit}"),
        rest => format!("{value}{unit}{rest}{small}"),
    };
    let minutes = seconds / 60;
    let hours = seconds / 3600;
    let days = seconds / 86_400;
    match seconds {
        ..-1 => "<invalid>".to_owned(),
        -1 => "0s".to_owned(),
        0..120 => format!("{seconds}s"),
        120..600 => pair(minutes, "m", seconds % 60, "s"),
        600..10_800 => format!("{minutes}m"),
        10_800..28_800 => pair(hours, "h", minutes % 60, "m"),
        28_800..172_800 => format!("{hours}h"),
        172_800..691_200 => pair(days, "d", hours % 24, "h"),
        691_200..63_072_000 => format!("{days}d"),
        63_072_000..252_288_000 => pair(days / 365, "y", days % 365, "d"),
        _ => format!("{}y", days / 365),
    }
}

/// Formats a timestamp in RFC 3339 for `describe`: `Sun, 01 Mar 2026 12:00:00 +0000`.
pub fn long(time: &str) -> String {
    match time.parse::<jiff::Timestamp>() {
        Ok(time) => time.strftime("%a, %d %b %Y %H:%M:%S +0000").to_string(),
        Err(_) => "<unknown>".to_owned(),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("invalid duration \"{0}\": expected a value like 30s, 5m or 1h30m")]
pub struct InvalidDuration(String);

/// Parses a duration: `30s`, `5m`, `1h30m`, `500ms`, or a number of seconds.
///
/// # Errors
/// If the duration is malformed or negative.
pub fn parse_duration(text: &str) -> Result<std::time::Duration, InvalidDuration> {
    let wrong = || InvalidDuration(text.to_owned());
    if let Ok(seconds) = text.parse::<u64>() {
        return Ok(std::time::Duration::from_secs(seconds));
    }
    let mut rest = text;
    let mut millis = 0_f64;
    while !rest.is_empty() {
        let term = take_term(&mut rest).filter(|(_, unit)| (MILLISECOND..=DAY).contains(unit));
        let (number, unit) = term.ok_or_else(wrong)?;
        millis += number.parse::<f64>().map_err(|_| wrong())? * (unit / MILLISECOND) as f64;
    }
    if text.is_empty() || millis > 1e15 {
        return Err(wrong());
    }
    Ok(std::time::Duration::from_millis(millis as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_as_kubectl_writes_them() {
        let (minute, hour, day, year) = (60, 3600, 86_400, 86_400 * 365);
        for (seconds, text) in [
            (-5, "<invalid>"),
            (-1, "0s"),
            (0, "0s"),
            (119, "119s"),
            (2 * minute, "2m"),
            (2 * minute + 3, "2m3s"),
            (9 * minute + 59, "9m59s"),
            (10 * minute + 5, "10m"),
            (179 * minute, "179m"),
            (3 * hour + 4 * minute, "3h4m"),
            (8 * hour + 30 * minute, "8h"),
            (47 * hour, "47h"),
            (48 * hour, "2d"),
            (3 * day + 4 * hour, "3d4h"),
            (8 * day + 5 * hour, "8d"),
            (729 * day, "729d"),
            (2 * year, "2y"),
            (2 * year + 5 * day, "2y5d"),
            (9 * year, "9y"),
        ] {
            assert_eq!(human(seconds), text, "{seconds}");
        }
        let now = Moment::parse("2026-03-01T12:02:03Z").unwrap();
        assert_eq!(now.since("2026-03-01T12:00:00Z"), "2m3s");
        assert_eq!(now.since(""), "<unknown>");
        assert_eq!(
            between("2026-03-01T12:00:00Z", "2026-03-01T12:00:05Z").as_deref(),
            Some("5s")
        );
        assert_eq!(long("2026-03-01T12:00:00Z"), "Sun, 01 Mar 2026 12:00:00 +0000");
    }

    #[test]
    fn durations_of_users() {
        for (text, millis) in [
            ("30s", 30_000),
            ("5m", 300_000),
            ("1h30m", 5_400_000),
            ("500ms", 500),
            ("7", 7000),
            ("1.5s", 1500),
            ("1m.5s", 60_500),
        ] {
            assert_eq!(parse_duration(text).unwrap().as_millis(), millis, "{text}");
        }
        for text in ["", "s", "5x", "-3s", "1h30", "5 m", "5ns", "1w"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
