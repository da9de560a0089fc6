//! Runs the controller on a fake cluster. After each change it gets only the changed keys and those that it requeues.
use super::*;
use gateway_model::{CONTROLLER, GROUP, items, text};
use network_annotations::{ingress::FILTER, service::SOURCE_RANGES};
use sampan_sdk::{
    Value,
    controller::{FakeSnapshot, Object, Query},
    serde_json::json,
};
use std::collections::BTreeSet;

#[derive(Default)]
struct Cluster {
    state: FakeSnapshot,
    now_ms: u64,
    warnings: BTreeSet<String>,
}

/// Parses `KIND NAMESPACE/NAME`, or `KIND NAME` for a kind without namespaces.
fn key(object: &str) -> Key {
    let (kind, name) = object.split_once(' ').unwrap();
    let (namespace, name) = name.split_once('/').unwrap_or(("", name));
    let resource = match kind {
        "Definition" => class::DEFINITIONS.to_owned(),
        "Plugin" => PLUGINS.to_owned(),
        "GatewayClass" => CLASSES.to_owned(),
        "BackendTLSPolicy" => TLS_POLICIES.to_owned(),
        "Service" | "Secret" | "ConfigMap" | "Namespace" => format!("{kind}s"),
        _ => format!("{kind}s.{GROUP}"),
    };
    Key::new(&resource.to_lowercase(), namespace, name)
}

impl Cluster {
    /// Returns a cluster with the Service `a/web`, and the Gateway `a/edge` with an address.
    fn with(mut spec: Value) -> Self {
        let mut cluster = Cluster::default();
        spec["gatewayClassName"] = "sampan".into();
        cluster.spec("Gateway a/edge", spec);
        cluster.spec(
            "Service a/web",
            json!({"ports": [{"name": "http", "port": 80, "protocol": "TCP"}]}),
        );
        let mut ports = cluster.get("Service a/edge-sampan")["spec"]["ports"].take();
        ports
            .as_array_mut()
            .unwrap()
            .iter_mut()
            .for_each(|port| port["nodePort"] = 30_000.into());
        let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
        cluster.patch(
            "Service a/edge-sampan",
            json!({"spec": {"ports": ports}, "status": status}),
        );
        cluster
    }

    fn get(&self, object: &str) -> Value {
        self.state.get(&key(object)).map(|found| found.json).unwrap_or_default()
    }

    fn spec(&mut self, object: &str, spec: Value) {
        self.patch(object, json!({"spec": spec}));
    }

    /// Patches or creates an object.
    fn patch(&mut self, object: &str, mut json: Value) {
        let (key, mut plan) = (key(object), Plan::default());
        (json["kind"], json["metadata"]["name"]) = (object.split(' ').next().into(), key.name.clone().into());
        match self.state.get(&key) {
            Some(known) => plan.patch(&known, json),
            None => plan.create(&key.resource, &key.namespace, json),
        }
        self.settle(plan);
    }

    /// Creates a valid Secret or ConfigMap.
    fn certificate(&mut self, object: &str) {
        let (key, mut plan) = (key(object), Plan::default());
        for name in [format!("{}/certificate", key.name), key.name] {
            plan.create(&key.resource, &key.namespace, json!({"metadata": {"name": name}}));
        }
        self.settle(plan);
    }

    fn delete(&mut self, object: &str) {
        let mut plan = Plan::default();
        plan.delete(&Object::new(key(object), 0, Value::Null));
        self.settle(plan);
    }

    /// Reconciles until the queue is empty, and asserts that no object was missed.
    fn settle(&mut self, mut plan: Plan) {
        let mut queue = BTreeSet::new();
        for round in 0.. {
            assert!(round < 500, "the controller does not stop: {plan:?}");
            self.state.apply(&plan);
            self.now_ms += 1000;
            self.warnings.extend(plan.events.into_iter().map(|event| event.reason));
            queue.extend(plan.writes.into_iter().map(|write| write.key));
            queue.extend(plan.wake_ups.into_iter().map(|(key, _)| key));
            let Some(key) = queue.pop_first() else { break };
            plan = GatewayApi.reconcile(&key, &self.state, self.now_ms).unwrap();
        }
        for object in self.state.list(&Query::all("*")) {
            assert_eq!(GatewayApi.reconcile(&object.key, &self.state, 0).unwrap().writes, []);
        }
    }

