//! Tests ranges that move between peers, at different times on different nodes, while all nodes send packets.
use super::*;
use quinn_proto::ConnectionError;
use std::collections::HashSet;

const MESH: Option<usize> = None;

/// Longer than any old route is kept.
const OVER: Duration = Duration::from_secs(11);

/// The peers of a node: all others, or only the hub, which has the ranges of all.
fn plan(at: usize, hub: Option<usize>, count: usize) -> Vec<Peer> {
    let others = (1..=count).filter(|other| *other != at);
    match hub.filter(|hub| *hub != at) {
        None => others.map(peer).collect(),
        Some(hub) => {
            let ranges = others.flat_map(|other| peer(other).ranges).collect();
            vec![Peer { ranges, ..peer(hub) }]
        }
    }
}

/// Nodes that all send packets to each other.
struct AllToAll {
    net: Net,
    /// Sender and receiver of each packet.
    sent: Vec<(usize, usize)>,
    /// Interval between packets.
    each: Duration,
    silent: Vec<usize>,
}

impl AllToAll {
    fn of(count: usize, hub: Option<usize>) -> Self {
        let net = Net::of(count);
        let mut talk = AllToAll {
            net,
            sent: Vec::new(),
            each: Duration::from_millis(70),
            silent: Vec::new(),
        };
        (1..=count).for_each(|at| talk.swap(at, hub));
        talk.net.run_exactly(OVER);
        talk
    }

    fn swap(&mut self, at: usize, hub: Option<usize>) {
        let (peers, now) = (plan(at, hub, self.net.hosts.len()), self.net.now);
        self.net.hosts[at - 1].mesh.set_peers(peers, now);
    }

    /// Closes the connection between two nodes.
    fn part(&mut self, one: usize, other: usize) {
        let (now, mesh) = (self.net.now, &mut self.net.hosts[one - 1].mesh);
        let at = mesh.by_name[&format!("n{other}")];
        let link = mesh.neighbours[at].as_ref().unwrap().link.unwrap();
        mesh.links[link].as_mut().unwrap().close(now, CloseReason::Leaving);
        mesh.wait(link);
        mesh.lost(link, &ConnectionError::LocallyClosed, now);
        self.net.run_exactly(Duration::from_millis(20));
    }

    /// Configures the nodes one after another.
    fn swap_all(&mut self, order: &[usize], hub: Option<usize>, gap: Duration) {
        for at in order {
            self.swap(*at, hub);
            self.goes_on(gap);
        }
    }

    /// Sends packets between all nodes for this long.
    fn goes_on(&mut self, time: Duration) {
        let end = self.net.now + time;
        while self.net.now < end {
            let count = self.net.hosts.len();
            let talk: Vec<usize> = (1..=count).filter(|at| !self.silent.contains(at)).collect();
            for (from, to) in talk.iter().flat_map(|from| talk.iter().map(move |to| (*from, *to))) {
                if from != to {
                    let packet = numbered(from, to, u32::try_from(self.sent.len()).unwrap());
                    self.sent.push((from, to));
                    self.net.submit(from, Offload::default(), packet);
                }
            }
            let time = self.each.min(end - self.net.now);
            self.net.run_exactly(time);
        }
    }

    /// Returns sender and receiver of each packet lost since the last call.
    fn lost(&mut self) -> Vec<(usize, usize)> {
        self.net.run_exactly(Duration::from_millis(50));
        let number = |packet: &Vec<u8>| u32::from_be_bytes(packet[28..32].try_into().unwrap());
        let mut got = HashSet::new();
        for (at, host) in self.net.hosts.iter_mut().enumerate() {
            got.extend(host.given.drain(..).map(|packet| (at + 1, number(&packet))));
        }
        let numbers = (0..).zip(std::mem::take(&mut self.sent));
        let lost = numbers.filter(|(number, (_, to))| !got.contains(&(*to, *number)));
        lost.map(|(_, pair)| pair).collect()
    }

    #[track_caller]
    fn lost_nothing(&mut self, what: &str) {
        let lost = self.lost();
        assert!(lost.is_empty(), "{what}: {lost:?}");
    }

