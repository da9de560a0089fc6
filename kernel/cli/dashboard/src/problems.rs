//! The stream of reports on a cluster's health.
use crate::response::{self, Response};
use sampan_health::{Report, Scope};
use sampan_session::Session;
use serde_json::{Value, json};

/// Limit of the findings in each list of the page.
const MAX_SHOWN: usize = 50;

/// Returns lines of JSON, each a report.
pub fn stream(scope: Scope, session: Session) -> Response {
    response::streamed(move |chunks| async move {
        let send = async |report| chunks.line(for_page(report, &scope, &session)).await;
        sampan_health::watch(&scope, &session, send).await;
    })
}

fn for_page(mut report: Report, scope: &Scope, session: &Session) -> Value {
    let totals = json!({"problems": report.problems.len(), "inProgress": report.in_progress.len()});
    report.problems.truncate(MAX_SHOWN);
    report.in_progress.truncate(MAX_SHOWN);

    let mut line = json!(report);
    line["totals"] = totals;
    line["counts"] = json!(report.counts);
    line["forbidden"] = json!(report.forbidden);
    line["backups"] = json!(report.backups);
    line["server"] = json!(session.server);
    line["namespace"] = json!(scope.namespace);
    line
}
