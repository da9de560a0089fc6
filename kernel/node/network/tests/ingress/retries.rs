//! The retries and timeouts that a route asks for.
use crate::ingress::{
    actions::{pool, route, send, serve},
    fixtures::{Backend, figure, full, get},
};
use http::Response;
use http_body_util::BodyExt;
use sampan_node_plugins::ingress::Retry;
use std::{future::pending, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::Mutex,
};

fn retry(backoff_ms: u32) -> Option<Retry> {
    Some(Retry {
        attempts: 2,
        statuses: vec![500],
        backoff_ms,
    })
}

#[tokio::test]
async fn listed_statuses_are_retried_with_a_small_body() {
    for (statuses, size, sent) in [
        ([500, 200, 200], 0, 2),
        ([500, 500, 200], 9, 3),
        ([500; 3], 9, 3),
        ([503; 3], 0, 1),
        ([500; 3], 70_000, 1),
    ] {
        let left = Arc::new(Mutex::new(statuses.into_iter()));
        let web = Backend::answering(false, move |request| {
            let left = left.clone();
            async move {
                let status: u16 = left.lock().await.next().unwrap();
                let body = request.collect().await.unwrap().to_bytes();
                Response::builder().status(status).body(full(body)).unwrap()
            }
        });
        let (web, body) = (web.await, "x".repeat(size));
        let ingress = serve([route("/", |to| to.retry = retry(0))], [pool("web", &[&web])]);
        let answer = send(&ingress, "POST /", &[&format!("content-length: {size}")], &body).await;
        assert_eq!((web.requests(), answer[9..12].parse()), (sent, Ok(statuses[sent - 1])));
        assert!(answer.ends_with(&format!("\n{body}")));
    }
}

#[tokio::test]
async fn broken_connections_are_retried_only_as_often_as_the_route_says() {
    let web = Backend::raw(|mut stream| async move { drop(stream.read_u8().await) }).await;
    let ingress = serve([route("/", |to| to.retry = retry(0))], [pool("web", &[&web])]);
    assert_eq!((get(&ingress, "shop", "/").await.0, web.connections()), (503, 3));
}

#[tokio::test]
async fn a_late_attempt_is_retried_and_a_late_request_is_not() {
    let web = Backend::answering(false, |_| pending()).await;
    let routes = [
        route("/attempt", |to| {
            (to.retry, to.timeouts.attempt_ms) = (retry(1), Some(10))
        }),
        route("/request", |to| {
            (to.retry, to.timeouts.request_ms) = (retry(0), Some(10))
        }),
        route("/backoff", |to| {
            (to.retry, to.timeouts.attempt_ms, to.timeouts.request_ms) = (retry(u32::MAX), Some(1), Some(50));
        }),
    ];
    let ingress = serve(routes, [pool("web", &[&web])]);
    for path in ["/attempt", "/request", "/backoff"] {
        assert_eq!(get(&ingress, "shop", path).await.0, 504);
        assert_eq!(figure(&ingress, "sampan_ingress_retries_total"), 2, "{path}");
    }
}

#[tokio::test]
async fn a_timeout_ends_a_response_that_keeps_coming_unless_it_is_zero() {
    let endless = Backend::raw(|mut stream| async move {
        let _ = stream.read_u8().await;
        let mut piece = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
        while stream.write_all(piece.as_bytes()).await.is_ok() {
            piece = "1\r\nx\r\n";
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    for (web, limit) in [(endless.await, 100), (Backend::named("web").await, 0)] {
        let ingress = serve(
            [route("/", |to| to.timeouts.request_ms = Some(limit))],
            [pool("web", &[&web])],
        );
        let answer = send(&ingress, "GET /", &[], "").await;
        assert!(
            !answer.ends_with("\n0\r\n\r\n"),
            "a body that was cut off has no last chunk"
        );
        assert_eq!(answer.contains("web GET /"), limit == 0);
    }
}
