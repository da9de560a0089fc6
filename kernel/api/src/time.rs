//! Times in Kubernetes' format. This crate never reads the clock.
use crate::json::Text;
use serde::{Deserialize, Serialize};

/// A time in UTC. In JSON it has a precision of seconds, as in `2026-03-01T12:00:00Z`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(jiff::Timestamp);

impl Timestamp {
    /// Converts milliseconds of Unix time. Times outside of the years 1 to 9999 become the epoch.
    pub fn from_millis(millis: u64) -> Self {
        let time = i64::try_from(millis)
            .ok()
            .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
        Timestamp(time.unwrap_or(jiff::Timestamp::UNIX_EPOCH))
    }

    /// Returns milliseconds of Unix time; 0 for earlier times.
    pub fn as_millis(self) -> u64 {
        u64::try_from(self.0.as_millisecond()).unwrap_or(0)
    }
}

impl std::fmt::Display for Timestamp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:.0}", self.0)
    }
}

impl std::str::FromStr for Timestamp {
    type Err = jiff::Error;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Timestamp)
    }
}

impl Serialize for Timestamp {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Text(text) = Text::deserialize(deserializer)?;
        text.parse()
            .map_err(|_| serde::de::Error::custom("expected a time as in \"2026-03-01T12:00:00Z\""))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_formatted_and_parsed() {
        let time = Timestamp::from_millis(1_772_366_400_123);
        assert_eq!(time.to_string(), "2026-03-01T12:00:00Z");
        assert_eq!(
            time.to_string().parse::<Timestamp>().unwrap().as_millis(),
            1_772_366_400_000
        );
    }
}
