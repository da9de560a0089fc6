//! Carries the requests of `instant-acme`, within limits of time and size, and notes each answer's `Retry-After`.
use crate::{failure::Failure, settings::Settings};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Bytes, BytesMut};
use futures::{FutureExt, future::BoxFuture};
use http::{Request, Response, StatusCode, header::RETRY_AFTER};
use http_body_util::{BodyExt, Full};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use parking_lot::Mutex;
use reqwest::{Proxy, redirect};
use rustls_pki_types::CertificateDer;
use sampan_tls::Proxies;
use std::{sync::Arc, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Size limit of an answer, in bytes. The largest is a chain of certificates.
const MAX_ANSWER: usize = 256 << 10;

/// The longest delay that is honoured. It is the period of Let's Encrypt's longest limit.
const MAX_DELAY: Duration = Duration::from_secs(7 * 24 * 3600);

type AnyError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone, Copy, Default)]
pub struct LastAnswer {
    /// `None` if the request got no answer.
    pub status: Option<StatusCode>,
    pub retry_after: Option<Duration>,
}

/// The authorities that verify the directory, for all tasks of one version of the settings. It is empty until they are read.
pub type Trusted = Arc<Mutex<Vec<CertificateDer<'static>>>>;

/// The client of one task.
#[derive(Clone)]
pub struct Transport {
    client: reqwest::Client,
    trusted: Trusted,
    /// The errors of `instant-acme` have no headers.
    last: Arc<Mutex<LastAnswer>>,
}

impl Transport {
    /// Blocks while it reads the machine's authorities.
    pub fn new(settings: &Settings, trusted: Trusted) -> Result<Self, Failure> {
        let known = trusted.lock().clone();
        let authorities = match settings.ca_bundle.as_str() {
            _ if !known.is_empty() => known,
            "" => sampan_tls::machine_authorities(),
            bundle => sampan_tls::authorities_in(&STANDARD.decode(bundle).unwrap_or_default()),
        };
        trusted.lock().clone_from(&authorities);
        if authorities.is_empty() {
            let message =
                "no authority verifies the directory: install ca-certificates on the servers, or give --ca-file";
            return Err(Failure::Settings(message.to_owned()));
        }

        let proxies = Proxies::from_env();
        let proxy = Proxy::custom(move |url| {
            let proxy = proxies.choose(true, url.host_str()?, url.port_or_known_default()?);
            proxy.map(|proxy| proxy.url)
        });
        let tls = sampan_tls::trusting(authorities).map_err(|error| Failure::Settings(error.to_string()))?;
        let builder = reqwest::Client::builder()
            .https_only(true)
            .timeout(TIMEOUT)
            .redirect(redirect::Policy::none());
        let client = builder.proxy(proxy).tls_backend_preconfigured(tls).build();
        Ok(Transport {
            client: client.map_err(|error| Failure::Settings(error.to_string()))?,
            trusted,
            last: Arc::default(),
        })
    }

    pub fn last_answer(&self) -> LastAnswer {
        *self.last.lock()
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, AnyError> {
        *self.last.lock() = LastAnswer::default();
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let sent = self.client.execute(Request::from_parts(head, body).try_into()?).await;
        // The directory's authority may be missing, and installed before the next attempt.
        let mut response = sent.inspect_err(|_| self.trusted.lock().clear())?;

        let mut body = BytesMut::new();
        while let Some(chunk) = response.chunk().await? {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_ANSWER {
                return Err(format!("an answer has more than {MAX_ANSWER} bytes").into());
            }
        }

        // ACME also has this header in successful answers.
        let delay = sampan_http::retry_after(StatusCode::TOO_MANY_REQUESTS, response.headers());
        let delay = delay.map(|delay| delay.min(MAX_DELAY));
        *self.last.lock() = LastAnswer {
            status: Some(response.status()),
            retry_after: delay,
        };

        let mut whole = Response::new(Full::new(body.freeze()));
        *whole.status_mut() = response.status();
        *whole.headers_mut() = std::mem::take(response.headers_mut());
        // The library adds the delay to the time without a check, and takes no renewal information without one.
        let seconds = delay.unwrap_or(Duration::ZERO).as_secs();
        whole.headers_mut().insert(RETRY_AFTER, seconds.into());
        Ok(whole.into())
    }
}

impl HttpClient for Transport {
    fn request(&self, request: Request<BodyWrapper<Bytes>>) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        self.clone()
            .send(request)
            .map(|sent| sent.map_err(Error::Other))
            .boxed()
    }
}
