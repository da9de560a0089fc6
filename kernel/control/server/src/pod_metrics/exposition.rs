//! Adds up the series of one metric in Prometheus' text format 0.0.4. The text arrives in chunks, and only one line is
//! kept, so that pods cannot fill the leader's memory.
use super::{ReadError, Reading};
use sampan_api::LabelSelector;
use std::collections::BTreeMap;

/// Limit of the whole text.
pub const MAX_BYTES: usize = 8 << 20;

/// Limit of a line of the metric. Other lines may be longer.
const MAX_LINE_BYTES: usize = 16 << 10;

pub struct SeriesSum<'a> {
    name: &'a str,
    selector: LabelSelector,
    is_counter: bool,
    sum: Option<f64>,
    line: Vec<u8>,
    bytes: usize,
}

impl<'a> SeriesSum<'a> {
    pub fn new(name: &'a str, selector: LabelSelector) -> Self {
        SeriesSum {
            name,
            selector,
            is_counter: name.ends_with("_total"),
            sum: None,
            line: Vec::new(),
            bytes: 0,
        }
    }

    pub(super) fn feed(&mut self, chunk: &[u8]) -> Result<(), ReadError> {
        self.bytes += chunk.len();
        if self.bytes > MAX_BYTES {
            return Err(ReadError::TooLarge);
        }
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.line
                .extend_from_slice(&part[..part.len().min(MAX_LINE_BYTES - self.line.len())]);
            if part.ends_with(b"\n") {
                self.read_line()?;
                self.line.clear();
            }
        }
        Ok(())
    }

    pub(super) fn finish(mut self, at_ms: u64) -> Result<Reading, ReadError> {
        self.read_line()?;
        let total = self.sum.ok_or(ReadError::NoSeries)?;
        match total {
            _ if !total.is_finite() => Err(ReadError::Malformed),
            _ if self.is_counter => Ok(Reading::Counter { total, at_ms }),
            _ => Ok(Reading::Gauge(total)),
        }
    }

    fn read_line(&mut self) -> Result<(), ReadError> {
        let line = String::from_utf8_lossy(self.line.trim_ascii());
        if let Some(comment) = line.strip_prefix('#') {
            let mut words = comment.split_ascii_whitespace();
            if let (Some("TYPE"), Some(family), Some(kind)) = (words.next(), words.next(), words.next()) {
                match (self.name.strip_prefix(family), kind) {
                    (Some(""), "counter") | (Some("_count" | "_sum" | "_bucket"), "histogram" | "summary") => {
                        self.is_counter = true
                    }
                    (Some(""), "gauge") => self.is_counter = false,
                    _ => {}
                }
            }
        } else if let Some(rest) = line
            .strip_prefix(self.name)
            .filter(|rest| rest.starts_with(['{', ' ', '\t']))
        {
            let whole = series(rest).filter(|_| self.line.len() < MAX_LINE_BYTES);
            let (labels, value) = whole.ok_or(ReadError::Malformed)?;
            if self.selector.matches(&labels) {
                *self.sum.get_or_insert(0.0) += value;
            }
        }
        Ok(())
    }
}

/// Parses a line after the metric's name: optional labels, a value, and an optional timestamp, which is ignored.
fn series(text: &str) -> Option<(BTreeMap<String, String>, f64)> {
    let mut labels = BTreeMap::new();
    let mut rest = text.trim_start();
    if let Some(inner) = rest.strip_prefix('{') {
        rest = inner.trim_start();
        while !rest.starts_with('}') {
            let (name, value) = rest.split_once('=')?;
            let (value, after) = quoted(value.trim_start())?;
            labels.insert(name.trim_end().to_owned(), value);
            rest = after.trim_start_matches([',', ' ', '\t']);
        }
        rest = &rest[1..];
    }
    Some((labels, rest.split_ascii_whitespace().next()?.parse().ok()?))
}

/// Returns the string in quotes at the start of a text, and the rest of the text.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut chars = text.strip_prefix('"')?.chars();
    loop {
        value.push(match chars.next()? {
            '"' => return Some((value, chars.as_str())),
            '\\' => chars
                .next()
                .map(|escaped| if escaped == 'n' { '\n' } else { escaped })?,
            plain => plain,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, name: &str, labels: &str) -> Result<Reading, ReadError> {
        let mut sum = SeriesSum::new(name, LabelSelector::parse(labels).unwrap());
        text.as_bytes().chunks(7).try_for_each(|chunk| sum.feed(chunk))?;
        sum.finish(0)
    }

    #[test]
    fn the_selected_series_are_added_up() {
        let text = r#"# HELP jobs Jobs that wait.
            jobs{note="a \"} 9, \\",queue="mail",} 3 1700000000000
            jobs { queue = "print" } 1.5e1
            jobs_total 7
            # TYPE wait histogram
            wait_count 4
            # TYPE seats_total gauge
            seats_total 2"#;
        let counter = |total| Reading::Counter { total, at_ms: 0 };
        for (name, labels, expected) in [
            ("jobs", "", Reading::Gauge(18.0)),
            ("jobs", "queue=mail", Reading::Gauge(3.0)),
            ("jobs_total", "", counter(7.0)),
            ("wait_count", "", counter(4.0)),
            ("seats_total", "", Reading::Gauge(2.0)),
        ] {
            assert_eq!(read(text, name, labels).unwrap(), expected, "{name} {labels}");
        }
        assert!(matches!(read(text, "jobs", "queue=fax"), Err(ReadError::NoSeries)));
    }

    #[test]
    fn a_wrong_text_has_no_value() {
        let long = format!("a {}1", "0".repeat(MAX_LINE_BYTES));
        for text in ["a NaN", "a +Inf", "a x", "a{b=\"c} 1", "a{b=c} 1", "a{", "a{}", &long] {
            assert!(matches!(read(text, "a", ""), Err(ReadError::Malformed)), "{text}");
        }
        assert_eq!(read(&format!("{long}\nb 1"), "b", "").unwrap(), Reading::Gauge(1.0));
        let refused = SeriesSum::new("a", LabelSelector::default()).feed(&vec![b'\n'; MAX_BYTES + 1]);
        assert!(matches!(refused, Err(ReadError::TooLarge)));
    }
}
