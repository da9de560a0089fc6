//! Durations and timestamps.
use crate::{
    Budget, Value as V,
    error::{EvalError, Evaluated},
};
use jiff::{
    Timestamp,
    civil::DateTime,
    tz::{Offset, TimeZone},
};

const SECOND: i64 = 1_000_000_000;

/// Parses a duration of Go, such as `1h30m` or `-1.5s`, to nanoseconds. Days and weeks are those of OpenAPI's format.
pub(crate) fn duration(text: &str) -> Evaluated<i64> {
    let invalid = || EvalError::failed(format!("invalid duration \"{text}\""));
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest == "0" {
        return Ok(0);
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total = 0_i64;
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c)).ok_or_else(invalid)?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let unit = match unit {
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => SECOND,
            "m" => 60 * SECOND,
            "h" => 3_600 * SECOND,
            "d" => 86_400 * SECOND,
            "w" => 604_800 * SECOND,
            _ => return Err(invalid()),
        };
        let nanos = match number.parse::<i64>() {
            Ok(whole) => whole.checked_mul(unit),
            Err(_) => number
                .parse::<f64>()
                .ok()
                .map(|number| (number * unit as f64).round())
                .filter(|nanos| *nanos < 9e18)
                .map(|nanos| nanos as i64),
        };
        total = nanos.and_then(|nanos| total.checked_add(nanos)).ok_or_else(invalid)?;
        rest = after;
        if rest.is_empty() {
            return Ok(if text.starts_with('-') { -total } else { total });
        }
    }
}

pub(crate) fn timestamp(text: &str) -> Evaluated<Timestamp> {
    text.parse()
        .map_err(|_| EvalError::failed(format!("invalid timestamp \"{text}\": expected RFC 3339")))
}

pub(crate) fn date_or_timestamp(text: &str) -> Evaluated<Timestamp> {
    if text.len() == "2006-01-02".len() {
        timestamp(&format!("{text}T00:00:00Z"))
    } else {
        timestamp(text)
    }
}

pub(super) fn call<'a>(name: &str, arguments: &[V<'a>], _: &mut Budget) -> Evaluated<V<'a>> {
    Ok(match (name, arguments) {
        ("duration", [value @ V::Duration(_)]) | ("timestamp", [value @ V::Timestamp(_)]) => value.clone(),
        ("duration", [V::String(text)]) => V::Duration(duration(text)?),
        ("timestamp", [V::String(text)]) => V::Timestamp(timestamp(text)?),
        ("timestamp", [V::Int(second)]) => V::Timestamp(Timestamp::from_second(*second).map_err(EvalError::failed)?),
        ("getHours", [V::Duration(nanos)]) => V::Int(nanos / (3_600 * SECOND)),
        ("getMinutes", [V::Duration(nanos)]) => V::Int(nanos / (60 * SECOND)),
        ("getSeconds", [V::Duration(nanos)]) => V::Int(nanos / SECOND),
        ("getMilliseconds", [V::Duration(nanos)]) => V::Int(nanos / 1_000_000),
        (_, [V::Timestamp(time)]) => part(name, TimeZone::UTC.to_datetime(*time))?,
        (_, [V::Timestamp(time), V::String(zone)]) => part(name, offset(zone)?.to_datetime(*time))?,
        _ => return Err(EvalError::NoOverload),
    })
}

fn part<'a>(name: &str, time: DateTime) -> Evaluated<V<'a>> {
    Ok(V::Int(match name {
        "getFullYear" => time.year().into(),
        "getMonth" => i64::from(time.month()) - 1,
        "getDate" => time.day().into(),
        "getDayOfMonth" => i64::from(time.day()) - 1,
        "getDayOfWeek" => time.weekday().to_sunday_zero_offset().into(),
        "getDayOfYear" => i64::from(time.day_of_year()) - 1,
        "getHours" => time.hour().into(),
        "getMinutes" => time.minute().into(),
        "getSeconds" => time.second().into(),
        "getMilliseconds" => time.millisecond().into(),
        _ => return Err(EvalError::NoOverload),
    }))
}

fn offset(zone: &str) -> Evaluated<Offset> {
    let parsed = zone.split_once(':').and_then(|(hours, minutes)| {
        let seconds = i32::from(hours.parse::<i8>().ok()?).abs() * 3_600 + i32::from(minutes.parse::<u8>().ok()?) * 60;
        Offset::from_seconds(if zone.starts_with('-') { -seconds } else { seconds }).ok()
    });
    let offset = parsed.or((zone == "UTC").then_some(Offset::UTC));
    offset.ok_or_else(|| {
        EvalError::failed(format!(
            "unknown time zone \"{zone}\": use UTC or an offset such as +02:00"
        ))
    })
}
