//! The annotations that say who may send requests, and how many.
use super::{
    reader::Reader,
    values::{self, Parsed, Range, Url, one_of},
};
use crate::ingress::may_be_backend;

/// This annotation of an Ingress names the Secret whose `ca.crt` verifies the server of `auth-url`, in place of the system's
/// authorities.
pub const LOGIN_CA_SECRET: &str = "ingress.sampan.dev/login-ca-secret";

const ALLOW_LISTS: [&str; 2] = ["allowlist-source-range", "whitelist-source-range"];
const LOGINS: [&str; 3] = ["auth-type", "auth-url", "auth-tls-secret"];

#[derive(Debug, Default, PartialEq)]
pub struct Access {
    /// None: all clients.
    pub allowed: Option<Vec<Range>>,
    pub denied: Vec<Range>,
    pub basic: Option<BasicAuth>,
    pub external: Option<ExternalAuth>,
    /// One of `allowed`, `basic` and `external` is enough.
    pub satisfy_any: bool,
    pub clients: Option<ClientCertificates>,
    /// The backend ends TLS.
    pub passthrough: bool,
}

#[derive(Debug, PartialEq)]
pub struct BasicAuth {
    pub secret: String,
    pub key_per_user: bool,
    pub realm: String,
}

/// The URLs have variables, as `${request_uri}`.
#[derive(Debug, PartialEq)]
pub struct ExternalAuth {
    pub url: Url,
    /// It has the authorities of the server's certificate. None: those of the system.
    pub ca_secret: Option<String>,
    pub method: Option<String>,
    pub sign_in: Option<String>,
    pub request_redirect: Option<String>,
    pub copied_headers: Vec<String>,
    pub always_set_cookie: bool,
}

#[derive(Debug, PartialEq)]
pub struct ClientCertificates {
    pub secret: String,
    pub verification: Verification,
    /// A regular expression for the whole subject.
    pub subject: Option<String>,
    /// The backend gets the certificate.
    pub pass: bool,
    pub error_page: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Verification {
    Required,
    Optional,
    Unverified,
}

/// All but the size are for each client.
#[derive(Debug, Default)]
pub struct Limits {
    pub body_bytes: Option<u64>,
    pub per_second: Option<u32>,
    pub per_minute: Option<u32>,
    pub burst_multiplier: u32,
    pub connections: Option<u32>,
    pub exempt: Vec<Range>,
}

impl Access {
    /// Returns whether a canary with these restrictions may get the requests that have passed those of its main Ingress.
    pub fn may_inherit(&self, main: &Access) -> bool {
        self == main || *self == Access::default()
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Self {
        for name in ALLOW_LISTS.into_iter().chain(LOGINS) {
            if reader.is_empty(name) {
                reader.ignore(
                    name,
                    "it is empty, and keeps no client out: give it a value, or remove it",
                );
            }
        }

        let [allowed, former] = ALLOW_LISTS.map(|name| reader.restriction(name, allowed_ranges));
        if allowed.is_some() && former.is_some() && allowed != former {
            reader.close(
                "whitelist-source-range",
                "it differs from allowlist-source-range: remove one",
            );
        }

        let access = Access {
            allowed: allowed.or(former),
            denied: reader
                .restriction("denylist-source-range", values::ranges)
                .unwrap_or_default(),
            basic: BasicAuth::read(reader),
            external: ExternalAuth::read(reader),
            satisfy_any: reader.restriction("satisfy", |text| one_of(text, &[("all", false), ("any", true)]))
                == Some(true),
            clients: ClientCertificates::read(reader),
            passthrough: reader.restriction("ssl-passthrough", values::boolean) == Some(true),
        };

        let has_login = access.basic.is_some() || access.external.is_some() || access.clients.is_some();
        if access.passthrough && (has_login || reader.has_filter()) {
            reader.close("ssl-passthrough", "it would bypass the login or the filter: remove one");
        } else if access.passthrough && !reader.rules.has_exact_hosts() {
            reader.close("ssl-passthrough", "each rule needs a host without a wildcard");
        }
        access
    }
}

fn allowed_ranges(text: &str) -> Parsed<Vec<Range>> {
    let ranges = Some(values::ranges(text)?).filter(|ranges| !ranges.is_empty());
    ranges.ok_or_else(|| "expected at least one address or range".to_owned())
}

impl BasicAuth {
    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        reader.restriction("auth-type", |text| one_of(text, &[("basic", ())]))?;
        let key_per_user = reader.strict("auth-secret-type", |text| {
            one_of(text, &[("auth-file", false), ("auth-map", true)])
        });
        let realm = reader.option("auth-realm", values::line);
        let secret = reader.secret("auth-secret");
        if secret.is_none() {
            reader.close("auth-type", "it needs a valid auth-secret");
        }
        Some(BasicAuth {
            secret: secret?,
            key_per_user: key_per_user.unwrap_or(false),
            realm: realm.unwrap_or_default(),
        })
    }
}

impl ExternalAuth {
    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let has_exact_hosts = reader.rules.has_exact_hosts();
        let url = reader.restriction("auth-url", |text| auth_url(text, has_exact_hosts))?;
        reader.skip(&["auth-cache-key", "auth-cache-duration"], "each request is checked");
        reader.skip(
            &[
                "auth-keepalive",
                "auth-keepalive-requests",
                "auth-keepalive-timeout",
                "auth-keepalive-share-vars",
            ],
            "connections are always reused",
        );
        let parameter = reader.option("auth-signin-redirect-param", values::token);
        let sign_in = reader.option("auth-signin", values::template);
        let namespace = reader.rules.namespace;
        Some(ExternalAuth {
            url,
            ca_secret: reader.own_option(LOGIN_CA_SECRET, |text| values::secret(text, namespace)),
            always_set_cookie: reader.flag("auth-always-set-cookie"),
            method: reader.strict("auth-method", |text| values::token(&text.to_ascii_uppercase())),
            sign_in: sign_in.map(|url| with_return_url(url, parameter.as_deref().unwrap_or("rd"))),
            request_redirect: reader.option("auth-request-redirect", values::template),
            copied_headers: reader
                .strict("auth-response-headers", values::tokens)
                .unwrap_or_default(),
        })
    }
}

