//! The state that no tenant may read or reset: accounts, their use of the limits, the orders in progress, and their outcomes.
//!
//! Each is a Secret in `kube-system`, since plugins, the history and the audit log already keep the content of Secrets hidden.
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{ApiError, Key, Object, Operation, Selection, Write, plan::Deletion, views::Secret};
use sampan_state::Snapshot;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;
use sha2::{Digest, Sha256};

const NAMESPACE: &str = "kube-system";
const TYPE: &str = "sampan.dev/acme";
const DATA_KEY: &str = "state";

/// Returns the first bytes of the SHA-256 of a text, in hexadecimal.
pub fn digest(text: &str, bytes: usize) -> String {
    let whole = Sha256::digest(text);
    whole.iter().take(bytes).map(|byte| format!("{byte:02x}")).collect()
}

/// Returns a value in the data of a Secret.
pub fn data_of(secret: &Object, key: &str) -> Option<String> {
    let bytes = STANDARD.decode(secret.field_value(Secret::DATA.name)[key].as_str()?);
    String::from_utf8(bytes.ok()?).ok()
}

/// Returns the write that gives a key this object, unless another write comes first.
pub fn put(key: Key, object: Object, state: &Snapshot) -> Write {
    match state.get(&key) {
        Some(stored) => Write::new(key, Operation::Replace(object)).expecting(stored.metadata.resource_version),
        None => Write::new(key, Operation::Create(object)),
    }
}

pub fn deletion(key: Key) -> Write {
    Write::new(key, Operation::Delete(Deletion::default()))
}

pub fn deletion_if_present(key: Key, state: &Snapshot) -> Option<Write> {
    state.get(&key).map(|_| deletion(key))
}

/// A value with a Secret for each subject.
pub trait Stored: Serialize + DeserializeOwned {
    /// The beginning of the names of its Secrets.
    const PREFIX: &str;

    fn key(subject: &str) -> Key {
        Key::new(
            "secrets",
            NAMESPACE,
            &format!("{}{}", Self::PREFIX, digest(subject, 16)),
        )
    }

    fn read(subject: &str, state: &Snapshot) -> Option<Self> {
        parse(&*state.get(&Self::key(subject))?)
    }

    fn all(state: &Snapshot) -> Vec<Self> {
        let secrets = Selection::within("secrets", NAMESPACE);
        let own = state
            .list(&secrets)
            .filter(|(key, _)| key.name.starts_with(Self::PREFIX));
        own.filter_map(|(_, secret)| parse(&secret)).collect()
    }

    fn write(&self, subject: &str, state: &Snapshot) -> Result<Write, ApiError> {
        let key = Self::key(subject);
        let data = json!({DATA_KEY: STANDARD.encode(json!(self).to_string())});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "type": TYPE, "data": data,
            "metadata": {"namespace": NAMESPACE, "name": key.name}});
        Ok(put(key, Object::from_value(&secret)?, state))
    }
}

fn parse<T: DeserializeOwned>(secret: &Object) -> Option<T> {
    let text = data_of(secret, DATA_KEY).filter(|_| secret.field_value(Secret::TYPE.name) == TYPE)?;
    serde_json::from_str(&text).ok()
}
