//! A webhook on loopback, whose behaviour depends on the path.
use super::{VERSION, with};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls_pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use std::{convert::Infallible, sync::Arc, time::Instant};
use tokio::{net::TcpListener, sync::Notify};

#[derive(Default)]
pub struct Seen {
    pub requests: Mutex<Vec<Value>>,
    pub connections: Mutex<usize>,
    /// Notified of each request to `/hang`.
    pub hanging: Notify,
    /// The times of the requests below `/apis`, at which it is a busy extension server.
    pub discoveries: Mutex<Vec<Instant>>,
    /// Its values as an adapter of metrics, by path and query. Null stands for no answer.
    pub metrics: Mutex<Value>,
}

pub struct Mock {
    pub port: u16,
    pub ca_bundle: String,
    pub seen: Arc<Seen>,
}

impl Mock {
    pub async fn start() -> Self {
        let names = ["127.0.0.1", "hook.default.svc"].map(str::to_owned);
        // Self-signed and marked as an authority, as `openssl req -x509` makes it.
        let mut params = rcgen::CertificateParams::new(names).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let signing_key = rcgen::KeyPair::generate().unwrap();
        let cert = params.self_signed(&signing_key).unwrap();
        let key = PrivateKeyDer::try_from(signing_key.serialize_der()).unwrap();
        let tls = rustls::ServerConfig::builder_with_provider(sampan_tls::provider());
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls =
            tokio_rustls::TlsAcceptor::from(Arc::new(tls.with_single_cert(vec![cert.der().clone()], key).unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = Mock {
            port: listener.local_addr().unwrap().port(),
            ca_bundle: STANDARD.encode(cert.pem()),
            seen: Arc::default(),
        };
        let seen = mock.seen.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                *seen.connections.lock() += 1;
                let (tls, seen) = (tls.clone(), seen.clone());
                tokio::spawn(async move {
                    let Ok(stream) = tls.accept(stream).await else { return };
                    let service = service_fn(|request| answer(seen.clone(), request));
                    let _ = http1::Builder::new()
                        .serve_connection(TokioIo::new(stream), service)
                        .await;
                });
            }
        });
        mock
    }

    /// Returns a webhook with a path, and further fields.
    pub fn webhook(&self, path: &str, more: Value) -> Value {
        let client = json!({"url": format!("https://127.0.0.1:{}/{path}", self.port), "caBundle": self.ca_bundle});
        let name = format!("{}.example.com", path.replace('/', "-"));
        with(
            json!({"name": name, "clientConfig": client, "sideEffects": "None", "admissionReviewVersions": ["v1"]}),
            more,
        )
    }

    pub fn last(&self) -> Value {
        self.seen.requests.lock().last().unwrap().clone()
    }
}

/// `sort` is `Validating` or `Mutating`.
pub fn configuration(sort: &str, webhooks: &[Value]) -> Value {
    json!({"apiVersion": VERSION, "kind": format!("{sort}WebhookConfiguration"), "metadata": {"name": "hooks"}, "webhooks": webhooks})
}

async fn answer(seen: Arc<Seen>, request: http::Request<Incoming>) -> Result<http::Response<Full<Bytes>>, Infallible> {
    let path = request.uri().path().to_owned();
    let busy = |seconds: &str| {
        let head = http::Response::builder().status(429).header("retry-after", seconds);
        Ok(head.body(Full::default()).unwrap())
    };
    if let Some((_, target)) = request
        .uri()
        .to_string()
        .split_once(".metrics.k8s.io/v1beta1/namespaces/default/")
    {
        let items = seen.metrics.lock().get(target).cloned();
        let (status, body) = match items {
            Some(Value::Null) => {
                seen.hanging.notify_one();
                std::future::pending::<(u16, Value)>().await
            }
            Some(items) => (200, json!({"items": items})),
            None => (404, json!({"message": format!("no metric at {target}")})),
        };
        return Ok(http::Response::builder()
            .status(status)
            .body(Full::from(body.to_string()))
            .unwrap());
    }
    if path.starts_with("/apis/") {
        seen.discoveries.lock().push(Instant::now());
        return busy("1");
    }
    let review: Value = serde_json::from_slice(&request.collect().await.unwrap().to_bytes()).unwrap();
    let (request, object) = (&review["request"], &review["request"]["object"]);
    seen.requests.lock().push(request.clone());
    let adding = |path: &str, value: Value| {
        let patch = json!([{"op": "add", "path": path, "value": value}]).to_string();
        json!({"patchType": "JSONPatch", "patch": STANDARD.encode(patch)})
    };
    let more = match path.split('/').skip(1).collect::<Vec<_>>()[..] {
        // Only a whole string counts: these letters also occur among the hexadecimal digits of a random UID.
        ["deny"] if object.is_null() || object.to_string().contains(r#""bad""#) => {
            json!({"allowed": false, "status": {"code": 403, "message": "it is bad"}})
        }
        ["deny"] => json!({"warnings": ["take care"]}),
        ["after", seen, added] if object["data"][seen].is_string() => adding(&format!("/data/{added}"), json!("yes")),
        ["sidecar"] => adding("/spec/containers/-", json!({"name": "sidecar", "image": "proxy:1"})),
        ["move"] => adding("/metadata/namespace", json!("kube-system")),
        ["status"] => adding("/status", json!({"phase": "Mutated"})),
        ["invalid"] => adding("/data/no spaces", json!("")),
        ["other-uid"] => json!({"uid": "other"}),
        ["huge"] => json!({"warnings": ["a".repeat(33 << 20)]}),
        ["busy", seconds] if seen.requests.lock().len() % 2 == 1 => return busy(seconds),
        ["hang"] => {
            seen.hanging.notify_one();
            std::future::pending().await
        }
        _ => json!({}),
    };
    let response = with(json!({"uid": request["uid"], "allowed": true}), more);
    let review = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response});
    Ok(http::Response::new(Full::from(review.to_string())))
}
