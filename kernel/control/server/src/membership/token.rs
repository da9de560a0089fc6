//! Tokens, with which new machines join. A token names the authority to trust, and contains a secret of which the cluster
//! stores only the digest.
//!
//! Format: `sampan1.ID.SECRET.FINGERPRINT`, the last being the SHA-256 of the authority's certificate.
use sampan_api::{
    ApiError, Key, Object, Operation, Reason, Write, kinds,
    time::Timestamp,
    views::{TokenSpec, TokenStatus},
};
use serde_json::json;
use std::{fmt, str::FromStr};

const PREFIX: &str = "sampan1";
const ID: usize = 8;
const SECRET: usize = 32;
const FINGERPRINT: usize = 64;

/// The machines that a token names in its status. Each join writes them all.
const MAX_USERS: usize = 100;

/// The role of a joining machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Server,
    Node,
}

impl Role {
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Server => "server",
            Role::Node => "node",
        }
    }
}

impl FromStr for Role {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        match text {
            "server" => Ok(Role::Server),
            "node" => Ok(Role::Node),
            other => Err(ApiError::bad_request(format!(
                "no role \"{other}\": a machine joins as server or as node"
            ))),
        }
    }
}

/// A token with its secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    pub id: String,
    secret: String,
    /// SHA-256 of the authority's certificate.
    pub fingerprint: String,
}

/// Leaves out the secret, since debug output may be logged.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.id)
    }
}

impl FromStr for Token {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let parts: Vec<&str> = text.trim().split('.').collect();
        let hex = |text: &str, length: usize| text.len() == length && text.bytes().all(|b| b.is_ascii_hexdigit());
        match parts[..] {
            [PREFIX, id, secret, print] if hex(id, ID) && hex(secret, SECRET) && hex(print, FINGERPRINT) => Ok(Token {
                id: id.to_owned(),
                secret: secret.to_owned(),
                fingerprint: print.to_owned(),
            }),
            _ => Err(ApiError::bad_request(format!(
                "this is not a token: one looks like {PREFIX}.ID.SECRET.FINGERPRINT, and `sampan token create` makes them"
            ))),
        }
    }
}

impl Token {
    pub fn new(fingerprint: String) -> Self {
        Token {
            id: format!("{:08x}", rand::random::<u32>()),
            secret: format!("{:032x}", rand::random::<u128>()),
            fingerprint,
        }
    }

    /// Returns the token as text, including its secret.
    pub fn reveal(&self) -> String {
        format!("{PREFIX}.{}.{}.{}", self.id, self.secret, self.fingerprint)
    }

    fn digest(&self) -> String {
        sampan_state::digest_of(self.secret.as_bytes())
    }

    pub fn key(&self) -> Key {
        Key::new(kinds::JOIN_TOKENS, "", &self.id)
    }

    /// Returns the Token object, which allows joins until `expires_ms`.
    ///
    /// # Errors
    /// None that a user could cause.
    pub fn object(&self, role: Role, expires_ms: u64, single_use: bool, description: &str) -> Result<Object, ApiError> {
        let kind =
            kinds::of_resource(kinds::JOIN_TOKENS).ok_or_else(|| ApiError::internal("unknown resource tokens"))?;
        let spec = json!({
            "role": role.as_str(), "secretDigest": self.digest(), "singleUse": single_use, "description": description,
            "expirationTimestamp": Timestamp::from_millis(expires_ms),
        });
        Ok(Object::new(kind, "", &self.id).with_field("spec", &spec))
    }

