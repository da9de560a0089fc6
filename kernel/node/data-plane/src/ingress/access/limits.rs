//! Limits the size of a request's body, and the rate and the number of a client's requests.
use super::recent::Recent;
use crate::ingress::{
    body::Body,
    error_response::{Throttled, text_response},
};
use http::{Response, StatusCode, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Body as _;
use parking_lot::Mutex;
use sampan_node_plugins::ingress::{Limits, Rate};
use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// The rates that are remembered at least. With twice as many they take about 9 MiB.
const MIN_RATES: usize = 50_000;

/// The name of routes, and a client of theirs.
type Client = (Arc<str>, IpAddr);

#[derive(Debug, PartialEq)]
pub enum Exceeded {
    Body,
    /// The client may try again after this time.
    Requests(Duration),
}

impl Exceeded {
    /// The statuses are those of ingress-nginx.
    pub fn response(self) -> Response<Body> {
        let Exceeded::Requests(wait) = self else {
            return text_response(
                StatusCode::PAYLOAD_TOO_LARGE,
                "the body is larger than this path allows",
            );
        };
        let mut response = text_response(
            StatusCode::SERVICE_UNAVAILABLE,
            "the client sends more requests than this path allows",
        );
        response
            .headers_mut()
            .insert(header::RETRY_AFTER, (wait.as_secs() + 1).into());
        response.extensions_mut().insert(Throttled);
        response
    }
}

#[derive(Default)]
pub struct Counters {
    /// The time at which the next request is due, as in the generic cell rate algorithm. A changed rate begins anew.
    due: Mutex<Recent<(Client, Rate), Instant, MIN_RATES>>,
    /// The requests under way. No number is 0.
    active: Mutex<HashMap<Client, u32>>,
}

/// Counts a request until it is dropped.
pub struct CountedRequest(Arc<Counters>, Client);

impl Counters {
    pub fn count(
        self: &Arc<Self>,
        client: &Client,
        limits: &Limits,
        now: Instant,
    ) -> Result<Option<CountedRequest>, Exceeded> {
        let counted = limits
            .connections
            .map(|max| self.count_request(client, max))
            .transpose()?;
        if !limits.rates.is_empty() {
            self.count_rates(client, &limits.rates, now)?;
        }
        Ok(counted)
    }

    fn count_request(self: &Arc<Self>, client: &Client, max: u32) -> Result<CountedRequest, Exceeded> {
        let mut active = self.active.lock();
        if active.get(client).copied().unwrap_or(0) >= max {
            return Err(Exceeded::Requests(Duration::ZERO));
        }
        *active.entry(client.clone()).or_default() += 1;
        Ok(CountedRequest(self.clone(), client.clone()))
    }

    /// A request that one rate refuses counts for none.
    fn count_rates(&self, client: &Client, rates: &[Rate], now: Instant) -> Result<(), Exceeded> {
        let mut times = self.due.lock();
        let mut next = Vec::new();
        for rate in rates {
            let key = (client.clone(), *rate);
            let period = Duration::from_secs(rate.seconds.into());
            let interval = period.checked_div(rate.requests).ok_or(Exceeded::Requests(period))?;
            let due = times.get(&key).map_or(now, |due| now.max(*due));
            let wait = (due - now).saturating_sub(interval.saturating_mul(rate.burst));
            if !wait.is_zero() {
                return Err(Exceeded::Requests(wait));
            }
            next.push((key, due.checked_add(interval).unwrap_or(due)));
        }
        next.into_iter().for_each(|(key, due)| times.set(key, due));
        Ok(())
    }
}

impl Drop for CountedRequest {
    fn drop(&mut self) {
        let mut active = self.0.active.lock();
        match active.get_mut(&self.1) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(active.remove(&self.1)),
        }
    }
}

/// Watches a body whose length is not known.
pub struct BodyLimit(Arc<AtomicBool>);

impl BodyLimit {
    /// Makes a body fail after `max` bytes, unless its length decides at once.
    pub fn apply(body: &mut Body, max: u64) -> Result<Option<Self>, Exceeded> {
        if let Some(length) = body.size_hint().exact() {
            return if length > max { Err(Exceeded::Body) } else { Ok(None) };
        }
        let is_exceeded = Arc::new(AtomicBool::new(false));
        let limit = BodyLimit(is_exceeded.clone());
        let limited = Limited::new(
            std::mem::replace(body, Body::empty()),
            usize::try_from(max).unwrap_or(usize::MAX),
        );
        let watched = limited.map_err(move |error| {
            is_exceeded.fetch_or(error.is::<LengthLimitError>(), Ordering::Release);
            error
        });
        *body = Body::filtered(watched.boxed_unsync());
        Ok(Some(limit))
    }

    pub fn is_exceeded(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(number: u8) -> Client {
        ("web".into(), [192, 0, 2, number].into())
    }

    #[test]
    fn a_client_gets_its_burst_and_then_its_rate() {
        let limits = Limits {
            rates: vec![Rate {
                requests: 2,
                seconds: 1,
                burst: 10,
            }],
            ..Limits::default()
        };
        let counters = Arc::new(Counters::default());
        let start = Instant::now();
        let admitted = |(number, second)| {
            let now = start + Duration::from_secs(second);
            (0..50)
                .filter(|_| counters.count(&client(number), &limits, now).is_ok())
                .count()
        };
        assert_eq!(
            [(1, 0), (2, 0), (1, 1), (1, 3), (1, 99)].map(admitted),
            [11, 11, 2, 4, 11]
        );
    }

    #[test]
    fn a_request_counts_until_it_ends() {
        let limits = Limits {
            connections: Some(1),
            ..Limits::default()
        };
        let counters = Arc::new(Counters::default());
        let counts = [1, 1, 2].map(|number| counters.count(&client(number), &limits, Instant::now()));
        assert_eq!(counts.map(|counted| counted.is_ok()), [true, false, true]);
        assert!(counters.active.lock().is_empty());
    }
}