    /// Returns the conditions at a path of the status that report a problem: `!Type:Reason` unless true, else `Type:Reason`.
    fn problems(&self, object: &str, path: &str) -> String {
        let (json, mut found) = (self.get(object), Vec::new());
        for condition in json["status"].pointer(path).unwrap()["conditions"].as_array().unwrap() {
            assert_eq!(condition["observedGeneration"], json["metadata"]["generation"]);
            let (kind, reason) = (text(&condition["type"]), text(&condition["reason"]));
            let sign = if condition["status"] == "True" { "" } else { "!" };
            found.extend((kind != reason).then(|| format!("{sign}{kind}:{reason}")));
        }
        found.join(" ")
    }

    fn attached(&self, object: &str) -> Value {
        items(&self.get(object)["status"]["listeners"])
            .iter()
            .map(|one| one["attachedRoutes"].clone())
            .collect()
    }
}

const EDGE: &str = "Gateway a/edge";
const SERVICE: &str = "Service a/edge-sampan";

fn http(name: &str) -> Value {
    json!({"name": name, "port": 80, "protocol": "HTTP", "hostname": format!("{name}.test")})
}

fn route() -> Value {
    json!({"parentRefs": [{"name": "edge", "namespace": "a"}],
        "rules": [{"backendRefs": [{"name": "web", "namespace": "a", "port": 80}]}]})
}

#[test]
fn the_class_follows_its_definition() {
    let (mut cluster, definition) = (Cluster::default(), format!("Definition {CLASSES}"));
    cluster.spec(&definition, json!({"versions": [{"name": "v1beta1", "storage": true}]}));
    assert!(cluster.get("GatewayClass sampan").is_null());
    cluster.patch(
        &definition,
        json!({"status": {"conditions": [{"type": "Established", "status": "True"}]}}),
    );
    cluster.delete("GatewayClass sampan");
    assert_eq!(cluster.problems("GatewayClass sampan", ""), "");
    assert!(cluster.get("GatewayClass sampan")["status"]["supportedFeatures"].is_null());
    let status = json!({"properties": {"supportedFeatures": {"items": {"properties": {}}}}});
    let schema = json!({"openAPIV3Schema": {"properties": {"status": status}}});
    cluster.spec(
        &definition,
        json!({"versions": [{"name": "v1", "storage": true, "schema": schema}]}),
    );
    let class = cluster.get("GatewayClass sampan");
    let names = Vec::from_iter(
        items(&class["status"]["supportedFeatures"])
            .iter()
            .map(|one| text(&one["name"])),
    );
    assert!(
        names.is_sorted() && names.contains(&"UDPRoute") && !names.contains(&"HTTPRouteRetry"),
        "{names:?}"
    );
}

#[test]
fn a_gateway_whose_address_no_node_announces_is_not_programmed() {
    let mut cluster = Cluster::with(json!({"listeners": [http("x")]}));
    let pending =
        json!([{"type": "sampan.dev/AddressPending", "status": "True", "message": "no node can announce it"}]);
    cluster.patch(SERVICE, json!({"status": {"conditions": pending}}));
    assert_eq!(cluster.problems(EDGE, ""), "!Programmed:AddressNotUsable");
    cluster.patch(SERVICE, json!({"status": {"conditions": null}}));
    assert_eq!(cluster.problems(EDGE, ""), "");
}

#[test]
fn the_service_follows_the_gateway_and_keeps_what_others_have_set() {
    let mut cluster = Cluster::with(json!({"listeners": [http("x")], "infrastructure": {"annotations": {"old": "1"}}}));
    assert_eq!(cluster.problems(EDGE, ""), "");
    assert_eq!(cluster.get(EDGE)["status"]["addresses"][0]["value"], "192.0.2.1");
    cluster.patch(SERVICE, json!({"metadata": {"annotations": {"foreign": "1"}}}));
    let listeners = [http("x"), json!({"name": "udp", "port": 80, "protocol": "UDP"})];
    cluster.spec(
        EDGE,
        json!({"listeners": listeners, "infrastructure": null, "addresses": [{"value": "192.0.2.9"}]}),
    );
    assert_eq!(cluster.problems(EDGE, ""), "!Programmed:AddressNotUsable");
    let service = cluster.get(SERVICE);
    let (annotations, ports) = (&service["metadata"]["annotations"], &service["spec"]["ports"]);
    assert_eq!(
        json!(["old", "foreign", "sampan.dev/addresses"].map(|name| &annotations[name])),
        json!([null, "1", "192.0.2.9"])
    );
    assert!(
        ports[0]["nodePort"] == 30_000 && ports[1]["name"] == "udp-80",
        "{ports}"
    );
    cluster.spec(EDGE, json!({"addresses": [{"type": "Hostname", "value": "x.test"}]}));
    assert_eq!(
        cluster.problems(EDGE, ""),
        "!Accepted:UnsupportedAddress !Programmed:Invalid"
    );
    assert_eq!(cluster.get(SERVICE), service);

    cluster.spec("Service a/taken-sampan", json!({}));
    cluster.spec(
        "Gateway a/taken",
        json!({"gatewayClassName": "sampan", "listeners": [http("x")]}),
    );
    assert_eq!(cluster.problems("Gateway a/taken", ""), "!Programmed:NoResources");
    cluster.delete("Service a/taken-sampan");
    assert_eq!(
        cluster.problems("Gateway a/taken", ""),
        "!Programmed:AddressNotAssigned"
    );
}

