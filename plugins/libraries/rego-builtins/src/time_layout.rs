//! Reads and writes times by a layout of Go's package `time`, which shows how `Mon Jan 2 15:04:05 MST 2006` would look.
use crate::calendar::{MONTHS, Moment, WEEKDAYS, days_before};

const NAMED: [(&str, &str); 10] = [
    ("ANSIC", "Mon Jan _2 15:04:05 2006"),
    ("UnixDate", "Mon Jan _2 15:04:05 MST 2006"),
    ("RubyDate", "Mon Jan 02 15:04:05 -0700 2006"),
    ("RFC822", "02 Jan 06 15:04 MST"),
    ("RFC822Z", "02 Jan 06 15:04 -0700"),
    ("RFC850", "Monday, 02-Jan-06 15:04:05 MST"),
    ("RFC1123", "Mon, 02 Jan 2006 15:04:05 MST"),
    ("RFC1123Z", "Mon, 02 Jan 2006 15:04:05 -0700"),
    ("RFC3339", "2006-01-02T15:04:05Z07:00"),
    ("RFC3339Nano", "2006-01-02T15:04:05.999999999Z07:00"),
];

/// A field comes before those that are its prefixes.
const FIELDS: &str = "January Jan Monday Mon MST 2006 002 01 02 03 04 05 06 15 1 __2 _2 2 3 4 5 PM pm \
                      -070000 -07:00:00 -0700 -07:00 -07 Z070000 Z07:00:00 Z0700 Z07:00 Z07";

/// Splits a layout into its fields and single other characters.
fn parts(layout: &str) -> impl Iterator<Item = &str> {
    let mut rest = NAMED
        .iter()
        .find(|named| named.0 == layout)
        .map_or(layout, |named| named.1);
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let field = FIELDS.split(' ').find(|field| match rest.strip_prefix(field) {
            Some(after) if matches!(*field, "Jan" | "Mon") => !after.starts_with(|c: char| c.is_ascii_lowercase()),
            Some(after) => *field != "_2" || !after.starts_with("006"),
            None => false,
        });
        let fraction =
            leading_fraction(rest).filter(|digits| ['0', '9'].iter().any(|c| digits.trim_matches(*c).is_empty()));
        let length = field.map(str::len).or(fraction.map(|digits| digits.len() + 1));
        let part;
        (part, rest) = rest.split_at(length.unwrap_or(first.len_utf8()));
        Some(part)
    })
}

fn leading_digits(text: &str) -> &str {
    &text[..text.bytes().take_while(u8::is_ascii_digit).count()]
}

/// Returns the digits after a leading point or comma.
fn leading_fraction(text: &str) -> Option<&str> {
    Some(leading_digits(text.strip_prefix(['.', ','])?)).filter(|digits| !digits.is_empty())
}

fn is_offset(part: &str) -> bool {
    part.starts_with("-07") || part.starts_with("Z07")
}

pub fn format(layout: &str, at: &Moment) -> String {
    let month = MONTHS[(at.month - 1).rem_euclid(12) as usize];
    let half_day_hour = (at.hour + 11) % 12 + 1;
    let day_of_year = at.days() - days_before(at.year, 1) + 1;

    let written = |part: &str| {
        let padded = |number: i64| format!("{number:00$}", part.len());
        match part {
            "January" => month.to_owned(),
            "Jan" => month[..3].to_owned(),
            "Monday" => at.weekday().to_owned(),
            "Mon" => at.weekday()[..3].to_owned(),
            "MST" => at.zone.clone(),
            "2006" => padded(at.year),
            "06" => padded(at.year % 100),
            "1" | "01" => padded(at.month),
            "2" | "02" => padded(at.day),
            "_2" => format!("{:2}", at.day),
            "002" => padded(day_of_year),
            "__2" => format!("{day_of_year:3}"),
            "15" => padded(at.hour),
            "3" | "03" => padded(half_day_hour),
            "4" | "04" => padded(at.minute),
            "5" | "05" => padded(at.second),
            "PM" if at.hour < 12 => "AM".to_owned(),
            "pm" if at.hour < 12 => "am".to_owned(),
            _ if is_offset(part) => format_offset(part, at.offset),
            _ if leading_fraction(part).is_some() => {
                let all = format!("{}{:09}", &part[..1], at.nanosecond);
                let text = &all[..part.len().min(all.len())];
                let trimmed = text.trim_end_matches('0').trim_end_matches(['.', ',']);
                if part.ends_with('9') { trimmed } else { text }.to_owned()
            }
            _ => part.to_owned(),
        }
    };
    parts(layout).map(written).collect()
}

fn format_offset(part: &str, offset: i64) -> String {
    if offset == 0 && part.starts_with('Z') {
        return "Z".to_owned();
    }
    let sign = if offset < 0 { '-' } else { '+' };
    let seconds = offset.abs();
    let numbers = [seconds / 3600, seconds / 60 % 60, seconds % 60].map(|number| format!("{number:02}"));
    let text = format!("{sign}{}", numbers.join(if part.contains(':') { ":" } else { "" }));
    text.chars().take(part.len()).collect()
}

