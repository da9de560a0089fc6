//! Passwords: a controller generates one once, and finds it in its Secret from then on.
use super::{Key, Snapshot};
use base64::prelude::{BASE64_STANDARD, Engine};
use object_views::Secret;

const ALPHABET: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

// A method of the trait would make every controller import the kernel's function, which older servers lack.
impl dyn Snapshot + '_ {
    /// Returns the text under a key of a Secret. If the Secret or the key is missing, returns 32 random letters and digits, which
    /// the same plan must store there: the next reconciliation would get others. The controller needs the grant to read Secrets.
    ///
    /// Native tests and `sampan plugin test` get the same password in each run.
    ///
    /// ```
    /// use sampan_sdk::{controller::{FakeSnapshot, Plan, Snapshot}, serde_json::json};
    ///
    /// let stored = json!({"kind": "Secret", "metadata": {"namespace": "shop", "name": "db"}, "data": {"admin": "c2VzYW1l"}});
    /// let snapshot: &dyn Snapshot = &FakeSnapshot::from_json(&json!([stored]));
    /// assert_eq!(snapshot.password("shop", "db", "admin")?, "sesame");
    /// assert_eq!(snapshot.password("shop", "db", "reader")?.len(), 32);
    /// assert_ne!(snapshot.password("shop", "db", "reader")?, snapshot.password("shop", "db", "writer")?);
    /// # Ok::<(), String>(())
    /// ```
    ///
    /// # Errors
    /// If the stored value is no text, or the controller may not read Secrets.
    pub fn password(&self, namespace: &str, secret: &str, key: &str) -> Result<String, String> {
        let stored = self.get(&Key::new("secrets", namespace, secret));
        if let Some(encoded) = stored
            .as_ref()
            .and_then(|secret| Secret::new(&secret.json).data().json()[key].as_str())
        {
            let text = BASE64_STANDARD
                .decode(encoded)
                .ok()
                .and_then(|bytes| String::from_utf8(bytes).ok());
            return text.ok_or_else(|| format!("the key {key} of the Secret {namespace}/{secret} holds no text"));
        }

        let bytes = secret_bytes(&format!("{namespace}/{secret}/{key}"));
        let (halves @ [_, _], _) = bytes.as_chunks::<16>() else {
            return Err("a password needs the grant read:secrets".to_owned());
        };

        // 16 characters take 95 of 128 bits, so the remainders have no measurable bias.
        let characters = |half: &[u8; 16]| {
            let number = u128::from_le_bytes(*half);
            (0..16).map(move |place| char::from(ALPHABET[(number / 62_u128.pow(place) % 62) as usize]))
        };
        Ok(halves.iter().flat_map(characters).collect())
    }
}

#[cfg(target_arch = "wasm32")]
use super::bindings_03::sampan::controller0_3_0::planning::secret_bytes;

#[cfg(not(target_arch = "wasm32"))]
fn secret_bytes(label: &str) -> Vec<u8> {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
    let hash = |part: u8| BuildHasherDefault::<DefaultHasher>::default().hash_one((label, part));
    (0..4).flat_map(|part| hash(part).to_le_bytes()).collect()
}