    /// Checks that each node has connections to its peers only, and that no old state is left.
    fn is_settled(&self, hub: Option<usize>) {
        let count = self.net.hosts.len();
        for at in 1..=count {
            let mesh = &self.net.hosts[at - 1].mesh;
            let names: Vec<String> = plan(at, hub, count).into_iter().map(|peer| peer.name).collect();
            let status = mesh.status(self.net.now);
            assert!(status.iter().map(|peer| &peer.name).eq(&names));
            assert!(status.iter().all(|peer| peer.connected.is_some()));
            assert_eq!(self.net.open(at), names.len(), "n{at}");
            assert!(!mesh.timers.iter().any(|(_, due)| *due == Timer::Grace));
            assert!(
                mesh.neighbours
                    .iter()
                    .flatten()
                    .all(|known| known.moved_ranges.is_empty())
            );
        }
    }
}

fn commands(of: &[usize]) -> Vec<Vec<usize>> {
    if of.is_empty() {
        return vec![Vec::new()];
    }
    let begun = |first: &usize| {
        let rest: Vec<usize> = of.iter().copied().filter(|other| other != first).collect();
        let rests = commands(&rest).into_iter();
        let all = rests.map(|rest| [vec![*first], rest].concat());
        all.collect::<Vec<_>>()
    };
    of.iter().flat_map(begun).collect()
}

#[test]
fn a_mesh_becomes_a_star_and_a_mesh_again_in_any_order_and_nothing_is_lost() {
    for hub in 1..=3 {
        let mut talk = AllToAll::of(3, MESH);
        for order in commands(&[1, 2, 3]) {
            for gap in [0, 900].map(Duration::from_millis) {
                for to in [Some(hub), MESH] {
                    talk.swap_all(&order, to, gap);
                    talk.goes_on(OVER);
                    talk.lost_nothing(&format!("{order:?} to {to:?}, one each {gap:?}"));
                    talk.is_settled(to);
                }
            }
        }
    }
}

#[test]
fn another_becomes_the_hub_in_any_order_and_nothing_is_lost() {
    // By their names the first node dials all others, and the last one none.
    let mut talk = AllToAll::of(4, Some(4));
    for order in commands(&[1, 2, 3, 4]) {
        for hub in [1, 4] {
            // The same configuration is applied repeatedly.
            for _ in 0..5 {
                talk.swap_all(&order, Some(hub), Duration::from_millis(400));
            }
            talk.goes_on(OVER);
            talk.lost_nothing(&format!("{order:?} to {hub}"));
            talk.is_settled(Some(hub));
        }
    }
}

#[test]
fn repeated_changes_lose_nothing_and_leave_nothing() {
    for pause in [100, 1000, 2100, 4000].map(Duration::from_millis) {
        let mut talk = AllToAll::of(3, MESH);
        for _ in 0..10 {
            for to in [Some(2), MESH] {
                talk.swap_all(&[3, 1, 2], to, Duration::from_millis(50));
                talk.goes_on(pause);
                talk.lost_nothing(&format!("each {pause:?}, to {to:?}"));
                let timers = &talk.net.hosts[0].mesh.timers;
                assert!(timers.iter().filter(|(_, due)| *due == Timer::Grace).count() <= 1);
            }
        }
        talk.goes_on(OVER);
        talk.lost_nothing("at last");
        talk.is_settled(MESH);
    }
}

#[test]
fn a_route_waits_until_the_other_end_accepts_the_connection() {
    for order in [[1, 2, 3], [3, 2, 1]] {
        let mut talk = AllToAll::of(3, Some(2));
        talk.silent.push(2);
        // Shorter than it takes to learn that the other end does not accept this node as a peer.
        talk.each = LATENCY / 2;
        talk.swap_all(&order, MESH, Duration::from_millis(2500));
        talk.lost_nothing(&format!("{order:?}"));
    }
}

#[test]
fn the_old_way_stays_until_the_new_one_is_there() {
    let mut talk = AllToAll::of(3, MESH);
    talk.part(2, 1);
    talk.part(2, 3);
    talk.net.dead.push(1);
    talk.silent.push(2);
    talk.swap_all(&[1, 3], Some(2), Duration::from_millis(100));
    talk.goes_on(Duration::from_secs(3));
    talk.lost_nothing("the hub is away");
    talk.net.dead.clear();
    talk.goes_on(Duration::from_secs(20));
    talk.lost_nothing("it comes");
    talk.silent.clear();
    talk.is_settled(Some(2));
}

