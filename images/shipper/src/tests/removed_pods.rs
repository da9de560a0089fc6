//! Tests that the lines of removed pods are sent or counted.
use super::*;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

const POD: &str = "pods/shop_web-0_uid-1";
const HANDED_OVER: &str = "removed/shop_web-0_uid-1";

fn hand_over(node: &Node) {
    fs::rename(node.0.join(POD), node.0.join(HANDED_OVER)).unwrap();
}

/// Runs a shipper whose receiver is away, and ends it in the middle of a request.
fn end_during_outage(node: &Node, meanwhile: impl FnOnce() + 'static) {
    let (mut requests, mut meanwhile) = (0..10, Some(meanwhile));
    let mut shipper = node.start(Protocol::Elasticsearch, move |_| {
        if let Some(act) = meanwhile.take() {
            act();
        }
        requests.next().unwrap_or_else(|| resume_unwind(Box::new(())));
        response(503, &Value::Null)
    });
    assert!(
        catch_unwind(AssertUnwindSafe(|| shipper.step()))
            .unwrap_err()
            .is::<()>()
    );
}

#[test]
fn the_only_line_of_a_quiet_pod_arrives_with_its_labels() {
    let (node, _cleanup) = node("quiet");
    node.append(b"");
    let mut shipper = node.start(Protocol::Elasticsearch, accept);
    run(&mut shipper);
    node.count(0..1);
    fs::remove_dir_all(node.0.join(POD)).unwrap();
    shipper.host.has_api = false;
    let values = run(&mut shipper);
    assert_eq!(messages(&values), ["0"]);
    assert_eq!(values[1]["labels"]["app_kubernetes_io/name"], "web");
    assert_eq!(node.counts().losses(), 0);
}

#[test]
fn a_log_that_is_handed_over_is_sent_once_and_deleted() {
    for seen in [0, 2] {
        let (node, _cleanup) = node("handover");
        let mut shipper = node.start(Protocol::Elasticsearch, accept);
        if seen > 0 {
            node.count(0..seen);
        }
        run(&mut shipper);
        node.count(seen..4);
        node.rotate(1);
        node.count(4..6);
        hand_over(&node);
        assert_eq!(messages(&run(&mut shipper)), numbers(seen..6));
        assert!(!node.0.join(HANDED_OVER).exists());
        assert_eq!(node.counts().losses(), 0);
    }
}

#[test]
fn the_next_shipper_sends_the_pods_that_were_removed_during_an_outage() {
    let (node, _cleanup) = node("replaced");
    node.count(0..3);
    let same = node.clone();
    end_during_outage(&node, move || hand_over(&same));
    assert_eq!(node.ship(), numbers(0..3));
    assert_eq!(node.counts().losses(), 0);
}

#[test]
fn lines_that_are_dropped_during_an_outage_free_the_disk_and_stay_counted() {
    let (node, _cleanup) = node("dropped");
    node.count(0..1);
    let same = node.clone();
    end_during_outage(&node, move || {
        let side = same.0.join(POD).join("side");
        fs::create_dir(&side).unwrap();
        fs::write(side.join("0.log"), format!("{TIME} stdout F a\n").repeat(100)).unwrap();
        hand_over(&same);
    });
    assert!(!node.0.join(HANDED_OVER).join("side").exists());
    assert_eq!(node.ship(), ["0"]);
    assert_eq!(node.counts().dropped, 100);
}

#[test]
fn a_removal_after_the_lease_has_expired_is_a_gap() {
    let (node, _cleanup) = node("expired");
    node.ship();
    fs::remove_dir(node.0.join("removed")).unwrap();
    node.ship();
    assert_eq!(node.counts().gaps, 1);
}
