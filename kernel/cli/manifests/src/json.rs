//! JSON in kubectl's style.
use serde_json::Value;

/// Formats JSON with kubectl's indentation.
pub fn pretty(value: &Value) -> String {
    let mut out = Vec::new();
    let mut writer =
        serde_json::Serializer::with_formatter(&mut out, serde_json::ser::PrettyFormatter::with_indent(b"    "));
    // Serializing a JSON tree into memory cannot fail.
    let _ = serde::Serialize::serialize(value, &mut writer);
    out.push(b'\n');
    String::from_utf8_lossy(&out).into_owned()
}