#[test]
fn nothing_is_kept_for_long_if_the_new_way_is_never_there() {
    let mut talk = AllToAll::of(3, MESH);
    talk.net.dead.push(1);
    talk.silent.push(2);
    talk.net.seconds(8);
    talk.swap_all(&[1, 3], Some(2), Duration::ZERO);
    talk.goes_on(Duration::from_millis(9500));
    talk.lost_nothing("the hub is away");
    talk.goes_on(Duration::from_secs(1));
    assert!(!talk.lost().is_empty());
    let all = talk.net.hosts[0].mesh.neighbours.iter().flatten();
    assert!(all.map(|known| &known.peer.name).eq(["n2"]));
}

#[test]
fn an_old_way_that_ends_is_left_at_once() {
    let mut talk = AllToAll::of(3, MESH);
    talk.swap_all(&[1, 2, 3], Some(2), Duration::from_millis(50));
    talk.net.run_exactly(Duration::from_millis(50));
    assert_eq!(talk.net.open(1), 2, "the old one and that to the hub");
    talk.part(3, 1);
    talk.goes_on(Duration::from_secs(5));
    talk.lost_nothing("the old way is no more");
    assert_eq!(talk.net.open(1), 1, "it is not made again");
    // No new connection is made until they are peers again.
    talk.swap_all(&[1, 3], MESH, Duration::ZERO);
    talk.net.run_exactly(Duration::from_millis(15));
    assert!(talk.net.joined(1, 3));
}

#[test]
fn removed_peers_are_not_in_the_status() {
    let mut talk = AllToAll::of(3, MESH);
    talk.swap(1, Some(2));
    let names = |net: &Net| {
        let status = net.hosts[0].mesh.status(net.now);
        status.into_iter().map(|peer| peer.name).collect::<Vec<_>>()
    };
    assert_eq!(names(&talk.net), ["n2"]);
    assert_eq!(talk.net.open(1), 2);
    talk.net.seconds(9);
    assert_eq!((names(&talk.net).len(), talk.net.open(1)), (1, 2));
    talk.net.run_exactly(Duration::from_millis(1100));
    assert_eq!(talk.net.open(1), 1);
}

/// Returns true if a packet for `to` arrives that `from` sends by way of `by`.
fn arrives(net: &mut Net, from: usize, by: usize, to: usize) -> bool {
    let mesh = &mut net.hosts[from - 1].mesh;
    let mut routes = Table::default();
    let route = PeerRoute {
        to: mesh.by_name[&format!("n{by}")],
        before: None,
    };
    routes.insert(peer(to).ranges[0], route);
    let before = std::mem::replace(&mut mesh.routes, routes);
    net.submit(from, Offload::default(), numbered(from, to, 0));
    net.hosts[from - 1].mesh.routes = before;
    net.run(Duration::from_millis(20));
    !std::mem::take(&mut net.hosts[to - 1].given).is_empty()
}

#[test]
fn ranges_that_no_peer_has_are_refused_at_once() {
    // For a while a moved range is valid from both peers.
    let mut talk = AllToAll::of(3, MESH);
    let net = &mut talk.net;
    assert!(arrives(net, 3, 1, 1) && !arrives(net, 3, 2, 1));
    let now = net.now;
    net.hosts[0].mesh.set_peers(plan(1, Some(2), 3), now);
    assert!(arrives(net, 3, 1, 1) && arrives(net, 3, 2, 1));
    // The third node leaves the cluster.
    let now = net.now;
    net.hosts[0].mesh.set_peers(vec![peer(2)], now);
    assert_eq!(net.open(1), 1);
    assert!(!arrives(net, 3, 2, 1));
    // The same for a range that a remaining peer had.
    let now = net.now;
    net.hosts[0].mesh.set_peers(plan(1, Some(2), 3), now);
    assert!(arrives(net, 3, 2, 1));
    let now = net.now;
    net.hosts[0].mesh.set_peers(plan(1, MESH, 3), now);
    assert!(arrives(net, 3, 2, 1));
    let now = net.now;
    net.hosts[0].mesh.set_peers(vec![peer(2)], now);
    assert!(!arrives(net, 3, 2, 1));
    assert!(net.joined(1, 2));
}
