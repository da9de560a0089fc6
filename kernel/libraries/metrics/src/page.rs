//! Writes Prometheus' text format, one metric after the other.
//!
//! Pages with many series use it directly, and encode the labels of a container once for all of them. [`crate::Exposition`]
//! takes series in any order.
use std::fmt::Write;

pub const COUNTER: &str = "counter";
pub const GAUGE: &str = "gauge";
pub const HISTOGRAM: &str = "histogram";

/// Encodes labels. Those without a value are left out, which means the same.
pub fn labels(pairs: &[(&str, &str)]) -> String {
    encode(pairs.iter().copied().filter(|(_, value)| !value.is_empty()))
}

pub(crate) fn encode<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut text = String::new();
    for (name, value) in pairs {
        text.extend([if text.is_empty() { "" } else { "," }, name, "=\""]);
        if value.bytes().any(|byte| matches!(byte, b'\\' | b'"' | b'\n')) {
            text.push_str(&value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"));
        } else {
            text.push_str(value);
        }
        text.push('"');
    }
    text
}

#[derive(Default)]
pub struct Page {
    pub text: String,
    /// The metric to which series are added.
    name: &'static str,
    /// What follows each value.
    timestamp: String,
}

impl Page {
    /// Returns a page whose samples have a time, in milliseconds of Unix time.
    pub fn at(millis: u64) -> Self {
        Page {
            timestamp: format!(" {millis}"),
            ..Page::default()
        }
    }

    /// Begins a metric. `help` is one line without backslashes.
    pub fn metric(&mut self, kind: &str, name: &'static str, help: &str) -> &mut Self {
        self.name = name;
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        self
    }

    /// Adds a series with encoded labels, if it has a value.
    pub fn add(&mut self, labels: &str, value: impl Into<Option<f64>>) {
        if let Some(value) = value.into() {
            self.line("", labels, "", value);
        }
    }

    /// Adds a histogram. `counts` are not cumulative, and have one more than `bounds` for what is above all.
    pub fn histogram(&mut self, labels: &str, bounds: &[f64], counts: &[u64], sum: f64) {
        let mut below = 0_u64;
        let mut bound = String::new();
        for (index, count) in counts.iter().enumerate() {
            below += count;
            bound.clear();
            let _ = match bounds.get(index) {
                Some(upper) => write!(bound, "le=\"{upper}\""),
                None => write!(bound, "le=\"+Inf\""),
            };
            self.line("_bucket", labels, &bound, below as f64);
        }
        self.line("_sum", labels, "", sum);
        self.line("_count", labels, "", below as f64);
    }

    fn line(&mut self, suffix: &str, labels: &str, more: &str, value: f64) {
        self.text.extend([self.name, suffix]);
        match (labels, more) {
            ("", "") => {}
            ("", only) | (only, "") => self.text.extend(["{", only, "}"]),
            _ => self.text.extend(["{", labels, ",", more, "}"]),
        }
        // Most values are counts, and integers are much faster to print.
        let _ = match value as u64 {
            count if count < u64::MAX && (count as f64).to_bits() == value.to_bits() => write!(self.text, " {count}"),
            _ => write!(self.text, " {value}"),
        };
        self.text.extend([self.timestamp.as_str(), "\n"]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_become_text() {
        let mut page = Page::at(7);
        let odd = labels(&[("none", ""), ("a", "x\"\\\n"), ("b", "y")]);
        page.metric(COUNTER, "c", "Help.").add(&odd, 1.5);
        page.add("", 2.0);
        page.add("", None);
        let expected = "# HELP c Help.\n# TYPE c counter\nc{a=\"x\\\"\\\\\\n\",b=\"y\"} 1.5 7\nc 2 7\n";
        assert_eq!(page.text, expected);

        let mut page = Page::default();
        page.metric(HISTOGRAM, "h", "Help.");
        page.histogram("a=\"x\"", &[0.5], &[1, 2], 9.0);
        let buckets = "h_bucket{a=\"x\",le=\"0.5\"} 1\nh_bucket{a=\"x\",le=\"+Inf\"} 3\n";
        let end = format!("{buckets}h_sum{{a=\"x\"}} 9\nh_count{{a=\"x\"}} 3\n");
        assert!(page.text.ends_with(&end), "{}", page.text);
    }
}
