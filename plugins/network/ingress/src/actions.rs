//! Converts the annotations that say how a request is answered: redirects, rewrites, affinity and CORS.
use crate::parsed::{Kind, Parsed, Rule};
use network_annotations::nginx::{self, Rewrite, Url};
use sampan_sdk::ingress_02::{
    Action, Affinity, Cors, Forward, Header, HeaderChange, Path, PathRewrite, Redirect, Route, Timeouts,
};

/// Sets the action of a rule's route.
pub fn apply(route: &mut Route, ingress: &Parsed, rule: &Rule) {
    let settings = &ingress.settings;
    route.cors = settings.cors.as_ref().map(cors);
    let strict = settings.options.strict_transport_security.iter();
    route
        .response_headers
        .extend(strict.map(|value| set("strict-transport-security", value)));
    route.action = match (&settings.redirect, &settings.rewrite) {
        (Some(nginx::Redirect::Fixed(status, location)), _) => return redirect_to(route, *status, location),
        (Some(nginx::Redirect::Origin(status, url)), _) => redirect(*status, url, None),
        (None, Some(Rewrite::Url(url))) => redirect(302, url, Some(PathRewrite::Captures(url.path.clone()))),
        (None, _) => Action::Forward(forward(ingress, rule)),
    };
}

pub fn redirect_to(route: &mut Route, status: u16, location: &str) {
    route.action = Action::respond(status, "");
    route.response_headers.push(set("location", location));
}

fn set(name: &str, value: &str) -> HeaderChange {
    HeaderChange::Set(Header {
        name: name.to_owned(),
        value: value.to_owned(),
    })
}

fn redirect(status: u16, url: &Url, path: Option<PathRewrite>) -> Action {
    Action::Redirect(Redirect {
        status,
        scheme: Some(if url.is_https { "https" } else { "http" }.to_owned()),
        host: url.host.clone(),
        port: url.port,
        path,
    })
}

fn forward(ingress: &Parsed, rule: &Rule) -> Forward {
    let settings = &ingress.settings;
    let path = match (&ingress.prefix_rewrite, &settings.rewrite) {
        _ if rule.kind == Kind::Default => None,
        (Some(prefix), _) if !matches!(rule.path, Path::Regex(_)) => Some(PathRewrite::Prefix(prefix.clone())),
        // Many manifests have the target `/` for the path `/`, which ingress-nginx ignores.
        (_, Some(Rewrite::Path(target))) if *target != rule.text => Some(PathRewrite::Captures(target.clone())),
        _ => None,
    };

    let cookie_path = match &rule.path {
        Path::Exact(path) | Path::Prefix(path) => path,
        Path::Regex(_) => "/",
    };
    let prefix = settings.forwarded_prefix.iter();
    let options = settings.options.headers();
    Forward {
        path,
        host: settings.upstream_host.clone(),
        request_headers: prefix
            .map(|prefix| set("x-forwarded-prefix", prefix))
            .chain(options.map(|name| HeaderChange::Remove(name.to_owned())))
            .collect(),
        timeouts: Timeouts {
            idle_ms: settings.timeout_seconds.map(|seconds| seconds.saturating_mul(1000)),
            ..Timeouts::default()
        },
        affinity: settings.affinity.as_ref().map(|affinity| Affinity {
            cookie: affinity.cookie.clone(),
            attributes: format!(
                "Path={}; {}",
                affinity.path.as_deref().unwrap_or(cookie_path),
                affinity.attributes
            ),
        }),
        ..Forward::to(&rule.pool.to_string())
    }
}

fn cors(cors: &nginx::Cors) -> Cors {
    Cors {
        origins: cors.origins.clone(),
        methods: cors.methods.clone(),
        headers: cors.headers.clone(),
        exposed_headers: cors.exposed_headers.clone(),
        // ingress-nginx answers with a literal `*`, for which browsers allow no credentials. The proxy would name the origin.
        credentials: cors.credentials && !cors.origins.iter().any(|origin| origin == "*"),
        max_age_seconds: cors.max_age_seconds,
    }
}