#[test]
fn the_objects_and_entries_of_other_controllers_are_left_alone() {
    let mut cluster = Cluster::with(json!({"listeners": [http("x")]}));
    cluster.spec("GatewayClass other", json!({"controllerName": "example.com/other"}));
    cluster.spec(
        "Gateway a/other",
        json!({"gatewayClassName": "other", "listeners": [http("x")]}),
    );
    assert!(
        cluster.get("GatewayClass other")["status"].is_null() && cluster.get("Gateway a/other")["status"].is_null()
    );
    let foreign = json!({"parents": [{"parentRef": {"name": "other"}, "controllerName": "example.com/other"}]});
    cluster.patch(
        "HTTPRoute a/r",
        json!({"spec": {"parentRefs": [{"name": "edge"}, {"name": "other"}]}, "status": foreign}),
    );
    assert_eq!(
        cluster.get("HTTPRoute a/r")["status"]["parents"][1]["controllerName"],
        CONTROLLER
    );
    cluster.spec(EDGE, json!({"gatewayClassName": "other"}));
    assert_eq!(cluster.get("HTTPRoute a/r")["status"], foreign);
    assert_eq!(cluster.problems(EDGE, ""), "!Accepted:Pending !Programmed:Pending");
    assert!(cluster.get(SERVICE).is_null() && cluster.warnings.is_empty());
    cluster.delete("GatewayClass other");
    cluster.delete(EDGE);
    assert_eq!(Vec::from_iter(cluster.warnings), ["ClassMissing", "ParentMissing"]);
}

#[test]
fn the_status_of_a_route_follows_everything_that_it_refers_to() {
    let mut selecting = http("x");
    selecting["allowedRoutes"] =
        json!({"namespaces": {"from": "Selector", "selector": {"matchLabels": {"team": "b"}}}});
    let mut cluster = Cluster::with(json!({"listeners": [selecting, http("y")]}));
    let problems = |cluster: &Cluster| cluster.problems("HTTPRoute b/r", "/parents/0");
    cluster.spec("HTTPRoute b/r", route());
    assert_eq!(
        problems(&cluster),
        "!Accepted:NotAllowedByListeners !ResolvedRefs:RefNotPermitted"
    );
    cluster.patch("Namespace b", json!({"metadata": {"labels": {"team": "b"}}}));
    for (kind, name, expected) in [
        ("GRPCRoute", "web", "!ResolvedRefs:RefNotPermitted"),
        ("HTTPRoute", "other", "!ResolvedRefs:RefNotPermitted"),
        ("HTTPRoute", "web", ""),
    ] {
        let from = json!({"group": GROUP, "kind": kind, "namespace": "b"});
        cluster.spec(
            "ReferenceGrant a/g",
            json!({"from": [from], "to": [{"kind": "Service", "name": name}]}),
        );
        assert_eq!(problems(&cluster), expected);
    }
    cluster.spec("GRPCRoute a/r", route());
    assert_eq!(cluster.attached(EDGE), json!([1, 1]));
    cluster.delete("GRPCRoute a/r");
    assert_eq!(cluster.attached(EDGE), json!([1, 0]));
    cluster.delete("Service a/web");
    cluster.spec("HTTPRoute b/r", json!({"hostnames": ["z.test"]}));
    assert_eq!(
        problems(&cluster),
        "!Accepted:NoMatchingListenerHostname !ResolvedRefs:BackendNotFound"
    );
    assert_eq!(cluster.attached(EDGE), json!([0, 0]));
}

