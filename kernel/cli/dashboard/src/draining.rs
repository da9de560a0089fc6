//! The stream of a drain's steps. The drain ends when the browser leaves the stream, as that of the command does with Ctrl-C.
use crate::{
    Commands, DrainStep,
    response::{self, Response},
};
use sampan_manifests::doc::Doc;
use sampan_session::{Session, failure};
use serde_json::{Value, json};

/// Returns lines of JSON: the `state` of the node or of a `pod`, and at last the `message` or the `error`.
pub fn stream<C: Commands>(node: Doc, force: bool, session: Session) -> Response {
    response::streamed(move |chunks| async move {
        let tell = async |step: DrainStep<'_>| chunks.line(line(step)).await;
        let last = match C::drain(&node, force, &tell, &session).await {
            Ok(()) => json!({"message": format!("{} drained", node.full_name())}),
            Err(error) => json!({"error": failure::words(&error)}),
        };
        chunks.line(last).await;
    })
}

fn line(step: DrainStep<'_>) -> Value {
    let of_pod = |pod: &Doc, state: &str, why: String| json!({"pod": pod.key().path(), "state": state, "why": why});
    match step {
        DrainStep::Cordoning => json!({"state": "cordoning"}),
        DrainStep::Cordoned => json!({"state": "cordoned"}),
        DrainStep::Selected(pod) | DrainStep::Evicting(pod) => of_pod(pod, "evicting", String::new()),
        DrainStep::Blocked(pod, error) => of_pod(pod, "blocked", format!("{error:#}")),
        DrainStep::Terminating(pod) => of_pod(pod, "terminating", String::new()),
        DrainStep::Gone(pod) => of_pod(pod, "evicted", String::new()),
    }
}
