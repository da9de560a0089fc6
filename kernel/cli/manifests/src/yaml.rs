//! YAML in kubectl's style: sorted keys, lists without indentation, no folding of long strings.
use serde_json::Value;

/// A value that the serializer refuses.
#[derive(Debug, thiserror::Error)]
#[error("cannot be written as YAML")]
pub struct Unwritable(#[source] Box<dyn std::error::Error + Send + Sync>);

/// Formats a JSON tree as YAML.
///
/// # Errors
/// If the serializer fails, which should not happen for JSON trees.
pub fn to_text(value: &Value) -> Result<String, Unwritable> {
    let mut text = sampan_yaml::to_text(value).map_err(|error| Unwritable(error.into()))?;
    if !text.ends_with('\n') {
        text.push('\n');
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn reads_as_kubectl_writes() {
        let value = json!({"a": [{"name": "x", "on": "yes"}, {"name": "y"}], "empty": {}, "none": [], "n": 1, "s": "1",
            "text": "one\ntwo\n", "long": "word ".repeat(40) + "end", "null": null, "b": true, "zero": "", "colon": "a: b"});
        let text = to_text(&value).unwrap();
        assert!(
            text.contains("a:\n- name: x\n  \"on\": \"yes\"\n- name: \"y\"\n"),
            "{text}"
        );
        assert!(text.contains("text: |\n  one\n  two\n"), "{text}");
        assert!(text.contains("empty: {}\n") && text.contains("none: []\n"), "{text}");
        assert!(!text.contains('>'), "{text}");
        let again = &crate::manifest::parse(&text).unwrap()[0].value;
        assert_eq!(*again, value);
    }
}