#[test]
fn a_backend_for_websockets_over_tls_needs_a_policy() {
    let mut cluster = Cluster::with(json!({"listeners": [http("x")]}));
    let problems = |cluster: &Cluster| cluster.problems("HTTPRoute a/r", "/parents/0");
    cluster.spec("HTTPRoute a/r", route());
    let port = json!({"name": "http", "port": 80, "protocol": "TCP", "appProtocol": "kubernetes.io/wss"});
    cluster.spec("Service a/web", json!({"ports": [port]}));
    assert_eq!(problems(&cluster), "!ResolvedRefs:UnsupportedProtocol");
    cluster.spec(
        "BackendTLSPolicy a/p",
        json!({"targetRefs": [{"group": "", "kind": "Service", "name": "web"}],
            "validation": {"hostname": "web.test", "wellKnownCACertificates": "System"}}),
    );
    assert_eq!(problems(&cluster), "");
    cluster.delete("BackendTLSPolicy a/p");
    assert_eq!(problems(&cluster), "!ResolvedRefs:UnsupportedProtocol");
}

#[test]
fn a_restriction_for_ingresses_is_reported_where_it_stands() {
    for (object, expected) in [
        ("HTTPRoute a/r", "!Accepted:UnsupportedValue"),
        ("Service a/web", "!ResolvedRefs:UnsupportedValue"),
    ] {
        let mut cluster = Cluster::with(json!({"listeners": [http("x")]}));
        cluster.spec("HTTPRoute a/r", route());
        let annotations = json!({"nginx.ingress.kubernetes.io/auth-url": "http://login"});
        cluster.patch(object, json!({"metadata": {"annotations": annotations}}));
        assert_eq!(cluster.problems("HTTPRoute a/r", "/parents/0"), expected);
    }
}

#[test]
fn rules_that_cannot_be_served_are_reported() {
    let mut cluster = Cluster::with(json!({"listeners": [http("x")]}));
    let filter =
        json!({"type": "ExtensionRef", "extensionRef": {"group": "sampan.dev", "kind": "Filter", "name": "login"}});
    let large = json!({"matches": vec![json!({}); 64], "name": "x".repeat(40_000)});
    for (rules, expected) in [
        (json!([{"sessionPersistence": {}}]), "!Accepted:UnsupportedValue"),
        (
            json!([{"matches": [{"path": {"type": "RegularExpression", "value": "("}}]}]),
            "!Accepted:UnsupportedValue",
        ),
        (
            json!([{"filters": [{"type": "RequestHeaderModifier", "requestHeaderModifier": {"remove": ["Content-Length"]}}]}]),
            "!Accepted:UnsupportedValue",
        ),
        (json!([large]), "!Accepted:UnsupportedValue"),
        (json!([{"filters": filter}]), "!Accepted:UnsupportedValue"),
        (
            json!([{}, {"filters": [{"type": "ExternalAuth"}]}]),
            "PartiallyInvalid:UnsupportedValue",
        ),
        (json!([{"filters": [filter, filter]}]), "!Accepted:IncompatibleFilters"),
        (json!([{"filters": [filter]}]), "!ResolvedRefs:FilterNotFound"),
    ] {
        cluster.spec(
            "HTTPRoute a/r",
            json!({"parentRefs": [{"name": "edge"}], "rules": rules}),
        );
        assert_eq!(cluster.problems("HTTPRoute a/r", "/parents/0"), expected);
    }
    cluster.spec(
        "Plugin login-2",
        json!({"world": "filter", "slot": "login", "mode": "Active"}),
    );
    assert_eq!(cluster.problems("HTTPRoute a/r", "/parents/0"), "");
}

