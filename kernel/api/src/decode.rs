//! Deserialises JSON text, and names the field of an error.
//!
//! Kubernetes' types are large, and the compiler generates their code anew for each kind of reader and in each crate. All of them are
//! therefore read from a `str` by one function, and the path of an error is computed afterwards from its position.
use crate::Cause;
use k8s_openapi::api::core::v1::{Pod, PodSpec, ServiceSpec};
use serde::de::DeserializeOwned;

type Parser<T> = fn(&str) -> serde_json::Result<T>;
pub(crate) type OfField<T> = Parser<Option<T>>;

/// Compiles the parsers of the types that several crates read here, once.
#[used]
static SHARED: (Parser<Pod>, Parser<PodSpec>) = (parse, parse);

/// As [`SHARED`], for the fields of objects, which may be null.
#[used]
static SHARED_FIELDS: (OfField<PodSpec>, OfField<ServiceSpec>) = (parse, parse);

/// With `inline(never)`, an optimised crate links to the instance that one of its dependencies has, and compiles no other.
#[inline(never)]
pub(crate) fn parse<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    serde_json::from_str(json)
}

/// Deserialises the JSON of the field `root`, or of a whole object if `root` is empty.
///
/// # Errors
/// The cause, with a path such as `spec.containers[0].name`.
pub fn from_str<T: DeserializeOwned>(root: &str, json: &str) -> Result<T, Cause> {
    parse(json).or_else(|error| {
        let again = crate::json::without_repeated_keys(json.as_bytes(), &error);
        let value = again.and_then(|json| parse(&json).ok());
        value.ok_or_else(|| cause(root, json, &error))
    })
}

/// Deserialises a JSON value by way of its text.
///
/// # Errors
/// If the value does not have the type's form.
pub fn from_value<T: DeserializeOwned>(value: &serde_json::Value) -> serde_json::Result<T> {
    parse(&value.to_string())
}

fn cause(root: &str, json: &str, error: &serde_json::Error) -> Cause {
    let earlier_lines = json.split_inclusive('\n').take(error.line().saturating_sub(1));
    let offset = earlier_lines.map(str::len).sum::<usize>() + error.column();
    let mut field = root.to_owned();
    for step in steps(json.as_bytes().get(..offset).unwrap_or_default()) {
        match step {
            Step::Index(index) => field += &format!("[{index}]"),
            Step::Key(Some(key)) => {
                if !field.is_empty() {
                    field.push('.');
                }
                field += &serde_json::from_slice::<String>(key).unwrap_or_default();
            }
            Step::Key(None) => {}
        }
    }
    Cause::new(field, error.to_string())
}

/// The position within an open list or object.
enum Step<'a> {
    Index(usize),
    /// The current key with its quotes, once it has been read.
    Key(Option<&'a [u8]>),
}

/// Returns the lists and objects that are open at the end of `read`, the outermost first.
fn steps(read: &[u8]) -> Vec<Step<'_>> {
    let mut open = Vec::new();
    let mut bytes = read.iter().enumerate();
    while let Some((start, byte)) = bytes.next() {
        match (byte, open.last_mut()) {
            (b'{', _) => open.push(Step::Key(None)),
            (b'[', _) => open.push(Step::Index(0)),
            (b'}' | b']', _) => drop(open.pop()),
            (b',', Some(Step::Index(index))) => *index += 1,
            (b',', Some(Step::Key(key))) => *key = None,
            (b'"', last) => {
                let mut escaped = false;
                let quote = bytes.find(|(_, byte)| {
                    let closes = !escaped && **byte == b'"';
                    escaped = !escaped && **byte == b'\\';
                    closes
                });
                if let (Some(Step::Key(key @ None)), Some((end, _))) = (last, quote) {
                    *key = read.get(start..=end);
                }
            }
            _ => {}
        }
    }

    // Before the start of an item, the error may concern the previous item or the list, so the path ends at the list.
    if matches!(read.trim_ascii_end().last(), Some(b',' | b'[')) {
        open.pop();
    }
    open
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::PodSpec;
    use serde_json::{Value, json};

    fn spec() -> Value {
        json!({
            "nodeSelector": {"a \"b\", [c]\\": "{", "é": "x"},
            "hostNetwork": true,
            "containers": [
                {"name": "a", "args": ["}", "],"], "ports": [{"containerPort": 80}, {"containerPort": 81}]},
                {"name": "b", "resources": {"limits": {"cpu": "1"}}, "livenessProbe": {"tcpSocket": {"port": "web"}}},
            ],
        })
    }

    /// Returns the JSON pointers of all values below `value`.
    fn pointers(value: &Value) -> Vec<String> {
        let children: Vec<(String, &Value)> = match value {
            Value::Object(fields) => fields.iter().map(|(name, value)| (name.clone(), value)).collect(),
            Value::Array(items) => (0..).map(|index: u32| index.to_string()).zip(items).collect(),
            _ => Vec::new(),
        };
        let with_descendants = |(name, child): (String, &Value)| {
            let rests = std::iter::once(String::new()).chain(pointers(child));
            rests.map(move |rest| format!("/{name}{rest}"))
        };
        children.into_iter().flat_map(with_descendants).collect()
    }

    #[test]
    fn each_wrong_value_has_the_path_that_serde_path_to_error_finds() {
        let wrong = [
            json!(1.5),
            json!(-70),
            json!("a\"\n"),
            json!(false),
            json!([[]]),
            json!({"a": {}}),
        ];
        let mut errors = 0;
        for pointer in pointers(&spec()) {
            for value in &wrong {
                let mut spec = spec();
                *spec.pointer_mut(&pointer).unwrap() = value.clone();
                for text in [format!("{spec}"), format!("{spec:#}")] {
                    let reader = &mut serde_json::Deserializer::from_str(&text);
                    let Err(expected) = serde_path_to_error::deserialize::<_, PodSpec>(reader) else {
                        continue;
                    };
                    errors += 1;
                    let expected = format!("spec.{}", expected.path());
                    let found = from_str::<PodSpec>("spec", &text).unwrap_err().field;
                    // The parser stops before a wrong list or object. For an item, that gives the path of its list.
                    let list = expected.strip_suffix("[0]").or(expected.strip_suffix("[1]"));
                    let is_list = (value.is_array() || value.is_object()) && list == Some(&found);
                    assert!(found == expected || is_list, "{found} for {expected} in {text}");
                }
            }
        }
        assert!(errors > 200, "{errors}");
    }

    #[test]
    fn a_text_that_ends_early_or_nests_too_deeply_is_refused() {
        let text = format!("{:#}", spec());
        for (end, _) in text.char_indices() {
            let cause = from_str::<PodSpec>("spec", &text[..end]).unwrap_err();
            assert!(cause.field.starts_with("spec"), "{cause:?}");
            assert!(cause.message.starts_with("EOF while parsing"), "{cause:?}");
        }
        let cause = from_str::<Value>("spec", &"[".repeat(1 << 20)).unwrap_err();
        assert!(cause.message.starts_with("recursion limit exceeded"), "{cause:?}");
        assert!(cause.field.len() < 1000, "the path ends where the parser has stopped");
    }

    #[test]
    fn the_path_starts_with_the_root() {
        let field = |root, json| from_str::<Vec<PodSpec>>(root, json).unwrap_err().field;
        assert_eq!(field("specs", "5"), "specs");
        assert_eq!(field("specs", r#"[{},{"nodeName":5}]"#), "specs[1].nodeName");
        assert_eq!(
            from_str::<PodSpec>("", r#"{"nodeName":5}"#).unwrap_err().field,
            "nodeName"
        );
    }
}
