//! The paths `/livez`, `/readyz` and `/healthz` with each check below them, and the series of `/metrics/slis`.
use crate::{
    introspection::PLAIN,
    server::{TextResponse, text_response},
};
use http::StatusCode;
use sampan_metrics::{Counter, Gauge};

/// The name of a check, and why it fails.
pub type Check = (&'static str, Option<&'static str>);

pub const ENDPOINTS: [&str; 3] = ["healthz", "livez", "readyz"];

static LAST: Gauge<2> = Gauge::new(
    "kubernetes_healthcheck",
    "1 if a health check passed when it last ran",
    ["name", "type"],
);
static RESULTS: Counter<3> = Counter::new(
    "kubernetes_healthchecks_total",
    "Runs of a health check",
    ["name", "status", "type"],
);

/// Adds `ping`, which passes since the program answers, and counts the results.
fn record(endpoint: &str, mut checks: Vec<Check>) -> Vec<Check> {
    checks.insert(0, ("ping", None));
    for &(name, problem) in &checks {
        LAST.set([name, endpoint], problem.is_none().into());
        RESULTS.add([name, problem.map_or("success", |_| "error"), endpoint], 1);
    }
    checks
}

/// Answers for an endpoint, or for the check that `path` names below it. `None` if there is no such check.
pub fn serve(endpoint: &str, path: &str, query: &str, checks: Vec<Check>) -> Option<TextResponse> {
    let checks = record(endpoint, checks);
    let outcome = match path.strip_prefix('/') {
        None => report(endpoint, query, &checks),
        Some(wanted) => {
            let (_, problem) = checks.iter().find(|(name, _)| *name == wanted)?;
            problem.map_or_else(|| Ok("ok".to_owned()), |why| Err(why.to_owned()))
        }
    };
    Some(match outcome {
        Ok(text) => text_response(StatusCode::OK, PLAIN, text),
        Err(text) if endpoint == "readyz" => text_response(StatusCode::SERVICE_UNAVAILABLE, PLAIN, text),
        Err(text) => text_response(StatusCode::INTERNAL_SERVER_ERROR, PLAIN, text),
    })
}

/// Returns the text about all checks, as an error if one fails.
fn report(endpoint: &str, query: &str, checks: &[Check]) -> Result<String, String> {
    let query = form_urlencoded::parse(query.as_bytes());
    let all = |wanted: &'static str| query.filter(move |(name, _)| name == wanted).map(|(_, value)| value);
    let mut text = String::new();
    let mut has_failed = false;
    for (name, problem) in checks {
        text += &match problem {
            _ if all("exclude").any(|excluded| excluded == *name) => format!("[+]{name} excluded: ok\n"),
            None => format!("[+]{name} ok\n"),
            Some(why) => {
                has_failed = true;
                format!("[-]{name} failed: {why}\n")
            }
        };
    }
    if let Some(unknown) = all("exclude").find(|excluded| checks.iter().all(|(name, _)| name != excluded)) {
        text += &format!("warn: some health checks cannot be excluded: no matches for {unknown:?}\n");
    }
    match all("verbose").next() {
        _ if has_failed => Err(format!("{text}{endpoint} check failed\n")),
        Some(_) => Ok(format!("{text}{endpoint} check passed\n")),
        None => Ok("ok".to_owned()),
    }
}

/// Answers `/metrics/slis`. It runs the checks first, since a server may have nobody who probes it.
pub fn series(endpoints: &[&str], checks_of: impl Fn(&str) -> Vec<Check>) -> TextResponse {
    let checks = endpoints
        .iter()
        .flat_map(|endpoint| record(endpoint, checks_of(endpoint)));
    let names = Vec::from_iter(checks.map(|(name, _)| name));
    // A server and a node may share the process, and so the series.
    let is_own = |line: &&str| match line.strip_prefix("# ") {
        Some(comment) => comment.contains(" kubernetes_healthcheck"),
        None => {
            line.starts_with("kubernetes_healthcheck")
                && line.split('"').nth(1).is_some_and(|name| names.contains(&name))
        }
    };
    let text = sampan_metrics::text().split_inclusive('\n').filter(is_own).collect();
    text_response(StatusCode::OK, sampan_metrics::CONTENT_TYPE, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_check_fails_its_endpoint_unless_it_is_excluded() {
        let checks = [("etcd", Some("full")), ("shutdown", None)];
        let code = |path, text| serve("readyz", path, text, checks.into()).map_or(404, |it| it.status().as_u16());
        assert_eq!(
            ["", "/etcd", "/shutdown", "/other"].map(|path| code(path, "")),
            [503, 503, 200, 404]
        );
        assert_eq!(["exclude=etcd", "exclude=other"].map(|text| code("", text)), [200, 503]);
        let text = "[-]etcd failed: full\n[+]shutdown ok\nlivez check failed\n";
        assert_eq!(report("livez", "", &checks).unwrap_err(), text);
        assert!(sampan_metrics::text().contains("kubernetes_healthcheck{name=\"etcd\",type=\"readyz\"} 0"));
    }
}
