//! Tests a mesh that is too large for a connection to each peer.
use super::*;

/// So many of the peers run. Each hears about eight standing ones.
const HOSTS: usize = 32;

fn all_peers() -> Vec<Peer> {
    (1..=FULL_MESH_PEERS + 2).map(peer).collect()
}

fn start(net: &mut Net, at: usize) {
    let host = &mut net.hosts[at - 1];
    host.mesh = mesh(at, &host.credentials, &format!("10.42.{at}.0/24"));
    host.mesh.resume(all_peers(), net.now);
}

fn is_idle(net: &Net, of: usize, at: usize) -> bool {
    let listed = net.hosts[at - 1].mesh.status(net.now);
    listed.iter().all(|status| status.name != peer(of).name)
}

fn is_silent(net: &Net, of: usize, at: usize) -> bool {
    net.hosts[at - 1].reports.last().unwrap().1.contains(&peer(of))
}

/// Returns the hosts, and those that have no connection with the first.
fn large() -> (Net, Vec<usize>) {
    let mut net = Net::of(HOSTS);
    (1..=HOSTS).for_each(|at| start(&mut net, at));
    net.seconds(7);
    let idle = Vec::from_iter((2..=HOSTS).filter(|of| is_idle(&net, *of, 1)));
    assert!(idle.len() > HOSTS / 2, "{idle:?}");
    (net, idle)
}

fn arrives(net: &mut Net, from: usize, to: usize, within: u64) -> bool {
    net.submit(from, Offload::default(), numbered(from, to, 0));
    net.run_exactly(millis(within));
    std::mem::take(&mut net.hosts[to - 1].given) == [numbered(from, to, 0)]
}

#[test]
fn the_first_packet_arrives_also_behind_nat_and_after_a_restart() {
    let (mut net, idle) = large();
    assert!(arrives(&mut net, 1, idle[0], 10));
    net.behind_nat = Some((address(idle[1]), address(1)));
    assert!(arrives(&mut net, 1, idle[1], 300));

    net.hosts[0].mesh.leave(net.now);
    net.run_exactly(millis(10));
    start(&mut net, 1);
    assert!(arrives(&mut net, idle[0], 1, 100));

    start(&mut net, 1);
    net.run_exactly(millis(100));
    arrives(&mut net, idle[0], 1, 30);
    assert!(arrives(&mut net, idle[0], 1, 10), "a crash costs one packet");
}

#[test]
fn a_connection_ends_when_neither_end_uses_it_and_loses_no_packet() {
    let (mut net, idle) = large();
    for (delay, &other) in (0..4).zip(&idle) {
        let mesh = &mut net.hosts[0].mesh;
        mesh.dial_once(mesh.by_name[&peer(other).name], net.now);
        net.run_exactly(millis(50));
        net.hosts[0].mesh.review(net.now);
        net.run_exactly(millis(delay));
        assert!(arrives(&mut net, 1, other, 20), "after {delay} ms");
        assert!(arrives(&mut net, other, 1, 20), "after {delay} ms");
    }
    net.seconds(5);
    assert!(net.joined(1, idle[0]));
    for known in net
        .hosts
        .iter_mut()
        .flat_map(|host| &mut host.mesh.neighbours)
        .flatten()
    {
        known.used = None;
    }
    net.seconds(3);
    assert!(idle.iter().all(|at| is_idle(&net, *at, 1) && is_idle(&net, 1, *at)));
}

#[test]
fn nodes_without_a_connection_learn_of_a_death_and_of_the_return() {
    let (mut net, idle) = large();
    net.dead.push(0);
    let took = net.until("all know", |net| idle.iter().all(|at| is_silent(net, 1, *at)));
    assert!(took < millis(3000), "{took:?}");
    net.seconds(7);
    assert_eq!(net.hosts[0].mesh.poll_isolated(), Some(true));
    assert_eq!(net.hosts[1].mesh.poll_isolated(), Some(false));
    net.dead.clear();
    net.behind_nat = Some((address(1), address(idle[0])));
    start(&mut net, 1);
    let pods = vec![IpAddr::from([10, 42, 1, 5])];
    net.hosts[0].mesh.set_starting(pods.clone(), net.now);
    net.seconds(5);
    assert!(
        idle.iter()
            .all(|at| !is_silent(&net, 1, *at) && net.hosts[at - 1].starting == pods)
    );
    net.hosts[0].mesh.set_starting(Vec::new(), net.now);
    net.until("they disconnect", |net| idle.iter().all(|at| is_idle(net, 1, *at)));
}

#[test]
fn older_peers_are_dialled_at_a_start_and_stay_connected() {
    let mut net = Net::of(12);
    for (at, host) in (1..).zip(&mut net.hosts) {
        let transport = Transport::with_protocols(&host.credentials, 1472, &[transport::PROTOCOL_2]);
        host.mesh = mesh_with(at, transport.unwrap(), &format!("10.42.{at}.0/24"));
        host.mesh.set_peers(vec![peer(1)], net.now);
    }
    start(&mut net, 1);
    net.run_exactly(millis(20));
    net.seconds(7);
    assert!((2..=12).all(|at| net.status(1, at).connected.unwrap().lasting >= millis(7000)));
}

#[test]
fn a_node_that_reaches_no_standing_peer_keeps_those_that_it_finds() {
    let mut net = Net::of(2);
    let many = Vec::from_iter((1..=250).map(peer));
    for (at, host) in (1..).zip(&mut net.hosts) {
        host.mesh = mesh(at, &host.credentials, &format!("10.42.{at}.0/24"));
        host.mesh.resume(many.clone(), net.now);
    }
    assert!(is_idle(&net, 2, 1));
    net.behind_nat = Some((address(2), address(1)));
    net.seconds(15);
    assert!(net.open(1) < 32 && net.carries());
}
