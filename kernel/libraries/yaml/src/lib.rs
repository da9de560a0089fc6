//! The dialect of YAML in manifests. The REST API and the command line both read it, so that both APIs take the same text.
use serde::{
    Serialize, Serializer,
    de::{Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor},
};
use serde_json::Value;
use serde_saphyr::{DoubleQuoted, Error, Options, SerializeError, budget::BudgetBreach};
use std::fmt;

/// Maximum nesting of collections.
const MAX_DEPTH: usize = 100;

const MAX_DOCUMENTS: usize = 10_000;

const MAX_ANCHORS: usize = 50_000;

/// Values that each byte of a text may expand to. Kubernetes' parser lets 99 of 100 values come from aliases, and a value that
/// is written out takes two bytes or more.
const NODES_PER_BYTE: usize = 50;

/// A short text has the budget of one with this length.
const MIN_BYTES: usize = 1024;

/// Returns the parser's options for a text. Its aliases may multiply its values in proportion to its length, and expand it at most
/// to `max_bytes` of scalars and `max_nodes` values.
pub fn options(text: &str, max_bytes: usize, max_nodes: usize) -> Options {
    let length = text.len().max(MIN_BYTES);
    let nodes = max_nodes.min(length.saturating_mul(NODES_PER_BYTE));
    serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_depth: MAX_DEPTH,
            max_nodes: nodes,
            max_total_scalar_bytes: max_bytes,
            max_anchors: MAX_ANCHORS,
            // Each anchor keeps a copy of its value, also within another anchor.
            max_recorded_anchor_events: max_nodes.min(2 * nodes),
            max_recorded_anchor_bytes: 2 * max_bytes,
            max_documents: MAX_DOCUMENTS,
            simple_key_max_lookahead: 65_536,
            // The limit of values counts those from aliases, so it bounds these too.
            max_events: usize::MAX,
            max_aliases: usize::MAX,
            max_merge_keys: usize::MAX,
            enforce_alias_anchor_ratio: false,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: usize::MAX },
        emit_comments: false,
        strict_booleans: false,
        // As in Kubernetes, `defaultMode: 0400` is octal.
        legacy_octal_numbers: true,
    }
}

/// Explains an error if the text exceeds a limit of its [`options`]. The parser's own words for that are debug output.
pub fn exceeded_limit(error: &Error, max_bytes: usize, max_nodes: usize) -> Option<String> {
    let breach = match error.without_snippet() {
        Error::AliasError { error, .. } => return exceeded_limit(error, max_bytes, max_nodes),
        Error::Budget { breach, .. } => breach,
        _ => return None,
    };
    Some(match breach {
        BudgetBreach::Documents { .. } => format!("a file may have at most {MAX_DOCUMENTS} documents: split it"),
        BudgetBreach::Depth { .. } => format!("lists and maps may be nested at most {MAX_DEPTH} deep"),
        BudgetBreach::SequenceUnbalanced => "a list or a map is not closed".to_owned(),
        BudgetBreach::Anchors { .. } => format!("a file may have at most {MAX_ANCHORS} anchors: split it"),
        _ => format!(
            "the text expands beyond the limit of {NODES_PER_BYTE} values for each of its bytes, or of {max_nodes} values or \
             {} MiB in all: repeat less by aliases, or split it",
            max_bytes >> 20
        ),
    })
}

/// Formats a JSON tree in kubectl's style.
///
/// # Errors
/// If the serializer fails, which should not happen for JSON trees.
pub fn to_text(value: &Value) -> Result<String, SerializeError> {
    let options = serde_saphyr::ser_options! {
        indent_step: 2,
        compact_list_indent: true,
        folded_wrap_chars: usize::MAX,
        min_fold_chars: usize::MAX,
    };
    serde_saphyr::to_string_with_options(&Quoting(value), options)
}

/// Quotes the texts that could not be read back otherwise: Go's parser refuses a block that begins with a tab, and `sampan`
/// takes a no-break space for a mistake.
struct Quoting<'a>(&'a Value);

impl Serialize for Quoting<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::String(text)
                if text.trim_start_matches([' ', '\n']).starts_with('\t') || text.contains('\u{a0}') =>
            {
                DoubleQuoted(text).serialize(serializer)
            }
            Value::Array(items) => serializer.collect_seq(items.iter().map(Quoting)),
            Value::Object(fields) => serializer.collect_map(fields.iter().map(|(name, value)| (name, Quoting(value)))),
            other => other.serialize(serializer),
        }
    }
}

/// Converts one document to JSON text. A tree of values would take a hundred times the memory. The limits are those of [`options`].
///
/// # Errors
/// If the text is not one YAML document, or expands beyond the limits.
pub fn to_json(text: &str, max_bytes: usize, max_nodes: usize) -> Result<Vec<u8>, Box<Error>> {
    let Json(json) = serde_saphyr::from_str_with_options(text, options(text, max_bytes, max_nodes))?;
    Ok(json)
}

struct Json(Vec<u8>);

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut json = Json(Vec::new());
        DeserializeSeed::deserialize(&mut json, deserializer)?;
        Ok(json)
    }
}

