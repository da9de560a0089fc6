//! Tests changing addresses, handovers and failing peers during transfers.
use crate::{
    or_skip,
    stage::{Lab, until},
    traffic::{Transfer, is_reached, ping},
};
use rustix::net::sockopt::socket_recv_buffer_size;
use sampan_overlay::OverlayEvent;

#[test]
fn a_transfer_lives_through_changes_of_address() {
    or_skip!();
    let mut lab = Lab::running(2, 1500);
    let transfer = Transfer::begin(&lab.hosts[0], &lab.hosts[1]);
    transfer.goes_on("the transfer begins");
    // The node that dialled moves: the other end notices by itself.
    lab.hosts[0].move_to(11);
    transfer.goes_on("the transfer goes on from another address");
    until("the peer sees it", || {
        let connected = lab.hosts[1].status("n1").connected;
        connected.is_some_and(|connected| connected.address.ip() == lab.hosts[0].underlay)
    });
    // The node that was dialled moves, and both are informed.
    lab.hosts[1].move_to(12);
    let socket = lab.hosts[1].socket.as_ref().unwrap().try_clone().unwrap();
    lab.hosts[1].overlay().set_socket(socket).unwrap();
    lab.introduce();
    transfer.goes_on("the transfer goes on to another address");
    let lasting = |of: &str, at: usize| lab.hosts[at].status(of).connected.unwrap();
    assert_eq!(lasting("n2", 0).address.ip(), lab.hosts[1].underlay);
    transfer.end();
}

#[test]
fn a_transfer_lives_through_handovers() {
    or_skip!();
    let mut lab = Lab::running(2, 1500);
    let buffer = |lab: &Lab| socket_recv_buffer_size(lab.hosts[0].socket.as_ref().unwrap()).unwrap();
    let transfer = Transfer::begin(&lab.hosts[0], &lab.hosts[1]);
    transfer.goes_on("the transfer begins");
    for at in [1, 0] {
        let peers = vec![lab.hosts[1 - at].as_peer()];
        lab.hosts[at].restart(peers);
        lab.hosts[at].reports(&OverlayEvent::Silent(Vec::new()));
        transfer.goes_on("the transfer goes on");
    }
    transfer.end();
    assert!(buffer(&lab) >= 8 << 20, "{}", buffer(&lab));
}

#[test]
fn an_unannounced_change_of_address_is_detected() {
    or_skip!();
    let mut lab = Lab::running(2, 1500);
    let transfer = Transfer::begin(&lab.hosts[0], &lab.hosts[1]);
    transfer.goes_on("the transfer begins");
    lab.hosts[1].move_to(12);
    transfer.goes_on("the transfer goes on");
    transfer.end();
}

#[test]
fn a_peer_that_dies_is_noticed_and_comes_back() {
    or_skip!();
    let mut lab = Lab::running(3, 1500);
    // It cannot close its connections.
    lab.hosts[1].namespace.ip("link set eth0 down");
    lab.hosts[1].stop();
    lab.hosts[0].reports(&OverlayEvent::Silent(vec![lab.hosts[1].as_peer()]));
    until("it is noticed", || {
        !lab.hosts[0].is_connected("n2") && !lab.hosts[2].is_connected("n2")
    });
    assert!(is_reached(&lab.hosts[0], lab.hosts[2].address()), "the others go on");
    lab.hosts[1].namespace.ip("link set eth0 up");
    lab.hosts[1].start();
    lab.introduce();
    lab.connected();
    lab.hosts[0].reports(&OverlayEvent::Silent(Vec::new()));
    until("it is reached", || ping(&lab.hosts[0], lab.hosts[1].address()));
    assert!(
        lab.hosts[0].status("n3").connected.unwrap().lasting > lab.hosts[0].status("n2").connected.unwrap().lasting
    );
}
