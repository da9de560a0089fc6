//! Decides who may use a path, as a kubelet does: the servers review the token, and the right to a subresource of the node.
use crate::{Node, authorization, response::Refusal};
use http::{StatusCode, header::AUTHORIZATION, request::Parts};
use parking_lot::Mutex;
use sampan_api::views::{SubjectAccessReviewStatus, TokenReviewStatus, UserInfo};
use sampan_tls::{Certificate, Validity};
use serde_json::{Value, json};
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};
use tokio::sync::Semaphore;

/// Time for which a granted request is granted again without a review.
const FRESH: Duration = Duration::from_secs(1);
/// The same while reviews fail, or take longer than [`REVIEW_TIMEOUT`].
const MAX_AGE: Duration = Duration::from_secs(120);
const REVIEW_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_GRANTS: usize = 256;
const MAX_TOKEN_BYTES: usize = 16 << 10;

/// Concurrent reviews. Anybody can cause one, so this bounds what a node passes on to the servers.
const MAX_REVIEWS: usize = 4;

/// Requests that are reviewed or wait for it. Each holds its headers, and HTTP/2 lets one client send any number.
const MAX_PENDING: usize = 128;

#[derive(Clone, PartialEq, Eq, Hash)]
enum Credential {
    Certificate { user: String, groups: Vec<String> },
    Token(String),
}

/// The subresources of which a path needs one.
type Subresources = &'static [&'static str];

/// The recent grants. Refusals are not kept, so a new right counts at once.
pub struct Grants {
    recent: Mutex<HashMap<(Credential, Subresources), Instant>>,
    pending: Semaphore,
    reviews: Semaphore,
}

impl Default for Grants {
    fn default() -> Self {
        Grants {
            recent: Mutex::default(),
            pending: Semaphore::new(MAX_PENDING),
            reviews: Semaphore::new(MAX_REVIEWS),
        }
    }
}

impl Grants {
    /// # Errors
    /// 401 without a valid credential, 403 without the right, 429 if too many requests wait, 503 if no server answers.
    pub async fn check(&self, node: &Node, request: &Parts) -> Result<(), Refusal> {
        let credential = credential(request).ok_or_else(unauthorized)?;
        if matches!(&credential, Credential::Certificate { groups, .. } if authorization::are_masters(groups)) {
            return Ok(());
        }
        let key = (credential, subresources(request.uri.path()));
        let age = self.recent.lock().get(&key).map(Instant::elapsed);
        match age.filter(|age| *age < MAX_AGE) {
            None => self.renew(node, key).await,
            Some(age) if age < FRESH => Ok(()),
            Some(_) => match tokio::time::timeout(REVIEW_TIMEOUT, self.renew(node, key.clone())).await {
                Ok(Err(refusal)) if matches!(refusal.0, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                    self.recent.lock().remove(&key);
                    Err(refusal)
                }
                _ => Ok(()),
            },
        }
    }

    /// Has a request reviewed, and notes its grant.
    async fn renew(&self, node: &Node, key: (Credential, Subresources)) -> Result<(), Refusal> {
        let Ok(_place) = self.pending.try_acquire() else {
            let message = "too many requests wait for a review: try again later";
            return Err((StatusCode::TOO_MANY_REQUESTS, message.to_owned()));
        };
        let _turn = self.reviews.acquire().await;
        authorize(node, &key.0, key.1).await?;
        let mut recent = self.recent.lock();
        recent.retain(|_, at| at.elapsed() < MAX_AGE);
        if recent.len() < MAX_GRANTS {
            recent.insert(key, Instant::now());
        }
        Ok(())
    }
}

fn unauthorized() -> Refusal {
    (StatusCode::UNAUTHORIZED, "Unauthorized".to_owned())
}

fn credential(request: &Parts) -> Option<Credential> {
    if let Some(shown) = authorization::peer_certificates(&request.extensions) {
        let certificate = Certificate::of_der(shown.first()?).ok()?;
        // A connection can outlast its certificate.
        if certificate.validity(jiff::Timestamp::now()) == Validity::Over {
            return None;
        }
        let Certificate { user, groups, .. } = certificate;
        return Some(Credential::Certificate { user, groups });
    }
    let (scheme, token) = request.headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let token = token.trim();
    let is_valid = scheme.eq_ignore_ascii_case("bearer") && (1..=MAX_TOKEN_BYTES).contains(&token.len());
    is_valid.then(|| Credential::Token(token.to_owned()))
}

fn subresources(path: &str) -> Subresources {
    match path.split('/').nth(1) {
        Some("metrics") => &["metrics"],
        Some("stats") => &["stats"],
        Some("logs") => &["log"],
        Some("checkpoint") => &["checkpoint"],
        Some("statusz") => &["statusz"],
        Some("flagz") => &["configz"],
        Some("configz") => &["configz", "proxy"],
        Some("pods" | "runningpods") => &["pods", "proxy"],
        Some("healthz") => &["healthz", "proxy"],
        _ => &["proxy"],
    }
}

async fn authorize(node: &Node, credential: &Credential, subresources: Subresources) -> Result<(), Refusal> {
    let who = match credential {
        Credential::Certificate { user, groups } => {
            let mut groups = groups.clone();
            groups.push("system:authenticated".to_owned());
            json!({"username": user, "groups": groups})
        }
        Credential::Token(token) => {
            let status = review(node, "authentication.k8s.io/v1", "TokenReview", json!({"token": token})).await?;
            let status = TokenReviewStatus::new(&status);
            if !status.authenticated() {
                return Err(unauthorized());
            }
            status.user().json().clone()
        }
    };
    let who = UserInfo::new(&who);

    // All other paths only read.
    let verb = if subresources == ["checkpoint"] {
        "create"
    } else {
        "get"
    };
    for subresource in subresources {
        let on = json!({"verb": verb, "resource": "nodes", "subresource": subresource, "name": node.name});
        let spec = json!({"user": who.username(), "groups": who.groups().json(), "resourceAttributes": on});
        let status = review(node, "authorization.k8s.io/v1", "SubjectAccessReview", spec).await?;
        if SubjectAccessReviewStatus::new(&status).allowed() {
            return Ok(());
        }
    }

    let user = who.username();
    let tried = subresources.join(" ");
    let message = format!("Forbidden (user={user}, verb={verb}, resource=nodes, subresource(s)=[{tried}])");
    Err((StatusCode::FORBIDDEN, message))
}

/// Returns the status of a review.
async fn review(node: &Node, api_version: &str, kind: &str, spec: Value) -> Result<Value, Refusal> {
    let review = json!({"apiVersion": api_version, "kind": kind, "spec": spec});
    match node.plane.create(&review).await {
        Ok(reviewed) => Ok(reviewed.field_value("status")),
        Err(error) => {
            // The client is not known yet, so only the log has the reason.
            tracing::info!(%error, kind, "the servers do not review a request to the node");
            let message = "the servers do not review this request: they are unreachable";
            Err((StatusCode::SERVICE_UNAVAILABLE, message.to_owned()))
        }
    }
}
