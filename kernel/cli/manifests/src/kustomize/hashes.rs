//! The hash at the end of the name of a generated object: other data give another name, so the pods that use it are
//! replaced.
//!
//! Source: `api/hasher/hasher.go` in kubernetes-sigs/kustomize.
use super::resource::Resource;
use data_encoding::HEXLOWER;
use sampan_api::{
    json::FieldValue,
    views::{ConfigMap, Secret},
};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

/// The length of a line of base64, as kustomize writes it.
const LINE: usize = 70;

/// Appends the hash of its data to the name of a generated object.
pub fn add_to_name(resource: &mut Resource) {
    if resource.needs_hash {
        let name = format!("{}-{}", resource.name(), of(&resource.manifest.value));
        resource.rename(name);
    }
}

fn of(object: &Value) -> String {
    let kind = ConfigMap::new(object).kind();
    let is_secret = kind == "Secret";

    // The name is always empty: kustomize looks it up in a field that does not exist.
    let mut hashed = json!({"kind": kind, "name": "", "data": ""});
    if let Value::Object(data) = &object[ConfigMap::DATA] {
        hashed[ConfigMap::DATA] = if is_secret { in_lines(data) } else { json!(data) };
    }
    if let Value::Object(data) = &object[ConfigMap::BINARY_DATA] {
        hashed[ConfigMap::BINARY_DATA] = in_lines(data);
    }
    if is_secret {
        // The hash has the type as it is written, without the default.
        hashed[Secret::TYPE] = object[Secret::TYPE].text().into();
    }
    short_hash(&hashed)
}

/// Returns the hash that kustomize and kubectl make of a JSON tree: ten characters for the end of a name.
pub fn short_hash(hashed: &Value) -> String {
    // Go escapes these characters in JSON.
    let text = hashed
        .to_string()
        .replace('<', "\\u003c")
        .replace('>', "\\u003e")
        .replace('&', "\\u0026")
        .replace('\u{2028}', "\\u2028")
        .replace('\u{2029}', "\\u2029");
    // Vowels and digits that look like them are replaced, so that no words appear.
    let letter = |digit: char| match digit {
        '0' => 'g',
        '1' => 'h',
        '3' => 'k',
        'a' => 'm',
        'e' => 't',
        other => other,
    };
    let hex = HEXLOWER.encode(&Sha256::digest(text));
    hex.chars().take(10).map(letter).collect()
}

/// Returns base64 values with line breaks, if they are longer than a line.
fn in_lines(data: &Map<String, Value>) -> Value {
    let broken = |value: &Value| {
        let value = value.as_str().unwrap_or_default();
        if value.len() < LINE {
            return value.to_owned();
        }
        let lines = value.as_bytes().chunks(LINE);
        lines.map(|line| String::from_utf8_lossy(line) + "\n").collect()
    };
    let values = data
        .iter()
        .map(|(key, value)| (key.clone(), Value::String(broken(value))));
    Value::Object(values.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names are from the tests of kustomize.
    #[test]
    fn names_are_those_of_kustomize() {
        let map =
            json!({"kind": "ConfigMap", "data": {"crisis": "true", "fruit": "Indian Gooseberry", "year": "2020"}});
        assert_eq!(of(&map), "79t79mt227");
        let binary = "/2hlbGxv".repeat(30);
        assert_eq!(
            of(&json!({"kind": "ConfigMap", "binaryData": {"data.bin": binary}})),
            "96gmmt6gt5"
        );
        let secret = json!({"kind": "Secret", "type": "Opaque", "data": {
            "BIRD": "ZmFsY29u", "MOUNTAIN": "ZXZlcmVzdA==", "OCEAN": "cGFjaWZpYw==", "fruit": "YXBwbGU=",
            "forces.txt": "CmdyYXZpdGF0aW9uYWwKZWxlY3Ryb21hZ25ldGljCnN0cm9uZyBudWNsZWFyCndlYWsgbnVjbGVhcgo=",
            "passphrase": "CkxpZmUgaXMgc2hvcnQuCkJ1dCB0aGUgeWVhcnMgYXJlIGxvbmcuCk5vdCB3aGlsZSB0aGUgZXZpbCBkYXlzIGNvbWUgbm90Lgo=",
            "vegetable": "YnJvY2NvbGk="}});
        assert_eq!(of(&secret), "58g62h555c");
    }
}
