//! Collects the causes of an invalid object, in the words of Kubernetes' field errors: programs match on them.
use sampan_api::Cause;
use serde_json::Value;
use std::fmt;

/// Limit of the causes in bytes: a small object can have millions of wrong values, and an error must fit into the trailers of
/// a response.
const MAX_BYTES: usize = 6000;

/// Limit of a message in characters.
const MAX_MESSAGE: usize = 1500;

/// Limit of the work of a validation. A step takes about as long as a lookup in a map.
const MAX_STEPS: usize = 20_000_000;

/// The fixed cost of a cause in steps; its length adds to that.
const CAUSE_STEPS: usize = 20;

/// Limit of a value in a message, in characters.
const MAX_SHOWN: usize = 200;

#[derive(Default)]
pub struct Report {
    pub causes: Vec<Cause>,
    /// The work so far. A small schema and a small object can together take hours.
    steps: usize,
}

impl Report {
    pub fn is_full(&self) -> bool {
        let bytes = self.causes.iter().map(|cause| cause.field.len() + cause.message.len());
        self.steps > MAX_STEPS || bytes.sum::<usize>() >= MAX_BYTES
    }

    /// Counts work that is about to be done. Returns false if it exceeds the limit, which is a cause of its own.
    pub fn spend(&mut self, steps: usize) -> bool {
        let was_within = self.steps <= MAX_STEPS;
        self.steps = self.steps.saturating_add(steps);
        if was_within && self.steps > MAX_STEPS {
            self.causes.push(Cause {
                field: "<nil>".to_owned(),
                message: format!(
                    "Forbidden: the validation takes more than {MAX_STEPS} steps; use smaller values, or simpler patterns and \
                     alternatives in the schema"
                ),
            });
        }
        self.steps <= MAX_STEPS
    }

    /// Returns the causes of a check without adding them. Its work counts here.
    pub fn aside(&mut self, check: impl FnOnce(&mut Report)) -> Vec<Cause> {
        let mut own = Report {
            causes: Vec::new(),
            steps: self.steps,
        };
        check(&mut own);
        self.spend(own.steps - self.steps);
        own.causes
    }

    pub fn add(&mut self, field: impl fmt::Display, message: impl fmt::Display) {
        if self.is_full() {
            return;
        }
        let field = field.to_string();
        let message = message.to_string();
        if self.spend(CAUSE_STEPS + (field.len() + message.len()) / 8) {
            let field = Some(cut(field, MAX_MESSAGE)).filter(|field| !field.is_empty());
            let field = field.as_deref().unwrap_or("<nil>");
            self.causes.push(Cause::new(field, cut(message, MAX_MESSAGE)));
        }
    }

    /// As [`shown`], and counts the work.
    fn show(&mut self, value: &Value) -> String {
        let text = value.to_string();
        self.spend(text.len() / 4);
        cut(text, MAX_SHOWN)
    }

    pub fn invalid(&mut self, field: impl fmt::Display, value: &Value, detail: impl fmt::Display) {
        let value = self.show(value);
        self.add(field, format_args!("Invalid value: {value}: {detail}"));
    }

    pub fn required(&mut self, field: impl fmt::Display, detail: &str) {
        let colon = if detail.is_empty() { "" } else { ": " };
        self.add(field, format_args!("Required value{colon}{detail}"));
    }

    pub fn forbidden(&mut self, field: impl fmt::Display, detail: impl fmt::Display) {
        self.add(field, format_args!("Forbidden: {detail}"));
    }

    pub fn duplicate(&mut self, field: impl fmt::Display, value: &Value) {
        self.add(field, format_args!("Duplicate value: {}", shown(value)));
    }

    pub fn unsupported(&mut self, field: impl fmt::Display, value: &Value, supported: &[impl AsRef<str>]) {
        let supported: Vec<String> = supported.iter().map(|one| format!("{:?}", one.as_ref())).collect();
        let value = self.show(value);
        let supported = supported.join(", ");
        self.add(
            field,
            format_args!("Unsupported value: {value}: supported values: {supported}"),
        );
    }

    /// Checks that a value is null or one of these texts.
    pub fn one_of(&mut self, field: impl fmt::Display, value: &Value, supported: &[&str]) {
        if !value.is_null() && !supported.iter().any(|one| value == one) {
            self.unsupported(field, value, supported);
        }
    }
}

/// Returns the start of a value as JSON.
pub fn shown(value: &Value) -> String {
    cut(value.to_string(), MAX_SHOWN)
}

fn cut(mut text: String, chars: usize) -> String {
    if let Some((end, _)) = text.char_indices().nth(chars) {
        text.truncate(end);
        text.push('…');
    }
    text
}