fn auth_url(text: &str, has_exact_hosts: bool) -> Parsed<Url> {
    let mut url = Url::parse(&values::template(text)?)?;
    if !url.path.starts_with(['/', '$']) {
        url.path.insert(0, '/');
    }
    let is_local = |host: &str| {
        host == "localhost"
            || host
                .trim_matches(['[', ']'])
                .parse()
                .is_ok_and(|address| !may_be_backend(address))
    };
    match &url.host {
        // The client would choose the server that admits it.
        None if !has_exact_hosts => Err("with $host, each rule needs a host without a wildcard".to_owned()),
        Some(host) if is_local(host) => {
            Err("the proxy connects to no loopback, link-local or metadata address: name a Service".to_owned())
        }
        _ => Ok(url),
    }
}

fn with_return_url(url: String, parameter: &str) -> String {
    let start = format!("{parameter}=");
    let separator = match url.split_once('?') {
        Some((_, query)) if query.split('&').any(|pair| pair.starts_with(&start)) => return url,
        Some(_) => '&',
        None => '?',
    };
    format!("{url}{separator}{start}${{scheme}}://${{http_host}}${{escaped_request_uri}}")
}

impl ClientCertificates {
    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        const MODES: [(&str, Option<Verification>); 4] = [
            ("on", Some(Verification::Required)),
            ("optional", Some(Verification::Optional)),
            ("optional_no_ca", Some(Verification::Unverified)),
            ("off", None),
        ];
        let secret = reader.secret("auth-tls-secret")?;
        reader.skip(
            &["auth-tls-verify-depth"],
            "a chain of any length to the authority is valid",
        );
        let error_page = reader.option("auth-tls-error-page", |text| Url::parse(text).and(values::line(text)));
        let pass = reader.flag("auth-tls-pass-certificate-to-upstream");
        let verification = reader.strict("auth-tls-verify-client", |text| one_of(text, &MODES));
        Some(ClientCertificates {
            secret,
            verification: verification.unwrap_or(Some(Verification::Required))?,
            subject: reader.strict("auth-tls-match-cn", values::search_regex),
            pass,
            error_page,
        })
    }
}

impl Limits {
    pub(super) fn read(reader: &mut Reader<'_>) -> Self {
        let [exempt, former] = ["limit-allowlist", "limit-whitelist"].map(|name| reader.option(name, values::ranges));
        let body_bytes = reader.option("proxy-body-size", values::size).filter(|size| *size > 0);
        let mut positive = |name| reader.option(name, values::number).filter(|number| *number > 0);
        Limits {
            body_bytes,
            per_second: positive("limit-rps"),
            per_minute: positive("limit-rpm"),
            burst_multiplier: positive("limit-burst-multiplier").unwrap_or(5),
            connections: positive("limit-connections"),
            exempt: exempt.or(former).unwrap_or_default(),
        }
    }
}
