//! The functions for times, which count nanoseconds since 1970. An instant is such a number, or an array of it and a time zone.
use crate::{
    calendar::{Moment, SECOND, offset_in},
    term::Term,
    time_layout,
};

/// Returns the nanoseconds and the time zone of an instant.
fn instant(term: &Term) -> Option<(i64, &str)> {
    match term {
        Term::Array(parts) => Some((parts.first()?.integer()?, parts.get(1).map_or(Some(""), Term::text)?)),
        _ => Some((term.integer()?, "")),
    }
}

fn moment(term: &Term) -> Option<Moment> {
    instant(term).and_then(|(instant, zone)| Moment::at(instant, zone))
}

fn numbers(numbers: &[i64]) -> Term {
    Term::Array(numbers.iter().map(Term::number).collect())
}

pub fn date(args: &[Term]) -> Option<Term> {
    moment(&args[0]).map(|at| numbers(&[at.year, at.month, at.day]))
}

pub fn clock(args: &[Term]) -> Option<Term> {
    moment(&args[0]).map(|at| numbers(&[at.hour, at.minute, at.second]))
}

pub fn weekday(args: &[Term]) -> Option<Term> {
    moment(&args[0]).map(|at| at.weekday().into())
}

/// The arguments are an instant, years, months and days.
pub fn add_date(args: &[Term]) -> Option<Term> {
    let amount = |index: usize| i32::try_from(args[index].integer()?).ok().map(i64::from);
    let (mut at, (_, zone)) = (moment(&args[0])?, instant(&args[0])?);
    (at.year, at.month, at.day) = (at.year + amount(1)?, at.month + amount(2)?, at.day + amount(3)?);
    // The offset depends on the instant, and the instant on the offset. Go also guesses once.
    let (guess, _) = offset_in(zone, at.instant()? / SECOND + at.offset)?;
    at.offset = offset_in(zone, at.local_seconds() - guess)?.0;
    at.instant().map(Term::number)
}

/// Returns the years, months, days, hours, minutes and seconds between two instants, in the time zone of the first.
pub fn diff(args: &[Term]) -> Option<Term> {
    let ((one, zone), (other, its_zone)) = (instant(&args[0])?, instant(&args[1])?);
    offset_in(its_zone, 0)?;
    let from = Moment::at(one.min(other), zone)?;
    let to = Moment::at(one.max(other), zone)?;
    let fields = |at: &Moment| [at.year, at.month, at.day, at.hour, at.minute, at.second];
    let mut difference = fields(&to);
    for (index, size) in [0, 12, from.days_of_month(), 24, 60, 60].into_iter().enumerate().rev() {
        difference[index] -= fields(&from)[index];
        if index > 0 && difference[index] < 0 {
            difference[index] += size;
            difference[index - 1] -= 1;
        }
    }
    Some(numbers(&difference))
}

/// The third item of the instant is the layout.
pub fn format(args: &[Term]) -> Option<Term> {
    let layout = args[0]
        .items()
        .and_then(|parts| parts.get(2))
        .map_or(Some(""), Term::text)?;
    let layout = if layout.is_empty() { "RFC3339Nano" } else { layout };
    Some(time_layout::format(layout, &moment(&args[0])?).into())
}

/// The arguments are the layout and the text.
pub fn parse(args: &[Term]) -> Option<Term> {
    time_layout::parse(args[0].text()?, args[1].text()?)?
        .instant()
        .map(Term::number)
}

pub fn parse_rfc3339(args: &[Term]) -> Option<Term> {
    time_layout::parse("RFC3339", args[0].text()?)?
        .instant()
        .map(Term::number)
}

/// Reads a sum such as `-1h30.5m`.
pub fn parse_duration(args: &[Term]) -> Option<Term> {
    let text = args[0].text()?;
    let mut rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    if rest == "0" {
        return Some(Term::number(0));
    }
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    let mut sum = 0_i128;
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_number(c))?);
        let unit;
        (unit, rest) = after.split_at(after.find(is_number).unwrap_or(after.len()));
        let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
        let decimals = decimals.get(..18).unwrap_or(decimals);
        let digits = [whole, decimals].concat().parse::<i128>().ok()?;
        sum = sum.checked_add(digits.checked_mul(nanoseconds(unit)?.into())? / 10_i128.pow(decimals.len() as u32))?;
        if rest.is_empty() {
            return i64::try_from(if text.starts_with('-') { -sum } else { sum })
                .ok()
                .map(Term::number);
        }
    }
}

fn nanoseconds(unit: &str) -> Option<i64> {
    Some(match unit {
        "ns" => 1,
        "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
        "ms" => 1_000_000,
        "s" => SECOND,
        "m" => 60 * SECOND,
        "h" => 3600 * SECOND,
        "d" => 24 * 3600 * SECOND,
        "w" => 7 * 24 * 3600 * SECOND,
        "y" => 365 * 24 * 3600 * SECOND,
        _ => return None,
    })
}
