//! Parses schedules in Kubernetes' dialect, that of `ParseStandard` in robfig/cron. Unlike others it has `@every`, and `*/2`
//! counts as a restriction of the day.
use crate::{Calendar, MAX_GAP_DAYS, Schedule, Values};
use std::{fmt, num::NonZeroU32, str::FromStr};

/// The reason why a text is no schedule.
#[derive(Debug, PartialEq, Eq)]
pub enum ParseError {
    TimeZone,
    Descriptor,
    Interval,
    FieldCount(usize),
    Field { name: &'static str, min: u8, max: u8 },
    Never,
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ParseError::TimeZone => f.write_str("cannot use TZ or CRON_TZ: set timeZone instead"),
            ParseError::Descriptor => f.write_str("expected @yearly, @monthly, @weekly, @daily, @hourly or @every"),
            ParseError::Interval => f.write_str("expected an interval of a second or more, as in \"@every 1h30m\""),
            ParseError::FieldCount(found) => {
                write!(
                    f,
                    "expected 5 fields (minute, hour, day of month, month, day of week), found {found}"
                )
            }
            ParseError::Field { name, min, max } => {
                write!(
                    f,
                    "the {name} is not valid: expected {min} to {max}, as in *, 3, 1-5, */2 or 1,4"
                )
            }
            ParseError::Never => f.write_str("this date never comes: to start no Jobs, set suspend to true"),
        }
    }
}

impl std::error::Error for ParseError {}

/// A field of a cron line.
struct Field {
    name: &'static str,
    min: u8,
    max: u8,
    /// The names of its values, from `min` on.
    words: &'static str,
}

const MINUTE: Field = Field::new("minute", 0, 59, "");
const HOUR: Field = Field::new("hour", 0, 23, "");
const DAY: Field = Field::new("day of month", 1, 31, "");
const MONTH: Field = Field::new("month", 1, 12, "jan feb mar apr may jun jul aug sep oct nov dec");
const WEEKDAY: Field = Field::new("day of week", 0, 6, "sun mon tue wed thu fri sat");

impl Field {
    const fn new(name: &'static str, min: u8, max: u8, words: &'static str) -> Self {
        Field { name, min, max, words }
    }

    fn parse(&self, list: &str) -> Result<Values, ParseError> {
        let Field { name, min, max, .. } = *self;
        let mut ranges = list.split(',').filter(|range| !range.is_empty());
        let bits = ranges.try_fold(0, |bits, range| Some(bits | self.range(range)?));
        bits.filter(|bits| *bits != 0)
            .map(Values)
            .ok_or(ParseError::Field { name, min, max })
    }

    fn range(&self, text: &str) -> Option<u64> {
        let (range, step) = text.split_once('/').unwrap_or((text, "1"));
        let step = step.parse::<NonZeroU32>().ok()?.get() as usize;
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (self.value(first)?, self.value(last)?),
            None if matches!(range, "*" | "?") => (self.min, self.max),
            None if text.contains('/') => (self.value(range)?, self.max),
            None => (self.value(range)?, self.value(range)?),
        };
        (first <= last).then(|| (first..=last).step_by(step).fold(0, |bits, value| bits | 1 << value))
    }

    fn value(&self, text: &str) -> Option<u8> {
        let mut words = self.words.split_whitespace().zip(self.min..);
        let named = words.find_map(|(word, value)| word.eq_ignore_ascii_case(text).then_some(value));
        named
            .or(text.parse().ok())
            .filter(|value| (self.min..=self.max).contains(value))
    }
}

impl FromStr for Schedule {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        if let Some(duration) = text.strip_prefix("@every ") {
            return seconds(duration.trim())
                .map(Schedule::Interval)
                .ok_or(ParseError::Interval);
        }

        let line = match text.trim() {
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            line if line.starts_with('@') => return Err(ParseError::Descriptor),
            line if line.contains("TZ=") => return Err(ParseError::TimeZone),
            line => line,
        };
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [minutes, hours, days, months, weekdays] = fields[..] else {
            return Err(ParseError::FieldCount(fields.len()));
        };

        let is_any = |list: &str| list.split(',').any(|range| matches!(range, "*" | "?" | "*/1" | "?/1"));
        let calendar = Calendar {
            minutes: MINUTE.parse(minutes)?,
            hours: HOUR.parse(hours)?,
            days: DAY.parse(days)?,
            months: MONTH.parse(months)?,
            weekdays: WEEKDAY.parse(weekdays)?,
            either_day: !is_any(days) && !is_any(weekdays),
        };
        if !(0..MAX_GAP_DAYS).any(|day| calendar.has_day(day)) {
            return Err(ParseError::Never);
        }
        Ok(Schedule::Calendar(calendar))
    }
}

/// Parses a duration such as `1h30m` or `1.5h` into whole seconds.
fn seconds(duration: &str) -> Option<NonZeroU32> {
    let units = [('h', 3600.0), ('m', 60.0), ('s', 1.0)];
    let mut sum = 0.0;
    for part in duration.split_inclusive(char::is_alphabetic) {
        let (number, unit) = units
            .iter()
            .find_map(|(letter, unit)| Some((part.strip_suffix(*letter)?, unit)))?;
        sum += number.parse::<f64>().ok().filter(|number| *number >= 0.0)? * unit;
    }
    NonZeroU32::new(u32::try_from(sum as u64).ok()?)
}
