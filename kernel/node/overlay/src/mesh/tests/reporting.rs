//! Tests when peers are reported as silent, and when as back.
use super::*;

/// Two nodes whose connection has been idle for so long, in addition to two seconds.
fn idle(milliseconds: u64) -> Net {
    let mut net = Net::of(2);
    net.run_exactly(millis(2000 + milliseconds));
    assert_eq!(take_reports(&mut net), [Vec::<Peer>::new()]);
    net
}

/// Returns the first node's reports since the last call.
fn take_reports(net: &mut Net) -> Vec<Vec<Peer>> {
    net.hosts[0].reports.drain(..).map(|(_, silent)| silent).collect()
}

/// Runs until the first node's next report, which must be this one. Returns the time that it took.
#[track_caller]
fn next_report(net: &mut Net, expected: &[Peer]) -> Duration {
    let begun = net.now;
    net.until("a report", |net| !net.hosts[0].reports.is_empty());
    let (time, silent) = net.hosts[0].reports.remove(0);
    assert_eq!(silent, expected);
    time - begun
}

#[test]
fn a_dead_peer_is_reported_in_time() {
    for phase in (0..1100).step_by(250) {
        let mut net = idle(phase);
        // It dies just after a packet.
        net.submit(2, Offload::default(), numbered(2, 1, 0));
        net.run_exactly(LATENCY);
        net.dead.push(1);
        let took = next_report(&mut net, &[peer(2)]);
        assert!((millis(1900)..millis(2200)).contains(&took), "{took:?}");
    }
}

#[test]
fn a_peer_that_leaves_for_good_is_reported_in_time() {
    let mut net = idle(900);
    net.hosts[1].mesh.leave(net.now);
    net.run_exactly(millis(10));
    net.dead.push(1);
    let took = next_report(&mut net, &[peer(2)]);
    assert!((millis(1900)..=millis(2190)).contains(&took), "{took:?}");
}

#[test]
fn replayed_packets_do_not_count() {
    let mut net = idle(0);
    net.submit(2, Offload::default(), numbered(2, 1, 0));
    net.step();
    let recorded = net.flying.iter().find(|packet| packet.from == address(2));
    let recorded = BytesMut::from(&recorded.unwrap().bytes[..]);
    net.dead.push(1);
    for _ in 0..22 {
        let mesh = &mut net.hosts[0].mesh;
        mesh.handle_datagram(net.now, address(2), None, None, recorded.clone());
        net.run_exactly(millis(100));
    }
    assert_eq!(take_reports(&mut net), [[peer(2)]]);
}

#[test]
fn lost_keep_alives_are_no_silence() {
    let mut net = idle(0);
    for phase in (0..1100).step_by(50) {
        net.submit(2, Offload::default(), numbered(2, 1, 0));
        net.run_exactly(millis(50 + phase));
        net.dead.push(1);
        net.run_exactly(millis(600));
        net.dead.clear();
        net.run_exactly(millis(1500));
    }
    assert!(take_reports(&mut net).is_empty());
}

#[test]
fn an_idle_connection_carries_only_keep_alives() {
    let mut net = idle(0);
    let sent = |net: &Net| net.status(2, 1).connected.unwrap().sent;
    let before = sent(&net);
    net.run_exactly(Duration::from_secs(20));
    // A ping and an acknowledgement each second.
    assert!(sent(&net) - before <= 42, "{}", sent(&net) - before);
}

#[test]
fn a_stall_of_this_node_is_no_silence_of_its_peers() {
    // The longer one outlasts the connection.
    for stall in [3000, 10_000] {
        // The peer runs on, or is stalled for even longer.
        for stopped in [vec![0], vec![0, 1]] {
            let mut net = idle(0);
            net.stopped = stopped;
            net.run_exactly(millis(stall));
            net.stopped.retain(|host| *host != 0);
            net.run_exactly(millis(500));
            net.stopped.clear();
            net.run_exactly(millis(5000));
            assert!(take_reports(&mut net).is_empty(), "{stall} ms");
            assert!(net.joined(1, 2) && net.carries());
        }
    }
}

#[test]
fn a_peer_that_is_silent_repeatedly_is_back_later_each_time() {
    let mut net = idle(0);
    for hold_down in [0, 2000, 4000, 8000] {
        net.dead.push(1);
        next_report(&mut net, &[peer(2)]);
        net.dead.clear();
        let took = next_report(&mut net, &[]);
        let expected = millis(hold_down)..millis(hold_down + 3500);
        assert!(expected.contains(&took), "{took:?}");
    }
}

#[test]
fn a_peer_that_refuses_this_node_is_silent() {
    let mut net = idle(0);
    net.hosts[1].mesh.set_peers(Vec::new(), net.now);
    net.run_exactly(Duration::from_secs(6));
    assert_eq!(take_reports(&mut net), [[peer(2)]]);
}

#[test]
fn a_node_that_returns_is_back_at_once() {
    let mut net = idle(0);
    net.dead.push(1);
    next_report(&mut net, &[peer(2)]);
    net.run_exactly(Duration::from_secs(30));
    net.dead.clear();
    net.restart(2);
    assert!(next_report(&mut net, &[]) < millis(100));
}

#[test]
fn the_first_report_waits_for_all_first_peers() {
    let mut net = Net::of(1);
    net.restart(1);
    assert_eq!(next_report(&mut net, &[]), Duration::ZERO);
    let mut net = Net::of(3);
    net.restart(1);
    assert!(next_report(&mut net, &[]) < millis(100));
    let mut net = Net::of(3);
    net.dead.push(2);
    net.restart(1);
    let took = next_report(&mut net, &[peer(3)]);
    assert!((millis(4000)..millis(4200)).contains(&took), "{took:?}");
}

#[test]
fn changes_of_silent_peers_are_reported_together() {
    let mut net = idle(0);
    let mut peers: Vec<Peer> = (2..=4).map(peer).collect();
    let set = |net: &mut Net, peers: &[Peer], milliseconds: u64| {
        net.hosts[0].mesh.set_peers(peers.to_vec(), net.now);
        net.run_exactly(millis(milliseconds));
    };
    set(&mut net, &peers[..2], 10);
    set(&mut net, &peers, 4200);
    assert_eq!(take_reports(&mut net), [&peers[1..]]);
    peers[0].ranges.extend(peer(8).ranges);
    set(&mut net, &peers, 100);
    assert!(take_reports(&mut net).is_empty(), "that peer is not silent");
    peers[1].ranges.extend(peer(9).ranges);
    set(&mut net, &peers, 10);
    peers[2].address = address(14);
    set(&mut net, &peers, 100);
    assert_eq!(take_reports(&mut net), [&peers[1..]]);
    set(&mut net, &peers[..2], 100);
    assert_eq!(take_reports(&mut net), [&peers[1..2]]);
}
