//! Tests `trafficDistribution` and topology hints.
use super::*;

fn node(name: &str, zone: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": zone}}})
}

#[test]
fn the_nearest_ready_endpoints_are_preferred() {
    for (preference, here, near, expected, after_move) in [
        ("", "ready", "ready", "1 2 3", "1 2 3"),
        ("PreferSameZone", "ready", "ready", "1 2", "1 3"),
        ("PreferClose", "not", "ready", "2", "3"),
        ("PreferSameNode", "ready", "ready", "1", "1"),
        ("PreferSameNode", "draining", "ready", "2", "3"),
        ("PreferSameNode", "not", "not", "3", "3"),
    ] {
        let endpoints = [
            endpoint(1, "here", here),
            endpoint(2, "near", near),
            endpoint(3, "far", "ready"),
        ];
        let mut datapath = datapath(&[
            node("here", "a"),
            node("near", "a"),
            node("far", "b"),
            service("web", &json!({"trafficDistribution": preference})),
            slice("web-1", "web", &endpoints),
        ]);
        assert_eq!(pool(&frontends(&datapath)[0].inside), expected, "{preference}");
        datapath.apply(&[node("here", "b")]);
        assert_eq!(pool(&frontends(&datapath)[0].inside), after_move, "{preference}");
    }
}

#[test]
fn complete_hints_are_followed_on_request() {
    for (mode, hints, expected, after_move) in [
        ("Auto", "baa", "2 3", "1"),
        ("Auto", "ba", "1 2 3", "1 2 3"),
        ("Auto", "bcc", "1 2 3", "1"),
        ("Disabled", "baa", "1 2 3", "1 2 3"),
    ] {
        let mut endpoints = [1, 2, 3].map(|last| endpoint(last, "far", "ready"));
        for (endpoint, zone) in endpoints.iter_mut().zip(hints.chars()) {
            endpoint["hints"] = json!({"forZones": [{"name": zone}]});
        }
        let mut web = service("web", &json!({}));
        web["metadata"]["annotations"]["service.kubernetes.io/topology-mode"] = mode.into();
        let mut datapath = datapath(&[node("here", "a"), web, slice("web-1", "web", &endpoints)]);
        assert_eq!(pool(&frontends(&datapath)[0].inside), expected, "{hints}");
        datapath.apply(&[node("here", "b")]);
        assert_eq!(pool(&frontends(&datapath)[0].inside), after_move, "{hints}");
    }
}
