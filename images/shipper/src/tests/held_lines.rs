//! Tests that lines which wait for another attempt delay no others, and are not lost meanwhile.
use super::{rejections::*, *};
use std::{cell::Cell, rc::Rc};

/// Fails the test instead of letting a shipper repeat a request for ever.
fn bounded(mut respond: impl FnMut(&str) -> Response) -> impl FnMut(&str) -> Response {
    let mut requests = 0..5000;
    move |body| {
        requests.next().expect("the shipper makes too many requests");
        respond(body)
    }
}

#[test]
fn later_lines_pass_one_that_waits() {
    for status in [500, 502, 503, 429, 404] {
        for protocol in PROTOCOLS {
            let (node, _cleanup) = node("pass");
            node.count(0..1);
            let mut shipper = node.start(protocol, bounded(rejecting(r#""0""#, status)));
            let begun = shipper.host.now;
            shipper.step();
            node.count(1..100);
            shipper.step();
            assert_eq!(node.counts().sent, 99, "{protocol:?} {status}");
            assert!(
                shipper.host.now - begun < Duration::from_secs(4),
                "{protocol:?} {status}"
            );
        }
    }
}

#[test]
fn a_line_that_makes_the_receiver_hang_takes_a_tenth_of_the_time() {
    let (node, _cleanup) = node("hangs");
    node.count(0..100);
    let mut shipper = node.start(Protocol::Loki, bounded(rejecting(r#""3""#, HANGS)));
    let begun = shipper.host.now;
    shipper.step();
    assert_eq!(node.counts().sent, 99);
    assert!(shipper.host.now - begun < Duration::from_secs(200));
    // Each step sleeps for a second.
    let begun = shipper.host.now;
    (0..3600).for_each(|_| shipper.step());
    assert!(shipper.host.now - begun < Duration::from_secs(4200));
    assert_eq!(node.counts().refused, 0);
}

#[test]
fn a_line_with_an_error_that_may_pass_is_never_refused() {
    let (node, _cleanup) = node("never-refused");
    node.count(0..100);
    let is_away = Rc::new(Cell::new(true));
    let shared = is_away.clone();
    let respond = move |body: &str| bulk(body, (503, "no shard"), |line| shared.get() && line.contains(r#""3""#));
    let mut shipper = node.start(Protocol::Elasticsearch, bounded(respond));
    (0..600).for_each(|_| shipper.step());
    assert_eq!((node.counts().sent, node.counts().refused), (99, 0));
    is_away.set(false);
    (0..31).for_each(|_| shipper.step());
    assert_eq!((node.counts().sent, node.counts().refused), (100, 0));
    assert!(node.ship().is_empty(), "the position has passed the line");
}

#[test]
fn the_next_shipper_sends_a_line_that_has_waited() {
    for is_removed in [false, true] {
        let (node, _cleanup) = node("restart-held");
        node.count(0..3);
        let mut shipper = node.start(Protocol::Elasticsearch, bounded(rejecting(r#""3""#, 503)));
        run(&mut shipper);
        node.count(3..6);
        if is_removed {
            fs::rename(
                node.0.join("pods/shop_web-0_uid-1"),
                node.0.join("removed/shop_web-0_uid-1"),
            )
            .unwrap();
        }
        run(&mut shipper);
        assert_eq!(node.counts().sent, 5);
        assert_eq!(node.ship(), numbers(3..6));
        assert_eq!(node.counts().losses(), 0);
    }
}

#[test]
fn a_container_over_its_rate_limit_waits_in_its_file_and_delays_no_other() {
    const LINES: usize = 30_000;
    let (node, _cleanup) = node("limited");
    node.count(0..LINES);
    let is_limited = Rc::new(Cell::new(true));
    let (shared, mut limit) = (is_limited.clone(), rejecting(r#""main""#, 429));
    let respond = move |body: &str| if shared.get() { limit(body) } else { accept(body) };
    let mut shipper = node.start(Protocol::Loki, bounded(respond));
    run(&mut shipper);
    let side = node.0.join("pods/shop_web-0_uid-1/side");
    fs::create_dir(&side).unwrap();
    fs::write(side.join("0.log"), format!("{TIME} stdout F a\n")).unwrap();
    run(&mut shipper);
    assert_eq!(node.counts().sent, 1);
    is_limited.set(false);
    (0..40).for_each(|_| shipper.step());
    assert_eq!((node.counts().sent, node.counts().losses()), (LINES as u64 + 1, 0));
}