#[test]
fn the_earlier_parent_wins_a_conflict_of_listeners() {
    let mut cluster = Cluster::with(json!({"listeners": [http("x")]}));
    let tcp = json!({"name": "tcp", "port": 80, "protocol": "TCP"});
    cluster.spec(
        "ListenerSet a/1",
        json!({"parentRef": {"name": "edge"}, "listeners": [http("x"), tcp, http("y")]}),
    );
    cluster.spec(
        "ListenerSet a/2",
        json!({"parentRef": {"name": "edge"}, "listeners": [http("y")]}),
    );
    cluster.spec(
        "HTTPRoute a/r",
        json!({"parentRefs": [{"kind": "ListenerSet", "name": "2"}]}),
    );
    assert_eq!(
        cluster.problems("ListenerSet a/1", ""),
        "!Accepted:NotAllowed !Programmed:NotAllowed"
    );
    cluster.spec(EDGE, json!({"allowedListeners": {"namespaces": {"from": "Same"}}}));
    let conflict = |reason| format!("!Accepted:{reason} !Programmed:{reason} Conflicted:{reason}");
    let found = [0, 1, 2].map(|index| cluster.problems("ListenerSet a/1", &format!("/listeners/{index}")));
    assert_eq!(
        found,
        [
            conflict("HostnameConflict"),
            conflict("ProtocolConflict"),
            String::new()
        ]
    );
    assert_eq!(cluster.get(EDGE)["status"]["attachedListenerSets"], 1);
    cluster.delete("ListenerSet a/1");
    assert_eq!(cluster.problems("ListenerSet a/2", ""), "");
    assert_eq!(
        (cluster.attached(EDGE), cluster.attached("ListenerSet a/2")),
        (json!([0]), json!([1]))
    );
    cluster.spec(EDGE, json!({"listeners": [http("x"), tcp]}));
    assert_eq!(cluster.problems(EDGE, "/listeners/0"), conflict("ProtocolConflict"));
    cluster.delete(EDGE);
    assert_eq!(
        cluster.problems("ListenerSet a/2", ""),
        "!Accepted:Pending !Programmed:Pending"
    );
}

#[test]
fn an_unreadable_selector_admits_no_namespace() {
    for (labels, expected) in [(json!({}), ""), (json!("team=a"), "!Accepted:NotAllowedByListeners")] {
        let mut listener = http("x");
        listener["allowedRoutes"] = json!({"namespaces": {"from": "Selector", "selector": {"matchLabels": labels}}});
        let mut cluster = Cluster::with(json!({"listeners": [listener]}));
        cluster.spec("HTTPRoute a/r", route());
        assert_eq!(cluster.problems("HTTPRoute a/r", "/parents/0"), expected);
    }
}

#[test]
fn the_end_of_a_certificate_is_told_only_to_a_listener_that_may_use_it() {
    for (mode, namespace, is_told) in [
        ("Terminate", "a", true),
        ("Terminate", "b", false),
        ("Passthrough", "b", false),
    ] {
        let mut cluster = Cluster::with(json!({"listeners": [http("x")]}));
        let expired = json!({"beginsMs": 0, "endsMs": 0, "ends": "then"});
        cluster.patch(&format!("Secret {namespace}/x/certificate"), expired);

        let tls = json!({"mode": mode, "certificateRefs": [{"namespace": namespace, "name": "x"}]});
        let listener = json!({"name": "x", "port": 443, "protocol": "TLS", "tls": tls});
        cluster.spec(EDGE, json!({"listeners": [listener]}));
        let problems = cluster.problems(EDGE, "");
        assert_eq!(problems.contains("CertificateExpired"), is_told, "{mode}: {problems}");
    }
}

