//! Tests processes that replace each other on one socket, and the packets that wait meanwhile.
use super::*;
use crate::mesh::{
    staging::{MAX_STAGED, MAX_STAGED_FOR_PEER},
    transport::PROTOCOL_1,
};

/// Two nodes that send each other a packet each millisecond.
struct Exchange {
    net: Net,
    sent: u32,
    /// Packets that wait in the devices.
    queued: [Vec<Vec<u8>>; 2],
}

impl Exchange {
    fn new(mut net: Net) -> Self {
        net.run_exactly(millis(20));
        assert!(net.joined(1, 2));
        Exchange {
            net,
            sent: 0,
            queued: Default::default(),
        }
    }

    fn run(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds {
            for at in [1, 2] {
                self.queued[at - 1].push(numbered(at, 3 - at, self.sent));
                if !self.net.hosts[at - 1].mesh.is_leaving {
                    for packet in std::mem::take(&mut self.queued[at - 1]) {
                        self.net.submit(at, Offload::default(), packet);
                    }
                }
            }
            self.sent += 1;
            self.net.run_exactly(millis(1));
        }
    }

    /// Ends a node's process, and starts the next one after a gap. Returns the milliseconds that it took to leave.
    fn hand_over(&mut self, at: usize, gap: u64) -> u64 {
        self.net.hosts[at - 1].mesh.leave(self.net.now);
        let has_left = |_: &u64| {
            self.run(1);
            self.net.hosts[at - 1].mesh.has_left()
        };
        let took = (1..1000).find(has_left).unwrap();
        self.net.stopped.push(at - 1);
        self.run(gap);
        self.net.restart(at);
        took
    }

    /// Returns the number of packets that were lost since the last call.
    fn lost(&mut self) -> usize {
        self.net.run_exactly(millis(20));
        let given = self.net.hosts.iter_mut().flat_map(|host| host.given.drain(..));
        let arrived = given.count();
        2 * usize::try_from(std::mem::take(&mut self.sent)).unwrap() - arrived
    }

    #[track_caller]
    fn is_settled(&mut self, what: &str) {
        self.net.run_exactly(Duration::from_secs(3));
        assert_eq!((self.net.open(1), self.net.open(2)), (1, 1), "{what}");
        let mut reports = self.net.hosts.iter().flat_map(|host| &host.reports);
        assert!(reports.all(|(_, silent)| silent.is_empty()), "{what}");
    }
}

#[test]
fn a_handover_loses_no_packet() {
    for at in [1, 2] {
        // After the longer gap the peer has dialled, too.
        for gap in [0, 400] {
            let what = format!("n{at} after {gap} ms");
            let mut exchange = Exchange::new(Net::of(2));
            // One process ends before its handshake does.
            for lifetime in [30, 1, 30] {
                exchange.run(lifetime);
                let took = exchange.hand_over(at, gap);
                assert!(took < 20, "{what}: {took} ms");
            }
            exchange.run(30);
            assert_eq!(exchange.lost(), 0, "{what}");
            exchange.is_settled(&what);
        }
    }
}

#[test]
fn two_nodes_that_hand_over_at_once_lose_no_packet() {
    let mut exchange = Exchange::new(Net::of(2));
    exchange.run(10);
    for host in &mut exchange.net.hosts {
        host.mesh.leave(exchange.net.now);
    }
    exchange.run(10);
    for at in [1, 2] {
        assert!(exchange.net.hosts[at - 1].mesh.has_left());
        exchange.net.restart(at);
    }
    exchange.run(30);
    assert_eq!(exchange.lost(), 0);
    exchange.is_settled("both have dialled");
}

#[test]
fn two_nodes_that_dial_at_nearly_the_same_time_lose_no_packet() {
    for (first, delay) in (0..8).map(|case| (case % 2, case / 2)) {
        let mut exchange = Exchange::new(Net::of(2));
        exchange.net.flying.clear();
        for at in [1, 2] {
            exchange.net.restart(at);
            exchange.net.hosts[at - 1].mesh.set_dial_timer(0, None);
        }
        for (host, time) in [(first, delay as u64), (1 - first, 20)] {
            exchange.net.hosts[host].mesh.dial_if_needed(0, exchange.net.now);
            exchange.run(time);
        }
        assert_eq!(exchange.lost(), 0, "host {first} is {delay} ms earlier");
    }
}

