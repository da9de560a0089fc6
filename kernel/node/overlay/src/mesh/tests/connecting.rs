//! Tests how nodes connect, and how long connections last.
use super::*;

#[test]
fn of_two_that_dial_at_once_one_connection_remains() {
    let mut net = Net::of(2);
    // The second node does not wait for the first to dial.
    let at = net.hosts[1].mesh.by_name["n1"];
    let now = net.now;
    net.hosts[1].mesh.dial_if_needed(at, now);
    assert_eq!(net.open(2), 1);
    net.seconds(5);
    assert_eq!((net.open(1), net.open(2)), (1, 1));
    assert!(
        net.hosts[0]
            .mesh
            .links
            .iter()
            .flatten()
            .all(|link| link.connection.side().is_client())
    );
    assert!(net.joined(1, 2) && net.carries());
}

#[test]
fn only_one_of_two_dials_if_nothing_is_wrong() {
    let mut net = Net::of(3);
    let took = net.until("all are connected", |net| {
        net.joined(1, 2) && net.joined(1, 3) && net.joined(2, 3)
    });
    assert!(took < Duration::from_millis(100), "{took:?}");
    net.seconds(3);
    assert_eq!([1, 2, 3].map(|at| net.open(at)), [2; 3]);
}

#[test]
fn a_peer_with_a_revoked_certificate_loses_its_connection_and_gets_no_other() {
    let mut net = Net::of(3);
    net.until("all are connected", |net| net.joined(1, 2) && net.joined(1, 3));
    let revoked = sampan_tls::Revocation::of_lineage("system:node:n2", Default::default());
    net.hosts[0].credentials.set_revocations(vec![revoked].into());
    net.hosts[0].mesh.close_refused(net.now);
    for _ in 0..20 {
        assert!(!net.joined(1, 2) && net.joined(1, 3));
        net.seconds(1);
    }
    net.hosts[0].credentials.set_revocations(Default::default());
    net.until("it is connected again", |net| net.joined(1, 2));
}

#[test]
fn only_peers_are_accepted() {
    let (authority, other) = (Authority::new(), Authority::new());
    let strangers = [
        ("another authority", other.node("n2")),
        ("not among the peers", authority.node("n9")),
        ("a user", authority.issue("n2", "system:node:n2", "devs")),
        ("a server", authority.issue("n2", "system:server:n2", "system:nodes")),
    ];
    for (what, credentials) in strangers {
        let mut net = Net::new();
        net.host(&authority.node("n1"), "10.42.1.0/24");
        net.host(&credentials, "10.42.2.0/24");
        net.introduce();
        for _ in 0..40 {
            net.run(Duration::from_millis(200));
            assert!(net.status(2, 1).connected.is_none(), "{what}");
            assert!(!net.carries(), "{what}");
        }
    }
    // With the right certificate it is accepted.
    let mut net = Net::of(2);
    net.until("they are connected", |net| net.joined(1, 2));
    assert!(net.carries());
}

#[test]
fn a_node_that_is_no_peer_is_logged_once_a_minute() {
    let mut net = Net::of(2);
    let now = net.now;
    net.hosts[1].mesh.set_peers(Vec::new(), now);
    let took = net.until("the first warning", |net| net.hosts[1].mesh.warned.is_some());
    assert!(took >= Duration::from_secs(10), "it may be joining: {took:?}");
    let first = net.hosts[1].mesh.warned;
    net.seconds(55);
    assert_eq!(net.hosts[1].mesh.warned, first);
    net.seconds(25);
    assert!(net.hosts[1].mesh.warned > first);
}

#[test]
fn an_address_that_changes_is_followed() {
    let mut net = Net::of(2);
    net.until("they are connected", |net| net.joined(1, 2));
    net.run_exactly(millis(100));
    // The node that dialled moves: QUIC migrates the connection.
    net.hosts[0].address = address(11);
    let now = net.now;
    net.hosts[0].mesh.moved_here(now);
    net.run(Duration::from_millis(50));
    assert!(net.carries());
    assert_eq!(net.status(1, 2).connected.unwrap().address, address(11));
    // The node that was dialled moves: it dials.
    net.hosts[1].address = address(12);
    let now = net.now;
    net.hosts[1].mesh.moved_here(now);
    let mut moved = peer(1);
    moved.address = address(11);
    net.hosts[1].mesh.set_peers(vec![moved], now);
    net.run(Duration::from_millis(100));
    assert!(net.carries());
    net.seconds(5);
    assert_eq!((net.open(1), net.open(2)), (1, 1));
    // The node that dialled does not notice its new address, but the other one is configured with it and dials.
    net.hosts[0].address = address(21);
    let mut moved = peer(1);
    moved.address = address(21);
    let now = net.now;
    net.hosts[1].mesh.set_peers(vec![moved], now);
    net.run(Duration::from_millis(100));
    assert!(net.joined(1, 2) && net.carries());
}

#[test]
fn a_peer_that_died_is_noticed_and_comes_back() {
    let mut net = Net::of(2);
    net.until("they are connected", |net| net.joined(1, 2));
    net.dead.push(1);
    let took = net.until("it is noticed", |net| net.status(2, 1).connected.is_none());
    assert!(took < Duration::from_secs(8), "{took:?}");
    net.seconds(60);
    // Both have run on, as after a partition.
    net.dead.clear();
    let took = net.until("it is back", |net| net.joined(1, 2));
    assert!(took < Duration::from_secs(3), "{took:?}");
    assert!(net.carries());
}

#[test]
fn a_peer_that_starts_anew_is_back_at_once() {
    let authority = Authority::new();
    let mut net = Net::new();
    net.host(&authority.node("n1"), "10.42.1.0/24");
    net.host(&authority.node("n2"), "10.42.2.0/24");
    net.introduce();
    net.until("they are connected", |net| net.joined(1, 2));
    net.seconds(3);
    let now = net.now;
    net.hosts[0].mesh = mesh(1, &authority.node("n1"), "10.42.1.0/24");
    net.hosts[0].mesh.set_peers(vec![peer(2)], now);
    net.run(Duration::from_millis(100));
    assert!(net.joined(1, 2) && net.carries());
    net.seconds(10);
    assert_eq!((net.open(1), net.open(2)), (1, 1));
}

#[test]
fn peers_that_stay_are_left_alone() {
    let mut net = Net::of(3);
    net.until("all are connected", |net| net.joined(1, 2) && net.joined(1, 3));
    net.seconds(10);
    let now = net.now;
    net.hosts[0].mesh.set_peers(vec![peer(2)], now);
    net.seconds(1);
    assert!(net.status(2, 1).connected.unwrap().lasting > Duration::from_secs(10));
    assert_eq!(net.hosts[0].mesh.status(net.now).len(), 1);
    assert!(net.status(1, 3).connected.is_none(), "a removed peer is disconnected");
    assert!(net.carries());
    let now = net.now;
    net.hosts[0].mesh.set_peers(vec![peer(2), peer(3)], now);
    net.until("it is a peer again", |net| net.joined(1, 3));
}

#[test]
fn the_certificate_must_have_the_name_of_the_peer() {
    let mut net = Net::of(3);
    // The second node's configured address is that of the third.
    let mut wrong = peer(2);
    wrong.address = address(3);
    let now = net.now;
    for host in &mut net.hosts {
        host.mesh.set_peers(Vec::new(), now);
    }
    net.hosts[0].mesh.set_peers(vec![wrong], now);
    net.hosts[2].mesh.set_peers(vec![peer(1)], now);
    for _ in 0..50 {
        net.run(Duration::from_millis(100));
        assert!(net.status(2, 1).connected.is_none());
    }
}
