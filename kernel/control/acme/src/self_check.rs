//! Checks that the request of a challenge reaches this cluster, before the authority counts a failure.
//!
//! A tenant chooses the name, and so the address. The request has a fixed form, follows no redirect, and its result is one bit.
//!
//! Keeps the invariant A6 of `docs/internals/acme.md`.
use crate::failure::{Causes, Failure};
use bytes::Bytes;
use futures::future::join_all;
use http::{Request, StatusCode, header};
use http_body_util::Empty;
use network_annotations::{hosts::CHALLENGE_PATH, ingress::may_be_backend};
use sampan_api::rpc::AcmeChallenge;
use std::{collections::BTreeSet, net::IpAddr, time::Duration};
use tokio::{
    net::{TcpStream, lookup_host},
    time::{Instant, sleep, timeout},
};

/// The only port at which an authority validates HTTP-01.
const PORT: u16 = 80;

const MAX_ADDRESSES: usize = 8;

/// Hosts that are checked at once, which bounds the open sockets.
const CONCURRENT_HOSTS: usize = 8;

/// Size limit of an answer, in bytes.
const MAX_ANSWER: usize = 1024;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The time in which the nodes learn a challenge, and the interval of the requests meanwhile.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_millis(200);

/// Returns the hosts that fail.
pub async fn check(challenges: &[AcmeChallenge]) -> Causes {
    let mut causes = Causes::new();
    for some in challenges.chunks(CONCURRENT_HOSTS) {
        let results = some.iter().zip(join_all(some.iter().map(check_one)).await);
        causes.extend(results.filter_map(|(one, result)| Some((one.host.clone(), result.err()?.message()))));
    }
    causes
}

/// One address must answer rightly, and none wrongly. A silent one passes: its node may be down, or the leader may lack IPv6.
async fn check_one(challenge: &AcmeChallenge) -> Result<(), Failure> {
    let host = &challenge.host;
    let addresses = resolve(host).await;
    let Some(first) = addresses.first() else {
        return Err(Failure::Unresolved(host.clone()));
    };

    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    loop {
        let answers = join_all(addresses.iter().map(|address| answers_rightly(*address, challenge))).await;
        let wrong = addresses
            .iter()
            .zip(&answers)
            .find(|(_, answer)| **answer == Some(false));
        if wrong.is_none() && answers.contains(&Some(true)) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(Failure::Unreached(
                host.clone(),
                *wrong.map_or(first, |(address, _)| address),
            ));
        }
        sleep(INTERVAL).await;
    }
}

/// Leaves out the addresses of the leader's own loopback and link, and of a cloud's metadata.
async fn resolve(host: &str) -> Vec<IpAddr> {
    let Ok(Ok(found)) = timeout(LOOKUP_TIMEOUT, lookup_host((host, PORT))).await else {
        return Vec::new();
    };
    let distinct = BTreeSet::from_iter(found.map(|address| address.ip()));
    let allowed = distinct.into_iter().filter(|address| may_be_backend(*address));
    allowed.take(MAX_ADDRESSES).collect()
}

/// Returns `None` without an answer.
async fn answers_rightly(address: IpAddr, challenge: &AcmeChallenge) -> Option<bool> {
    let exchange = async {
        let request =
            Request::get(format!("{CHALLENGE_PATH}{}", challenge.token)).header(header::HOST, &challenge.host);
        let request = request.body(Empty::<Bytes>::new()).ok()?;
        let stream = TcpStream::connect((address, PORT)).await.ok()?;
        let response = sampan_http::client::send(Box::new(stream), request).await.ok()?;

        let is_found = response.status() == StatusCode::OK;
        let body = sampan_http::body::read(response.into_body(), MAX_ANSWER).await;
        Some(is_found && body.is_ok_and(|body| body.trim_ascii_end() == challenge.answer.as_bytes()))
    };
    timeout(REQUEST_TIMEOUT, exchange).await.ok().flatten()
}
