//! The paths `/livez`, `/readyz` and `/healthz` with each check below them, and the series of `/metrics/slis`.
use crate::{
    query::Query,
    response::{self, Response},
    status::Failure,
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

/// Adds `ping`, which passes since the gateway answers, and counts the results.
fn record(endpoint: &str, mut checks: Vec<Check>) -> Vec<Check> {
    checks.insert(0, ("ping", None));
    for &(name, problem) in &checks {
        LAST.set([name, endpoint], problem.is_none().into());
        RESULTS.add([name, problem.map_or("success", |_| "error"), endpoint], 1);
    }
    checks
}

/// Answers for an endpoint, or for the check that `path` names below it.
pub fn serve(endpoint: &str, path: &str, query: &Query, checks: Vec<Check>) -> Result<Response, Failure> {
    let checks = record(endpoint, checks);
    let outcome = match path.strip_prefix('/') {
        None => report(endpoint, query, &checks),
        Some(wanted) => {
            let found = checks.iter().find(|(name, _)| *name == wanted);
            let (_, problem) = found.ok_or_else(Failure::no_such_path)?;
            problem.map_or_else(|| Ok("ok".to_owned()), |why| Err(why.to_owned()))
        }
    };
    Ok(match outcome {
        Ok(text) => response::text(StatusCode::OK, text),
        Err(text) if endpoint == "readyz" => response::text(StatusCode::SERVICE_UNAVAILABLE, text),
        Err(text) => response::text(StatusCode::INTERNAL_SERVER_ERROR, text),
    })
}

/// Returns the text about all checks, as an error if one fails.
fn report(endpoint: &str, query: &Query, checks: &[Check]) -> Result<String, String> {
    let (mut text, mut has_failed) = (String::new(), false);
    for (name, problem) in checks {
        text += &match problem {
            _ if query.all("exclude").any(|excluded| excluded == *name) => format!("[+]{name} excluded: ok\n"),
            None => format!("[+]{name} ok\n"),
            Some(why) => {
                has_failed = true;
                format!("[-]{name} failed: {why}\n")
            }
        };
    }
    if let Some(unknown) = query
        .all("exclude")
        .find(|excluded| checks.iter().all(|(name, _)| name != excluded))
    {
        text += &format!("warn: some health checks cannot be excluded: no matches for {unknown:?}\n");
    }
    match query.flag("verbose") {
        _ if has_failed => Err(format!("{text}{endpoint} check failed\n")),
        Some(_) => Ok(format!("{text}{endpoint} check passed\n")),
        None => Ok("ok".to_owned()),
    }
}

/// Answers `/metrics/slis`. It runs the checks first, since a server may have nobody who probes it.
pub fn series(checks_of: impl Fn(&str) -> Vec<Check>) -> Response {
    for endpoint in ENDPOINTS {
        record(endpoint, checks_of(endpoint));
    }
    let is_own = |line: &&str| {
        let named = line.trim_start_matches("# HELP ").trim_start_matches("# TYPE ");
        named.starts_with("kubernetes_healthcheck")
    };
    let text: String = sampan_metrics::text().split_inclusive('\n').filter(is_own).collect();
    response::text(StatusCode::OK, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_check_fails_its_endpoint_unless_it_is_excluded() {
        let checks = [("etcd", Some("full")), ("shutdown", None)];
        let query = |text: &str| Query::of(&format!("/?{text}").parse().unwrap());
        let code =
            |path, text| serve("readyz", path, &query(text), checks.into()).map_or(404, |it| it.status().as_u16());
        assert_eq!(
            ["", "/etcd", "/shutdown", "/other"].map(|path| code(path, "")),
            [503, 503, 200, 404]
        );
        assert_eq!(["exclude=etcd", "exclude=other"].map(|text| code("", text)), [200, 503]);
        let text = "[-]etcd failed: full\n[+]shutdown ok\nlivez check failed\n";
        assert_eq!(report("livez", &query(""), &checks).unwrap_err(), text);
        assert!(sampan_metrics::text().contains("kubernetes_healthcheck{name=\"etcd\",type=\"readyz\"} 0"));
    }
}