impl Json {
    fn scalar<E: serde::de::Error>(&mut self, value: impl Serialize) -> Result<(), E> {
        serde_json::to_writer(&mut self.0, &value).map_err(E::custom)
    }

    /// Ends a collection, each of whose items is followed by a comma.
    fn close(&mut self, bracket: u8) {
        self.0.pop_if(|last| *last == b',');
        self.0.push(bracket);
    }
}

impl<'de> DeserializeSeed<'de> for &mut Json {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($visit:ident($value:ty)),*) => {
        $(fn $visit<E: serde::de::Error>(self, value: $value) -> Result<(), E> { self.scalar(value) })*
    };
}

impl<'de> Visitor<'de> for &mut Json {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value that JSON has")
    }

    scalars!(
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_f64(f64),
        visit_str(&str)
    );

    /// As in Kubernetes, an integer beyond 64 bits is a float.
    fn visit_i128<E: serde::de::Error>(self, value: i128) -> Result<(), E> {
        self.visit_f64(value as f64)
    }

    fn visit_u128<E: serde::de::Error>(self, value: u128) -> Result<(), E> {
        self.visit_f64(value as f64)
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
        self.scalar(())
    }

    fn visit_none<E: serde::de::Error>(self) -> Result<(), E> {
        self.scalar(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        self.0.push(b'[');
        while items.next_element_seed(&mut *self)?.is_some() {
            self.0.push(b',');
        }
        self.close(b']');
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        self.0.push(b'{');
        while let Some(name) = fields.next_key::<String>()? {
            self.scalar::<A::Error>(name)?;
            self.0.push(b':');
            fields.next_value_seed(&mut *self)?;
            self.0.push(b',');
        }
        self.close(b'}');
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_that_begins_with_a_tab_is_quoted() {
        let text = to_text(&serde_json::json!({"a": "\tb\n", "c": "d\n\te\n"})).unwrap();
        assert_eq!(text, "a: \"\\tb\\n\"\nc: |\n  d\n  \te\n");
    }

    fn parse<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, Box<Error>> {
        serde_saphyr::from_str_with_options(text, options(text, 3 << 20, 1_000_000)).map_err(Box::new)
    }

    /// Returns a text whose last list has 9 to the power of `levels` copies of a value.
    fn nested_aliases(value: &str, levels: usize) -> String {
        let level = |at: usize| format!("a{}: &a{0} [{}]\n", at + 1, vec![format!("*a{at}"); 9].join(","));
        format!("a0: &a0 {value}\n{}", String::from_iter((0..levels).map(level)))
    }

    fn limit_of(text: &str) -> Option<String> {
        exceeded_limit(&parse::<Json>(text).err().unwrap(), 3 << 20, 1_000_000)
    }

    #[test]
    fn aliases_expand_in_proportion_to_the_text() {
        // The text is within the absolute limits, so only the budget for its length refuses it.
        let text = nested_aliases("x", 5);
        assert!(limit_of(&text).unwrap().contains("50 values for each of its bytes"));
        assert!(parse::<Json>(&format!("other: {}\n{text}", "x".repeat(2000))).is_ok());

        assert!(parse::<Json>(&format!("[{}]", "{a},".repeat(20_000))).is_ok());
        assert_eq!(limit_of("a: ["), None);
    }

    #[test]
    fn exponential_expansion_is_refused() {
        for text in [nested_aliases("{}", 30), nested_aliases(&"x".repeat(1000), 4)] {
            assert!(limit_of(&text).unwrap().contains("1000000 values or 3 MiB"));
        }
    }

    #[test]
    fn an_anchor_may_have_as_many_aliases_as_in_kubernetes() {
        let fields = String::from_iter((0..150).map(|at| format!("k{at}: v, ")));
        for (value, item, count) in [
            ("hello".to_owned(), "*a", 60_000),
            ("x".repeat(2000), "*a", 1000),
            ("{k: v}".to_owned(), "{<<: *a}", 11_000),
            (format!("{{{fields}}}"), "{<<: *a, k0: w}", 200),
        ] {
            let text = format!("- &a {value}\n{}", format!("- {item}\n").repeat(count));
            assert_eq!(parse::<Vec<Value>>(&text).unwrap().len(), count + 1);
        }
    }

    #[test]
    fn the_json_text_has_the_value_of_the_document() {
        for text in [
            "",
            "a: &a {b: [1, -2, 1.5, 0400, on, ~, '', [], {}], c: \"x,\\n\\\"\"}\nd: {<<: *a, c: ','}\n80: x\nyes:\n",
            "80: a\n1.5: b\nn: 18446744073709551615\nt: 2026-01-01\nl: |\n  a\n",
            "[a, {b: }]",
        ] {
            let json = parse::<Json>(text).unwrap().0;
            assert_eq!(
                serde_json::from_slice::<Value>(&json).unwrap(),
                parse::<Value>(text).unwrap()
            );
        }
        assert_eq!(
            parse::<Json>("[99999999999999999999, -99999999999999999999]")
                .unwrap()
                .0,
            b"[1e+20,-1e+20]"
        );
    }
}
