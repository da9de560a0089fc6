//! Reads the annotations of an Ingress into [`Settings`]. Names and defaults are those of ingress-nginx:
//! <https://kubernetes.github.io/ingress-nginx/user-guide/nginx-configuration/annotations/>.
//!
//! An annotation that nothing here reads has its [`meaning`](crate::ingress::meaning), so an unknown restriction closes the Ingress.
mod access;
pub mod config_map;
mod options;
mod reader;
#[cfg(test)]
mod tests;
mod traffic;
mod values;

pub use access::{Access, BasicAuth, ClientCertificates, ExternalAuth, LOGIN_CA_SECRET, Limits, Verification};
pub use options::{
    ALLOW_HTTP, BUFFER_BODY, KEEP_UNDERSCORES, Options, REQUEST_BUFFERING, STREAM_BODY, STRICT_TRANSPORT_SECURITY,
    UNDERSCORES, buffering_header,
};
pub use traffic::{Affinity, BackendTls, Canary, Cors, Redirect, Rewrite, Upstream};
pub use values::{Range, Url, path_regex, regex};

use object_views::{IngressRule, IngressSpec};
use reader::Reader;

pub const PREFIX: &str = "nginx.ingress.kubernetes.io/";

/// Limit of the annotations' bytes times the number of paths: each route has a copy of its settings.
const MAX_BYTES: usize = 1 << 20;

/// An annotation that is not honoured.
#[derive(Clone, Debug, PartialEq)]
pub struct Problem {
    pub key: String,
    /// The requests of the Ingress get 403, or a canary gets none. Otherwise the annotation has no effect.
    pub closes: bool,
    /// The cause and the remedy; if it closes, also that consequence.
    pub message: String,
}

/// The settings of all routes of an Ingress. Secrets are in its namespace.
#[derive(Debug, Default)]
pub struct Settings {
    pub access: Access,
    pub limits: Limits,
    pub upstream: Upstream,
    /// The paths are regular expressions.
    pub uses_regex: bool,
    pub rewrite: Option<Rewrite>,
    pub forwarded_prefix: Option<String>,
    /// The header `Host` for the backend.
    pub upstream_host: Option<String>,
    pub timeout_seconds: Option<u32>,
    pub options: Options,
    pub redirect: Option<Redirect>,
    /// The path that `/` is redirected to.
    pub app_root: Option<String>,
    /// Each host is also reached with `www.` added or removed.
    pub redirects_www: bool,
    pub cors: Option<Cors>,
    pub affinity: Option<Affinity>,
    pub canary: Option<Canary>,
    pub problems: Vec<Problem>,
}

/// The parts of an Ingress that its annotations depend on.
pub struct Rules<'a> {
    pub namespace: &'a str,
    /// The host of each rule.
    pub hosts: Vec<&'a str>,
    /// The number of paths.
    pub paths: usize,
}

impl<'a> Rules<'a> {
    /// Reads a spec in JSON.
    pub fn of(namespace: &'a str, spec: &'a serde_json::Value) -> Self {
        let rules = IngressSpec::new(spec).rules();
        Rules {
            namespace,
            hosts: rules.iter().map(IngressRule::host).collect(),
            paths: rules.iter().map(|rule| rule.http().paths().len()).sum(),
        }
    }

    fn has_exact_hosts(&self) -> bool {
        !self.hosts.is_empty() && self.hosts.iter().all(|host| !host.is_empty() && !host.starts_with('*'))
    }
}

impl Settings {
    pub fn read<'a>(annotations: impl Iterator<Item = (&'a str, &'a str)>, rules: &'a Rules<'a>) -> Self {
        let reader = &mut Reader::new(annotations, rules);
        reader.limit_size(MAX_BYTES / (1 + rules.hosts.len() + rules.paths));

        let rewrite = reader.option("rewrite-target", Rewrite::parse);
        let mut settings = Settings {
            access: Access::read(reader),
            limits: Limits::read(reader),
            upstream: Upstream::read(reader),
            uses_regex: reader.flag("use-regex") || rewrite.is_some(),
            rewrite,
            forwarded_prefix: reader.option("x-forwarded-prefix", values::path),
            upstream_host: reader.option("upstream-vhost", values::authority),
            timeout_seconds: traffic::timeout(reader),
            options: Options::read(reader),
            redirect: Redirect::read(reader),
            app_root: reader.option("app-root", values::path).filter(|path| path != "/"),
            redirects_www: reader.flag("from-to-www-redirect"),
            cors: Cors::read(reader),
            affinity: Affinity::read(reader),
            canary: Canary::read(reader),
            problems: Vec::new(),
        };

        settings.problems = reader.finish();
        if settings.canary.is_some() {
            for problem in settings.problems.iter_mut().filter(|problem| problem.closes) {
                problem.message = crate::ingress::for_canary(&problem.message);
            }
        }
        settings
    }

    /// Returns the names of the Secrets without which no request is served.
    pub fn secrets(&self) -> impl Iterator<Item = &String> {
        let users = self.access.basic.iter().map(|basic| &basic.secret);
        let clients = self.access.clients.iter().map(|clients| &clients.secret);
        let backends = self.upstream.tls.iter().flat_map(|tls| &tls.secret);
        let logins = self.access.external.iter().flat_map(|external| &external.ca_secret);
        users.chain(clients).chain(backends).chain(logins)
    }
}
