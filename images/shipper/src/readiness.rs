//! The port of the pod's readiness probe. It is open only while the receiver takes lines, so that a wrong password or a long
//! outage shows in the DaemonSet's status.
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener},
    time::{Duration, Instant},
};

/// Time for which all requests may fail.
const TOLERANCE: Duration = Duration::from_secs(60);

/// Connections that are closed at a time, so that no client can keep the shipper busy.
const MAX_ACCEPTS: usize = 64;

#[derive(Default)]
pub struct Readiness {
    /// None: the pod has no probe.
    port: Option<u16>,
    /// The start of the first of the failed requests in a row.
    failing_since: Option<Instant>,
    /// None: not ready, as before the first line is taken.
    listeners: Option<Vec<TcpListener>>,
}

impl Readiness {
    pub fn new(port: Option<u16>) -> Readiness {
        Readiness {
            port,
            ..Readiness::default()
        }
    }

    pub fn is_ready(&self) -> bool {
        self.listeners.is_some()
    }

    /// Notes whether the receiver has taken a line of the request from `begun` to `now`.
    pub fn note(&mut self, is_taken: bool, begun: Instant, now: Instant) {
        if is_taken {
            self.failing_since = None;
            if !self.is_ready() {
                self.listeners = Some(self.port.map(listen).unwrap_or_default());
            }
        } else if now - *self.failing_since.get_or_insert(begun) >= TOLERANCE {
            self.listeners = None;
        }
    }

    /// Closes the connections of probes, which would fill the backlog.
    pub fn answer(&self) {
        for listener in self.listeners.iter().flatten() {
            listener
                .incoming()
                .take(MAX_ACCEPTS)
                .map_while(Result::ok)
                .for_each(drop);
        }
    }
}

/// A pod may lack one of the two families.
fn listen(port: u16) -> Vec<TcpListener> {
    let bind = |address: IpAddr| {
        let listener = TcpListener::bind((address, port))?;
        listener.set_nonblocking(true).map(|()| listener)
    };
    let all = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()].map(bind);
    if let [Err(error), Err(_)] = &all {
        eprintln!("cannot open the port {port} of the readiness probe: {error}");
    }
    all.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_ready_from_the_first_line_until_requests_have_failed_for_a_minute() {
        let (mut readiness, start) = (Readiness::new(None), Instant::now());
        for (second, is_taken, is_ready) in [
            (0, false, false),
            (1, true, true),
            (100, false, true),
            (159, false, true),
            (160, false, false),
            (170, true, true),
            (171, false, true),
        ] {
            let now = start + Duration::from_secs(second);
            readiness.note(is_taken, now, now);
            assert_eq!(readiness.is_ready(), is_ready, "{second}");
        }
    }
}