    /// Checks that this token allows a join in a role, and returns the write that records the machine's name in the object.
    ///
    /// # Errors
    /// `Unauthorized` or `Forbidden`, with what to do.
    pub fn admit(&self, object: Option<&Object>, role: Role, name: &str, now_ms: u64) -> Result<Write, ApiError> {
        let again = "`sampan token create` makes another";
        let refused = |why: String| ApiError::new(Reason::Unauthorized, format!("{why}: {again}"));
        // The same error for both, so that it does not reveal which tokens exist.
        let unknown = || refused("the token is not known, or was revoked".to_owned());
        let object = object.ok_or_else(unknown)?;
        let spec = object.field_value("spec");
        let spec = TokenSpec::new(&spec);
        if !equal(spec.secret_digest().as_bytes(), self.digest().as_bytes()) {
            return Err(unknown());
        }

        let expires: Timestamp = serde_json::from_value(spec.json()[TokenSpec::EXPIRATION_TIMESTAMP].clone())
            .map_err(|error| ApiError::internal(format!("token {}: {error}", self.id)))?;
        if expires.as_millis() <= now_ms {
            let now = Timestamp::from_millis(now_ms);
            return Err(refused(format!(
                "token {} has expired at {expires}, and this server's clock says {now}",
                self.id
            )));
        }

        let wanted = spec.role();
        if wanted != role.as_str() {
            let message = format!("token {} is for joining as {wanted}, not as {}", self.id, role.as_str());
            return Err(ApiError::new(Reason::Forbidden, format!("{message}: {again}")));
        }
        if let Some(node) = node_of(object).filter(|node| node != name) {
            let message = format!(
                "token {} is for the node \"{node}\", not \"{name}\": give --name {node}",
                self.id
            );
            return Err(ApiError::new(Reason::Forbidden, message));
        }

        let status = object.field_value("status");
        let status = TokenStatus::new(&status);
        let mut used = status.used_by().as_slice().to_vec();
        if spec.single_use() == Some(true) && !used.is_empty() {
            return Err(refused(format!(
                "token {} is for a single machine and is used already",
                self.id
            )));
        }

        used.push(name.into());
        let dropped = used.drain(..used.len().saturating_sub(MAX_USERS)).count() as i64;
        let earlier = Some(status.earlier_joins().unwrap_or(0) + dropped).filter(|count| *count > 0);
        let status = json!({TokenStatus::USED_BY: used, TokenStatus::EARLIER_JOINS: earlier});
        let write = Write::new(self.key(), Operation::MergeStatus(json!({"status": status})));
        Ok(write.expecting(object.metadata.resource_version))
    }
}

/// Returns the only node that may join with a token, if there is one.
pub fn node_of(token: &Object) -> Option<String> {
    token.field_value("spec")[TokenSpec::NODE_NAME]
        .as_str()
        .map(str::to_owned)
}

/// Compares in constant time.
fn equal(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.iter().zip(other).fold(0, |differ, (a, b)| differ | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_back_and_lets_in_once() {
        let token = Token::new("ab".repeat(32));
        let again: Token = token.reveal().parse().unwrap();
        assert_eq!(again, token);
        assert!(!format!("{token:?}").contains(&token.secret));
        let mut object = token.object(Role::Node, 1000, true, "").unwrap();
        let refusal = |role, now, object: Option<&Object>| token.admit(object, role, "n1", now).unwrap_err().message;
        assert!(refusal(Role::Node, 1000, Some(&object)).contains("expired"));
        assert!(refusal(Role::Server, 1, Some(&object)).contains("as node"));
        assert!(refusal(Role::Node, 1, None).contains("not known"));
        let forged = Token {
            secret: "0".repeat(32),
            ..token.clone()
        };
        assert!(
            forged
                .admit(Some(&object), Role::Node, "n1", 1)
                .unwrap_err()
                .message
                .contains("not known")
        );
        assert!(token.admit(Some(&object), Role::Node, "n1", 1).is_ok());
        object.set_field("status", &json!({"usedBy": ["n1"]}));
        assert!(refusal(Role::Node, 1, Some(&object)).contains("is used"));
    }

    #[test]
    fn a_token_names_the_latest_machines_and_counts_the_others() {
        let token = Token::new("ab".repeat(32));
        let mut object = token.object(Role::Node, 1000, false, "").unwrap();
        for number in 0..MAX_USERS + 7 {
            let write = token
                .admit(Some(&object), Role::Node, &format!("n{number}"), 1)
                .unwrap();
            let Operation::MergeStatus(patch) = write.operation else {
                unreachable!()
            };
            object.set_field("status", &patch["status"]);
        }
        let status = object.field_value("status");
        assert_eq!(
            (&status["usedBy"][0], &status["earlierJoins"]),
            (&json!("n7"), &json!(7))
        );
    }

    #[test]
    fn rubbish_is_no_token() {
        for text in ["", "sampan1", "sampan1.a.b.c", "k10::x", &"a.".repeat(100)] {
            assert!(text.parse::<Token>().is_err(), "{text}");
        }
    }
}