#[test]
fn listeners_and_policies_follow_their_certificates() {
    let https = json!({"name": "x", "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"name": "x"}]}});
    let mut cluster = Cluster::with(json!({"listeners": [https]}));
    assert_eq!(
        cluster.problems(EDGE, "/listeners/0"),
        "!Programmed:Invalid !ResolvedRefs:InvalidCertificateRef"
    );
    cluster.certificate("Secret a/x");
    let validation = json!({"caCertificateRefs": [{"kind": "ConfigMap", "name": "ca"}]});
    cluster.spec(
        EDGE,
        json!({"tls": {"frontend": {"default": {"validation": validation}}}}),
    );
    let policies = ["BackendTLSPolicy a/1", "BackendTLSPolicy a/2"];
    for policy in policies {
        cluster.spec(
            policy,
            json!({"targetRefs": [{"kind": "Service", "name": "web"}], "validation": validation}),
        );
    }
    cluster.spec("HTTPRoute a/r", route());
    let both = |cluster: &Cluster| {
        [
            cluster.problems(EDGE, "/listeners/0"),
            cluster.problems(policies[0], "/ancestors/0"),
        ]
    };
    assert!(
        both(&cluster)
            .iter()
            .all(|found| found.starts_with("!Accepted:NoValidCACertificate"))
    );
    cluster.certificate("ConfigMap a/ca");
    assert_eq!(both(&cluster), ["", ""]);
    assert_eq!(cluster.problems(policies[1], "/ancestors/0"), "!Accepted:Conflicted");
    cluster.delete(policies[0]);
    assert_eq!(cluster.problems(policies[1], "/ancestors/0"), "");
    cluster.delete("HTTPRoute a/r");
    assert_eq!(cluster.get(policies[1])["status"]["ancestors"], json!([]));
}

#[test]
fn invalid_and_misplaced_restrictions_are_refused() {
    let refused = "!Accepted:UnsupportedValue !Programmed:Invalid";
    let mut cluster = Cluster::with(json!({"listeners": [http("x")]}));
    for (own, for_service, expected) in [
        ("", "10.9.0.0/33", refused),
        ("10.9.0.0/24", "", refused),
        ("10.9.0.0/24", "10.9.0.0/24", ""),
        ("", "10.9.0.0/24, fd00::/64", ""),
    ] {
        let [own, for_service] = [own, for_service].map(|ranges| json!({"annotations": {SOURCE_RANGES: ranges}}));
        cluster.patch(EDGE, json!({"metadata": own, "spec": {"infrastructure": for_service}}));
        assert_eq!(cluster.problems(EDGE, ""), expected);
    }
    for (value, expected) in [(json!("10.9.0.0/24"), refused), (json!(null), "")] {
        let annotations = json!({"nginx.ingress.kubernetes.io/whitelist-source-range": value});
        cluster.patch(EDGE, json!({"spec": {"infrastructure": {"annotations": annotations}}}));
        assert_eq!(cluster.problems(EDGE, ""), expected);
    }
    cluster.patch(
        "HTTPRoute a/r",
        json!({"metadata": {"annotations": {FILTER: "login"}}, "spec": route()}),
    );
    assert_eq!(
        cluster.problems("HTTPRoute a/r", "/parents/0"),
        "!Accepted:UnsupportedValue"
    );
}

#[test]
fn a_gateway_is_not_programmed_until_its_service_is_updated() {
    for spec in [
        json!({"infrastructure": {"labels": {"new": "1"}}}),
        json!({"listeners": [{"name": "x", "port": 81, "protocol": "TCP"}]}),
    ] {
        let (mut cluster, mut plan) = (Cluster::with(json!({"listeners": [http("x")]})), Plan::default());
        plan.patch(&cluster.state.get(&key(EDGE)).unwrap(), json!({"spec": spec}));
        while plan.writes[0].key != key(SERVICE) {
            cluster.state.apply(&plan);
            plan = GatewayApi.reconcile(&key(EDGE), &cluster.state, 0).unwrap();
        }
        assert_eq!(cluster.problems(EDGE, ""), "!Programmed:Pending");
        cluster.settle(plan);
        assert_eq!(cluster.problems(EDGE, ""), "");
    }
}

#[test]
fn ignored_annotations_and_misspelt_parents_get_a_warning() {
    let annotated = |key: &str| json!({"metadata": {"annotations": {key: "x"}}});
    let parent = |group, kind| json!({"spec": {"parentRefs": [{"group": group, "kind": kind, "name": "edge"}]}});
    let ranges = |text| json!({"spec": {"infrastructure": {"annotations": {SOURCE_RANGES: text}}}});
    let alias = |name| json!({"spec": {"type": "ExternalName", "externalName": name}});
    let web = "HTTPRoute a/r";
    for (object, patch, expected) in [
        (EDGE, ranges(" "), "SourceRangesWide"),
        (EDGE, ranges("10.0.0.0/8, 192.168.77.9/3"), "SourceRangesWide"),
        (EDGE, ranges("10.0.0.1/32, fd00::/64, fd00::1/128"), ""),
        (EDGE, annotated("metallb.io/loadBalancerIPs"), "AnnotationIgnored"),
        (EDGE, annotated("cert-manager.io/cluster-issuer"), ""),
        (web, parent(GROUP, "gateway"), "ParentMissing"),
        (web, parent("gateway.k8s.io", "Gateway"), "ParentMissing"),
        (web, parent("", "Service"), ""),
        ("Service a/web", alias("ledger.bank.svc"), "BackendForbidden"),
        ("Service a/web", alias("other.a.svc"), ""),
    ] {
        let mut cluster = Cluster::with(json!({"listeners": [http("x")]}));
        cluster.spec(web, route());
        cluster.patch(object, patch.clone());
        assert_eq!(String::from_iter(cluster.warnings), expected, "{patch}");
    }
}
