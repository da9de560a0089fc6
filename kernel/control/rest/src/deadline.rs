//! The parameter `timeout`: the time within which a request must be answered.
use crate::{query::Query, response::Response, status::Failure, streams, target::next_segment};
use http::Uri;
use jiff::SignedDuration;
use sampan_api::{ApiError, Reason};
use std::time::Duration;

/// Returns the answer to a request, or 504 at its timeout. A write may still take effect after that.
pub async fn within(uri: &Uri, answer: impl Future<Output = Result<Response, Failure>>) -> Result<Response, Failure> {
    let Some(timeout) = timeout_of(uri)? else {
        return answer.await;
    };
    tokio::time::timeout(timeout, answer).await.unwrap_or_else(|_| {
        let message = "Timeout: request did not complete within the allotted timeout";
        Err(ApiError::new(Reason::Timeout, message).into())
    })
}

/// Watches and streams have no timeout. The query of a proxy's request belongs to the pod.
fn timeout_of(uri: &Uri) -> Result<Option<Duration>, Failure> {
    let query = Query::of(uri);
    let text = query.text("timeout");
    if matches!(text, "" | "0") || query.is_set("watch") {
        return Ok(None);
    }
    let mut path = uri.path();
    if let ["api", _, "namespaces", _, _, _, part] | ["api", _, "nodes", _, part, _, _] =
        [(); 7].map(|()| next_segment(&mut path))
        && streams::SUBRESOURCES.contains(&part)
    {
        return Ok(None);
    }
    let timeout: SignedDuration = text.parse().map_err(|_| {
        Failure::bad_request(format!(
            "invalid timeout specified in the request URL - {text:?} is not a duration such as 30s"
        ))
    })?;
    Ok(timeout.is_positive().then(|| timeout.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_durations_of_go() {
        for (target, milliseconds) in [
            ("/version?timeout=1m0.5s", Some(60_500)),
            ("/version?timeout=250ms", Some(250)),
            ("/version?timeout=0s", None),
            ("/version?timeout=-1s", None),
            ("/api/v1/namespaces/log/pods/exec?timeout=1s", Some(1000)),
            ("/api/v1/pods?watch=true&timeout=1s", None),
            ("/api/v1/namespaces/a/pods/b/proxy/x?timeout=never", None),
        ] {
            let timeout = timeout_of(&Uri::from_static(target)).unwrap();
            assert_eq!(timeout, milliseconds.map(Duration::from_millis), "{target}");
        }
        assert!(timeout_of(&Uri::from_static("/version?timeout=5")).is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_never_comes_is_a_timeout() {
        let answer = within(&Uri::from_static("/version?timeout=1ms"), std::future::pending()).await;
        assert_eq!(answer.err().map(|failure| failure.code.as_u16()), Some(504));
    }
}