pub fn parse(layout: &str, text: &str) -> Option<Moment> {
    let mut reader = Reader {
        rest: text,
        ..Reader::default()
    };
    (reader.at.month, reader.at.day) = (1, 1);

    let parts = Vec::from_iter(parts(layout));
    let has_fraction = parts.iter().any(|part| leading_fraction(part).is_some());
    let mut before = "";
    for part in parts {
        // One space in the layout stands for any number of them.
        if (before, part) != (" ", " ") {
            reader.read(part)?;
        }
        // Seconds may have a fraction that the layout lacks.
        if matches!(part, "5" | "05") && !has_fraction {
            reader.read(".9")?;
        }
        before = part;
    }

    let Reader { rest, mut at, .. } = reader;
    if let Some(is_afternoon) = reader.is_afternoon.filter(|_| at.hour <= 12) {
        at.hour = at.hour % 12 + 12 * i64::from(is_afternoon);
    }

    let mut last_day = at.days_of_month();
    if let Some(day) = reader.day_of_year {
        (at.month, at.day, last_day) = (1, day, days_before(at.year + 1, 1) - days_before(at.year, 1));
    }
    (rest.is_empty() && (1..=last_day).contains(&at.day)).then_some(at)
}

#[derive(Default)]
struct Reader<'a> {
    rest: &'a str,
    at: Moment,
    is_afternoon: Option<bool>,
    day_of_year: Option<i64>,
}

impl Reader<'_> {
    fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Reads a number with `least` to `most` digits that is at most `limit`.
    fn number(&mut self, least: usize, most: usize, limit: i64) -> Option<i64> {
        let digits;
        (digits, self.rest) = self.rest.split_at(leading_digits(self.rest).len().min(most));
        digits
            .parse()
            .ok()
            .filter(|number| digits.len() >= least && *number <= limit)
    }

    /// Reads a name or its first three letters, and returns its position.
    fn name(&mut self, names: &[&str], is_short: bool) -> Option<i64> {
        let mut names = names
            .iter()
            .map(|name| if is_short { &name[..3] } else { name })
            .zip(0..);
        let is_next = |name: &str| {
            self.rest
                .get(..name.len())
                .is_some_and(|next| next.eq_ignore_ascii_case(name))
        };
        let (name, position) = names.find(|(name, _)| is_next(name))?;
        self.rest = &self.rest[name.len()..];
        Some(position)
    }

    fn read(&mut self, part: &str) -> Option<()> {
        if part.starts_with('_') && part.ends_with('2') {
            self.rest = self.rest.trim_start_matches(' ');
        }
        match part {
            "January" | "Jan" => self.at.month = 1 + self.name(&MONTHS, part == "Jan")?,
            "Monday" | "Mon" => _ = self.name(&WEEKDAYS, part == "Mon")?,
            "MST" => self.zone_name()?,
            "2006" => self.at.year = self.number(4, 4, 9999)?,
            "06" => self.at.year = 1969 + (self.number(2, 2, 99)? + 31) % 100,
            "1" | "01" => self.at.month = self.number(part.len(), 2, 12).filter(|month| *month > 0)?,
            "2" | "02" => self.at.day = self.number(part.len(), 2, 31)?,
            "_2" => self.at.day = self.number(1, 2, 31)?,
            "002" => self.day_of_year = Some(self.number(3, 3, 366)?),
            "__2" => self.day_of_year = Some(self.number(1, 3, 366)?),
            "15" => self.at.hour = self.number(1, 2, 23)?,
            "3" | "03" => self.at.hour = self.number(part.len(), 2, 12)?,
            "4" | "04" => self.at.minute = self.number(part.len(), 2, 59)?,
            "5" | "05" => self.at.second = self.number(part.len(), 2, 59)?,
            "PM" | "pm" if self.skip(part) => self.is_afternoon = Some(true),
            "PM" if self.skip("AM") => self.is_afternoon = Some(false),
            "pm" if self.skip("am") => self.is_afternoon = Some(false),
            " " if self.rest.is_empty() || self.skip(" ") => self.rest = self.rest.trim_start_matches(' '),
            _ if is_offset(part) => self.at.offset = self.offset(part)?,
            _ if leading_fraction(part).is_some() => self.fraction(part)?,
            _ => self.skip(part).then_some(())?,
        }
        Some(())
    }

    /// A layout with zeros asks for as many digits, and one with nines takes any number.
    fn fraction(&mut self, part: &str) -> Option<()> {
        let digits = leading_fraction(self.rest).unwrap_or_default();
        let digits = if part.ends_with('0') {
            digits.get(..part.len() - 1)?
        } else {
            digits
        };
        if !digits.is_empty() {
            self.rest = &self.rest[1 + digits.len()..];
            self.at.nanosecond = format!("{digits:0<9.9}").parse().ok()?;
        }
        Some(())
    }

    fn offset(&mut self, part: &str) -> Option<i64> {
        if part.starts_with('Z') && self.skip("Z") {
            return Some(0);
        }
        let sign = if self.skip("-") {
            -1
        } else {
            self.skip("+").then_some(1)?
        };
        let mut seconds = 3600 * self.number(2, 2, 24)?;
        for unit in [60, 1].into_iter().take(part.matches("00").count()) {
            if part.contains(':') && !self.skip(":") {
                return None;
            }
            seconds += unit * self.number(2, 2, 60)?;
        }
        Some(sign * seconds)
    }

    /// Go takes the offset of an abbreviation only from the local time zone, which is UTC here.
    fn zone_name(&mut self) -> Option<()> {
        if self.skip("GMT") || self.rest.starts_with(['+', '-']) {
            if self.skip("+") || self.skip("-") {
                self.number(1, 4, 23)?;
            }
            return Some(());
        }
        if self.skip("UTC") || self.skip("ChST") || self.skip("MeST") || self.skip("WITA") {
            return Some(());
        }
        let name;
        (name, self.rest) = self
            .rest
            .split_at(self.rest.bytes().take_while(u8::is_ascii_uppercase).count());
        (name.len() == 3 || (matches!(name.len(), 4 | 5) && name.ends_with('T'))).then_some(())
    }
}
