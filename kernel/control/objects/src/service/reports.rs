//! Passes the plans of a node through the admission chain.
//!
//! A node sends the reports of all its pods in one call. They are reviewed side by side and under one deadline, so that a webhook
//! that hangs does not fail the call, and with it the reports that the webhook does not match.
use futures::{FutureExt, StreamExt, stream};
use sampan_admission::{Author, Chain};
use sampan_api::{ApiError, Plan};
use sampan_auth::pki::Identity;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const MAX_CONCURRENT: usize = 16;

/// An agent waits 30 s for the whole call.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Events may be lost, and the statuses of the same call wait for them.
const EVENT_TIMEOUT: Duration = Duration::from_secs(2);

/// Takes the refused plans out. `admitted` has an `Ok` for each of `plans`, which the refusal replaces.
pub(super) async fn review(
    chain: &Chain<'_>,
    who: &Identity,
    plans: &mut Vec<Plan>,
    admitted: &mut [Result<(), ApiError>],
) {
    let author = Author::client(who);
    if !plans.iter().any(|plan| chain.applies_to_plan(author, &plan.writes)) {
        return;
    }

    let begun = Instant::now();
    let review = |mut plan: Plan| {
        async move {
            let is_event = plan.writes.iter().all(|write| write.key.resource == "events");
            let timeout = if is_event { EVENT_TIMEOUT } else { TIMEOUT };
            match timeout_at(begun + timeout, chain.admit_plan(author, &mut plan.writes, false)).await {
                Ok(reviewed) => reviewed.map(|_| plan),
                Err(_) => Err(ApiError::internal(format!(
                    "the admission webhooks have not answered within {timeout:?}"
                ))),
            }
        }
        .boxed()
    };
    let reviews: Vec<_> = plans.drain(..).map(review).collect();
    let reviewed: Vec<_> = stream::iter(reviews).buffered(MAX_CONCURRENT).collect().await;

    for (result, plan) in admitted.iter_mut().filter(|result| result.is_ok()).zip(reviewed) {
        *result = plan.map(|plan| plans.push(plan));
    }
}
