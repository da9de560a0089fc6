//! The fields of an object that servers do not interpret. They are few and have common names, so a sorted list needs a
//! quarter of a map's memory.
use serde_json::value::RawValue;
use std::{borrow::Cow, sync::Arc};

/// Common names, which objects share. Other names are stored with the object.
const KNOWN: [&str; 26] = [
    "addressType",
    "automountServiceAccountToken",
    "binaryData",
    "count",
    "data",
    "endpoints",
    "firstTimestamp",
    "immutable",
    "involvedObject",
    "lastTimestamp",
    "message",
    "parameters",
    "ports",
    "provisioner",
    "reason",
    "reportingComponent",
    "roleRef",
    "rules",
    "source",
    "spec",
    "status",
    "stringData",
    "subjects",
    "subsets",
    "type",
    "value",
];

/// JSON texts, sorted by name. The revisions of an object share the texts that have not changed.
#[derive(Clone, Debug, Default)]
pub struct Fields(Vec<(Cow<'static, str>, Arc<RawValue>)>);

impl Fields {
    fn place(&self, name: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|(known, _)| (**known).cmp(name))
    }

    pub fn get(&self, name: &str) -> Option<&RawValue> {
        self.place(name).ok().map(|at| &*self.0[at].1)
    }

    pub fn contains(&self, name: &str) -> bool {
        self.place(name).is_ok()
    }

    /// Sets a field.
    pub fn set(&mut self, name: &str, value: impl Into<Arc<RawValue>>) {
        let value = value.into();
        match self.place(name) {
            Ok(at) => self.0[at].1 = value,
            Err(at) => {
                // Most objects have one or two fields and are kept for long.
                self.0.reserve_exact(1);
                self.0.insert(at, (shared(name), value));
            }
        }
    }

    /// Creates fields from a list in any order. Of duplicate names the last one counts. Untrusted input may have many,
    /// so this must not be quadratic.
    pub fn gathered(mut all: Vec<(impl AsRef<str>, impl Into<Arc<RawValue>>)>) -> Self {
        all.sort_by(|(a, _), (b, _)| a.as_ref().cmp(b.as_ref()));
        let mut fields: Vec<(Cow<'static, str>, Arc<RawValue>)> = Vec::with_capacity(all.len());
        for (name, value) in all {
            let name: &str = name.as_ref();
            match fields.last_mut().filter(|(last, _)| **last == *name) {
                Some(last) => last.1 = value.into(),
                None => fields.push((shared(name), value.into())),
            }
        }
        Fields(fields)
    }

    /// Removes a field and returns its value.
    pub fn remove(&mut self, name: &str) -> Option<Arc<RawValue>> {
        self.place(name).ok().map(|at| self.0.remove(at).1)
    }

    /// Removes the fields that are not selected.
    pub fn retain(&mut self, which: impl Fn(&str) -> bool) {
        self.0.retain(|(name, _)| which(name));
    }

    /// Gives each field its canonical text.
    ///
    /// # Errors
    /// The name of a field whose text has no value, and why.
    pub(crate) fn make_canonical(&mut self) -> serde_json::Result<()> {
        let named = |name: &str, error| serde::de::Error::custom(format!("{name}: {error}"));
        let mut fields = self.0.iter_mut();
        fields.try_for_each(|(name, raw)| crate::json::make_canonical(raw).map_err(|error| named(name, error)))
    }

    /// Copies a field from another object, or removes it if the other object does not have it.
    pub fn take_from(&mut self, other: &Fields, name: &str) {
        match other.place(name) {
            Ok(at) => self.set(name, other.0[at].1.clone()),
            Err(_) => drop(self.remove(name)),
        }
    }

    /// Uses the allocations of other fields for the texts that are equal and have at most `max_bytes`.
    pub(crate) fn share_with(&mut self, other: &Fields, max_bytes: usize) {
        for (name, raw) in self.0.iter_mut().filter(|(_, raw)| raw.get().len() <= max_bytes) {
            let text = other.place(name).ok().map(|at| &other.0[at].1);
            if let Some(text) = text.filter(|text| !Arc::ptr_eq(text, raw) && text.get() == raw.get()) {
                raw.clone_from(text);
            }
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &RawValue)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    pub fn into_texts(self) -> impl Iterator<Item = (String, Arc<RawValue>)> {
        self.0.into_iter().map(|(name, value)| (name.into_owned(), value))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if the selected fields are equal as JSON, whatever their text.
    pub fn same(&self, other: &Fields, which: impl Fn(&str) -> bool) -> bool {
        let mut ours = self.iter().filter(|(name, _)| which(name));
        let mut others = other.iter().filter(|(name, _)| which(name));
        // These are parsed last, since the text of a later field may show a difference.
        let mut undecided = Vec::new();
        loop {
            match (ours.next(), others.next()) {
                (None, None) => return undecided.into_iter().all(|(a, b)| have_equal_values(a, b)),
                (Some((name, a)), Some((other, b))) if name == other => match crate::json::equal_by_text(a, b) {
                    Some(true) => {}
                    Some(false) => return false,
                    None => undecided.push((a, b)),
                },
                _ => return false,
            }
        }
    }
}

fn have_equal_values(a: &RawValue, b: &RawValue) -> bool {
    let parsed = |raw: &RawValue| serde_json::from_str::<serde_json::Value>(raw.get());
    matches!((parsed(a), parsed(b)), (Ok(a), Ok(b)) if a == b)
}

fn shared(name: &str) -> Cow<'static, str> {
    match KNOWN.binary_search(&name) {
        Ok(known) => Cow::Borrowed(KNOWN[known]),
        Err(_) => Cow::Owned(name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw(text: &str) -> Box<RawValue> {
        RawValue::from_string(text.to_owned()).unwrap()
    }

    #[test]
    fn fields_are_sorted_by_name() {
        assert!(KNOWN.is_sorted());
        let mut fields = Fields::default();
        for name in ["status", "other", "spec", "aaa"] {
            fields.set(name, raw("1"));
        }
        fields.set("spec", raw("2"));
        let all: Vec<_> = fields.iter().map(|(name, value)| (name, value.get())).collect();
        assert_eq!(all, [("aaa", "1"), ("other", "1"), ("spec", "2"), ("status", "1")]);
        let list = |texts: [(&str, &str); 3]| texts.map(|(name, text)| (name.to_owned(), raw(text))).to_vec();
        let gathered = Fields::gathered(list([("b", "1"), ("a", "2"), ("b", "3")]));
        let all: Vec<_> = gathered.iter().map(|(name, value)| (name, value.get())).collect();
        assert_eq!(all, [("a", "2"), ("b", "3")]);
        assert_eq!(fields.remove("other").unwrap().get(), "1");
        assert!(fields.remove("other").is_none() && fields.get("other").is_none() && fields.len() == 3);
    }

    #[test]
    fn fields_are_compared_as_json() {
        let of = |text: &str| {
            let mut fields = Fields::default();
            fields.set("spec", raw(text));
            fields
        };
        assert!(of(r#"{"a":1,"b":2}"#).same(&of(r#"{ "b": 2, "a": 1 }"#), |_| true));
        assert!(!of("1").same(&of("2"), |_| true) && of("1").same(&of("2"), |name| name != "spec"));
        assert!(!of("1").same(&Fields::default(), |_| true));
        for (one, other) in [
            (r#""a""#, r#""\u0061""#),
            ("1.0", "1e0"),
            (r#"{"a":2}"#, r#"{"a":1,"a":2}"#),
        ] {
            assert!(
                of(one).same(&of(other), |_| true) && of(other).same(&of(one), |_| true),
                "{other}"
            );
            assert!(!of("[ ]").same(&of(other), |_| true), "{other}");
        }
    }

    #[test]
    fn copies_share_their_texts() {
        let (mut first, mut second) = (Fields::default(), Fields::default());
        first.set("spec", raw("1"));
        second.take_from(&first.clone(), "spec");
        assert!(std::ptr::eq(first.get("spec").unwrap(), second.get("spec").unwrap()));
    }
}