#[test]
fn a_peer_uses_the_new_connection_at_once_after_each_crash() {
    for at in [1, 2] {
        let mut exchange = Exchange::new(Net::of(2));
        for lifetime in [0, 0, 500, 3000] {
            exchange.net.run_exactly(millis(lifetime));
            exchange.net.restart(at);
            exchange.net.run_exactly(millis(10));
            exchange.run(10);
            assert_eq!(exchange.lost(), 0, "n{at} after {lifetime} ms");
            assert_eq!((exchange.net.open(1), exchange.net.open(2)), (1, 1));
        }
        exchange.is_settled(&format!("n{at}"));
    }
}

#[test]
fn a_peer_with_the_first_protocol_gets_no_datagram_that_it_does_not_know() {
    for (old, new) in [(1, 2), (2, 1)] {
        let mut net = Net::of(2);
        let host = &mut net.hosts[old - 1];
        let transport = Transport::with_protocols(&host.credentials, 1472, &[PROTOCOL_1]).unwrap();
        host.mesh = mesh_with(old, transport, &format!("10.42.{old}.0/24"));
        net.introduce();
        let mut exchange = Exchange::new(net);
        // It was read from the device, and is not sent yet.
        let last = numbered(new, old, u32::MAX);
        exchange.net.submit(new, Offload::default(), last.clone());
        assert_eq!(exchange.hand_over(new, 0), 1, "it does not wait for the peer");
        exchange.run(20);
        assert!(exchange.net.hosts[old - 1].given.contains(&last));
        assert_eq!(exchange.net.status(new, old).drops.of(Reason::Malformed), 0);
        assert!(exchange.net.joined(1, 2));
        exchange.is_settled(&format!("n{old} is old"));
    }
}

#[test]
fn a_node_leaves_although_its_peer_does_not_answer() {
    let mut exchange = Exchange::new(Net::of(2));
    exchange.net.dead.push(1);
    let took = exchange.hand_over(1, 0);
    assert!((200..=202).contains(&took), "{took} ms");
}

#[test]
fn a_large_packet_waits_for_the_mtu_of_a_new_connection() {
    let mut net = Net::of(2);
    let packet = Sample::udp(1350).made();
    net.submit(1, Offload::default(), packet.clone());
    net.run_exactly(millis(500));
    assert_eq!(net.hosts[1].given, [packet]);
    assert_eq!(net.status(2, 1).drops, Drops::default());
}

#[test]
fn staged_packets_are_bounded_in_bytes_and_time() {
    let mut net = Net::of(1);
    net.hosts[0].mesh.set_peers((2..=11).map(peer).collect(), net.now);
    let mut packet = Sample::tcp(60_000).made();
    for to in 2..=11 {
        packet[18] = to;
        for _ in 0..40 {
            net.submit(1, Offload::default(), packet.clone());
        }
    }
    let away = |net: &Net, of: usize| net.status(of, 1).drops.of(Reason::Away);
    assert_eq!(away(&net, 2), 40 - (MAX_STAGED_FOR_PEER / packet.len()) as u64);
    assert_eq!(away(&net, 11), 40);
    net.run_exactly(millis(900));
    assert!((MAX_STAGED - 65_536..=MAX_STAGED).contains(&net.hosts[0].mesh.staged_bytes));
    net.hosts[0].mesh.set_peers((3..=11).map(peer).collect(), net.now);
    net.run_exactly(millis(200));
    assert_eq!(net.hosts[0].mesh.staged_bytes, 0);
    assert!((3..=11).all(|of| away(&net, of) == 40));
    // The peer becomes silent after four seconds.
    net.run_exactly(millis(2700));
    net.submit(1, Offload::default(), packet.clone());
    assert_eq!(away(&net, 11), 40);
    net.run_exactly(millis(300));
    net.submit(1, Offload::default(), packet);
    assert_eq!(away(&net, 11), 42);
}
