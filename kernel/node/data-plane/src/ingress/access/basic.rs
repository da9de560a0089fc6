//! Basic authentication (RFC 7617). Hashes are slow by design, so one thread computes them, and clients take turns at it.
use super::{passwords::PasswordHash, recent::Recent};
use crate::{
    ingress::{body::Body, error_response::text_response},
    tables::Users,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use parking_lot::{Mutex, RwLock};
use ring::hmac;
use sampan_node_plugins::ingress::{BasicAuth, Reference};
use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};
use tokio::sync::Mutex as Queue;

/// The time of some hashes grows with the square of the length.
const MAX_PASSWORD_BYTES: usize = 256;
const MAX_WAIT: Duration = Duration::from_secs(30);
const MIN_REMEMBERED: usize = 4096;
const QUEUES: usize = 32;

pub struct Logins {
    /// By the Secret, and whether that has a key for each user.
    users: RwLock<HashMap<(Reference, bool), Arc<Users>>>,
    /// The pairs of hash and password that have matched, as codes under `key`.
    matched: Mutex<Recent<Vec<u8>, (), MIN_REMEMBERED>>,
    key: hmac::Key,
    /// Only the first of each queue waits for the thread, so a client with many requests delays few others.
    queues: [Queue<()>; QUEUES],
    spread: RandomState,
    thread: Arc<Queue<()>>,
}

impl Default for Logins {
    fn default() -> Self {
        Logins {
            users: RwLock::default(),
            matched: Mutex::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
            queues: Default::default(),
            spread: RandomState::new(),
            thread: Arc::default(),
        }
    }
}

impl Logins {
    /// Sets the users of a Secret. Without any, its routes admit nobody.
    pub fn set(&self, secret: Reference, key_per_user: bool, users: Option<Users>) {
        match users {
            Some(users) => self.users.write().insert((secret, key_per_user), Arc::new(users)),
            None => self.users.write().remove(&(secret, key_per_user)),
        };
    }

    pub async fn check(&self, auth: &BasicAuth, headers: &HeaderMap, client: IpAddr) -> Result<(), Response<Body>> {
        let unavailable = |words| text_response(StatusCode::SERVICE_UNAVAILABLE, words);
        let users = self
            .users
            .read()
            .get(&(auth.secret.clone(), auth.key_per_user))
            .cloned()
            .unwrap_or_default();
        let Some(any) = users.values().next() else {
            return Err(unavailable(
                "the Secret with the users of this path is missing, or has none in its key auth",
            ));
        };

        let (name, password) = credentials(headers).ok_or_else(|| challenge(&auth.realm))?;
        // The answer for an unknown user takes as long as that for a wrong password.
        let text = users.get(&name).unwrap_or(any);
        let hash = match PasswordHash::parse(text) {
            Some(hash) => hash,
            None if !users.contains_key(&name) => return Err(challenge(&auth.realm)),
            None => {
                return Err(unavailable(
                    "the stored password has an unknown format, or too many rounds: use htpasswd -B",
                ));
            }
        };

        let code = hmac::sign(
            &self.key,
            &[&text.len().to_be_bytes()[..], text.as_bytes(), &password].concat(),
        );
        match tokio::time::timeout(MAX_WAIT, self.matches(hash, password, code.as_ref().to_vec(), client)).await {
            Ok(true) if users.contains_key(&name) => Ok(()),
            Ok(_) => Err(challenge(&auth.realm)),
            Err(_) => Err(unavailable("too many passwords wait for their check")),
        }
    }

    async fn matches(&self, hash: PasswordHash, password: Vec<u8>, code: Vec<u8>, client: IpAddr) -> bool {
        let has_matched = || self.matched.lock().get(&code).is_some();
        if has_matched() {
            return true;
        }
        let _first = self.queues[self.spread.hash_one(client) as usize % QUEUES].lock().await;
        // A browser sends many requests at once.
        if has_matched() {
            return true;
        }
        let thread = self.thread.clone().lock_owned().await;
        let hashed = tokio::task::spawn_blocking(move || {
            // The work goes on when the client leaves.
            let _thread = thread;
            hash.matches(&password)
        });
        let matches = hashed.await.unwrap_or(false);
        if matches {
            self.matched.lock().set(code, ());
        }
        matches
    }
}

/// Returns the user and the password of a request.
fn credentials(headers: &HeaderMap) -> Option<(String, Vec<u8>)> {
    let (scheme, encoded) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let decoded = BASE64_STANDARD.decode(encoded.trim()).ok()?;
    let mut parts = decoded.splitn(2, |byte| *byte == b':');
    let name = std::str::from_utf8(parts.next()?).ok()?;
    let password = parts.next()?;
    (scheme.eq_ignore_ascii_case("basic") && password.len() <= MAX_PASSWORD_BYTES)
        .then(|| (name.to_owned(), password.to_vec()))
}

fn challenge(realm: &str) -> Response<Body> {
    let mut response = text_response(StatusCode::UNAUTHORIZED, "this path needs a user and a password");
    let value = HeaderValue::try_from(format!(
        "Basic realm=\"{}\"",
        realm.replace('\\', "\\\\").replace('"', "\\\"")
    ));
    response.headers_mut().insert(
        header::WWW_AUTHENTICATE,
        value.unwrap_or(HeaderValue::from_static("Basic realm=\"\"")),
    );
    response
}
