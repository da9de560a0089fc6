//! The controller `ingress-events`: records warning events for Ingresses whose class, annotations, certificates or Services cannot be used.
//!
//! Every node serves all Ingresses, so the leader reports once for all. The plugins on the nodes decide how requests are served.
mod conflicts;
mod endpoints;
mod problem;
mod problems;
mod reach;
mod settings;

use conflicts::Conflicts;
use network_annotations::hosts::{Claims, Hosts, Id, OWNED_HOSTS};
use problem::Problem;
use problems::{CLASSES, Certificates};
use reach::{GRANTS, Reach};
use sampan_sdk::{
    controller::{Access, Controller, Description, Key, Object, Plan, Predicate, Query, Snapshot, Watch, description},
    views::Namespace,
};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

const INGRESSES: &str = "ingresses.networking.k8s.io";

/// The resource of the keys that check an Ingress, or without a name all of a namespace. Other keys only start the delay.
const CHECKS: &str = "checks";

/// Delay before a check: an Ingress, its Service and its Secret are usually created together, in any order.
const DEBOUNCE_MS: u64 = 1000;

/// Interval after which a persisting problem is reported again, since events expire.
const REPEAT_MS: u64 = 30 * 60 * 1000;

/// The result of an Ingress's last check.
#[derive(Default)]
struct Checked {
    /// The time at which each problem is reported again.
    reported: BTreeMap<Problem, u64>,
    certificates: Certificates,
}

impl Checked {
    /// Emits events for the problems that are resolved, new, or due to be repeated.
    fn report(&mut self, plan: &mut Plan, ingress: &Object, problems: Vec<Problem>, now_ms: u64) {
        // `sampan status` counts a warning until this event repeats its message.
        for resolved in self.reported.keys().filter(|problem| !problems.contains(problem)) {
            plan.normal(ingress, "Resolved", format!("no longer true: {}", resolved.message));
        }

        self.reported
            .retain(|problem, again| *again > now_ms && problems.contains(problem));
        for problem in problems {
            self.reported.entry(problem).or_insert_with_key(|problem| {
                plan.warning(ingress, problem.reason, problem.message.clone());
                now_ms + REPEAT_MS
            });
        }
    }
}

#[derive(Default)]
pub struct IngressEvents {
    /// A fresh instance, like a new leader, reports the persisting problems again.
    checked: RefCell<BTreeMap<Key, Checked>>,
    conflicts: RefCell<Conflicts>,
    hosts: RefCell<Hosts>,
    /// For each namespace, the checks of other namespaces that have read its Services and grants since these last changed.
    readers: RefCell<BTreeMap<String, BTreeSet<Key>>>,
    /// The checks of canaries, which depend on the other Ingresses of their namespace.
    canaries: RefCell<BTreeSet<Key>>,
}

impl Controller for IngressEvents {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        description(
            "ingress-events",
            env!("CARGO_PKG_VERSION"),
            "Reports Ingresses whose class, certificates or Services cannot be used.",
        )
    }

    fn watches() -> Vec<Watch> {
        [
            INGRESSES,
            CLASSES,
            "secrets",
            "services",
            endpoints::SLICES,
            GRANTS,
            "namespaces",
        ]
        .map(Watch::For)
        .into()
    }

    fn predicates() -> Vec<Predicate> {
        vec![Predicate::labels(endpoints::SLICES, endpoints::NOT_OF_PODS)]
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &["nodes"],
            writes: &[],
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        let keys = |query: Query| {
            snapshot
                .list(&query.only(&["kind"]))
                .into_iter()
                .map(|ingress| ingress.key)
        };

        match key.resource.as_str() {
            CHECKS if key.name.is_empty() => {
                for ingress in keys(Query::in_namespace(INGRESSES, &key.namespace)) {
                    plan.requeue_after(&Key::new(CHECKS, &key.namespace, &ingress.name), 0);
                }
            }
            CHECKS => self.check(&mut plan, key, snapshot, now_ms),
            INGRESSES => {
                plan.requeue_after(&Key::new(CHECKS, &key.namespace, &key.name), DEBOUNCE_MS);
                for canary in self
                    .canaries
                    .borrow()
                    .iter()
                    .filter(|one| one.namespace == key.namespace)
                {
                    plan.requeue_after(canary, DEBOUNCE_MS);
                }
            }
            CLASSES => {
                for namespace in keys(Query::all(INGRESSES))
                    .map(|key| key.namespace)
                    .collect::<BTreeSet<_>>()
                {
                    plan.requeue_after(&Key::new(CHECKS, &namespace, ""), DEBOUNCE_MS);
                }
            }
            "namespaces" => {
                plan.requeue_after(&Key::new(CHECKS, &key.name, ""), DEBOUNCE_MS);
                self.read_record(&mut plan, key, snapshot);
            }
            _ => {
                plan.requeue_after(&Key::new(CHECKS, &key.namespace, ""), DEBOUNCE_MS);
                for reader in self.readers.borrow_mut().remove(&key.namespace).unwrap_or_default() {
                    plan.requeue_after(&reader, DEBOUNCE_MS);
                }
            }
        }
        Ok(plan)
    }
}

impl IngressEvents {
    /// Follows the record of a Namespace's hosts, and checks the Ingresses that gain or lose one.
    fn read_record(&self, plan: &mut Plan, key: &Key, snapshot: &dyn Snapshot) {
        let namespace = snapshot.get(key).map(|one| one.json).unwrap_or_default();
        let record = Namespace::new(&namespace).metadata().annotations().get(OWNED_HOSTS);
        let (_, changed) = self
            .hosts
            .borrow_mut()
            .set_record(&key.name, record.unwrap_or_default());
        for other in changed {
            plan.requeue_after(&Key::new(CHECKS, &other.namespace, &other.name), 0);
        }
    }

    fn unreachable(&self, key: &Key, ingress: &Object, snapshot: &dyn Snapshot) -> Vec<Problem> {
        let reach = Reach::new(snapshot);
        let problems = reach.problems(ingress);

        let others = reach.namespaces.into_inner().into_iter();
        for namespace in others.filter(|namespace| *namespace != key.namespace) {
            self.readers
                .borrow_mut()
                .entry(namespace)
                .or_default()
                .insert(key.clone());
        }
        problems
    }

    fn check(&self, plan: &mut Plan, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) {
        let ingress = snapshot.get(&Key::new(INGRESSES, &key.namespace, &key.name));
        let ingress = ingress.filter(|ingress| !ingress.is_deleting());
        let class = ingress
            .as_ref()
            .map_or(Ok(false), |one| problems::check_class(one, snapshot));
        let settings = ingress.as_ref().map(settings::of).unwrap_or_default();
        match settings.canary {
            Some(_) => self.canaries.borrow_mut().insert(key.clone()),
            None => self.canaries.borrow_mut().remove(key),
        };

        let has_routes = class == Ok(true) && settings.canary.is_none();
        let mut conflicts = self.conflicts.borrow_mut();
        for other in conflicts.set(key, ingress.as_ref().filter(|_| has_routes)) {
            plan.requeue_after(&other, 0);
        }

        let id = Id::new(&key.namespace, &key.name);
        let mut hosts = self.hosts.borrow_mut();
        let served = ingress.as_ref().filter(|_| class == Ok(true));
        for other in hosts.set(&id, served.map(|one| Claims::of(&one.json))) {
            plan.requeue_after(&Key::new(CHECKS, &other.namespace, &other.name), 0);
        }
        let unreachable = served.map(|one| self.unreachable(key, one, snapshot));

        let mut all = self.checked.borrow_mut();
        let Some(ingress) = ingress else {
            all.remove(key);
            return;
        };
        let checked = all.entry(key.clone()).or_default();

        let certificates = &mut checked.certificates;
        let (mut problems, changes_at) = match class {
            Ok(true) => (
                problems::of(&ingress, &settings, snapshot, certificates, now_ms),
                problems::next_change(certificates, now_ms),
            ),
            Ok(false) => match problems::unserved_from(&ingress) {
                Some(from) if from <= now_ms => (vec![problems::unserved()], None),
                later => (Vec::new(), later),
            },
            Err(problem) => (vec![problem], None),
        };
        let foreign = hosts.refusals(&id).next().map(|message| Problem {
            reason: "HostNotOwned",
            message,
        });
        problems.extend(foreign.or_else(|| conflicts.of(key, &hosts)));
        problems.extend(unreachable.into_iter().flatten());

        checked.report(plan, &ingress, problems, now_ms);
        if let Some(again) = checked.reported.values().chain(&changes_at).min() {
            plan.requeue_after(key, again - now_ms);
        }
    }
}

sampan_sdk::export_controller!(IngressEvents);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{
        Value,
        controller::{FakeSnapshot, Object},
        serde_json::json,
        testing::object,
    };

    fn ingress(class: &str, port: &Value) -> Object {
        let backend = json!({"service": {"name": "web", "port": port}});
        let spec = json!({"ingressClassName": class, "tls": [{"secretName": "tls"}], "defaultBackend": backend,
            "rules": [{"http": {"paths": [{"backend": backend}]}}]});
        object(INGRESSES, "shop", spec)
    }

    /// Returns the events that follow the change of a Service.
    fn events(controller: &IngressEvents, objects: &[Object], now_ms: u64) -> Vec<String> {
        let (snapshot, mut events) = (FakeSnapshot::new(objects.to_vec()), Vec::new());
        let mut keys = vec![(Key::new("services", "default", "web"), 0)];
        while let Some((key, _)) = keys.pop() {
            let plan = controller.reconcile(&key, &snapshot, now_ms).unwrap();
            keys.extend(plan.wake_ups.into_iter().filter(|(_, after)| *after <= DEBOUNCE_MS));
            events.extend(
                plan.events
                    .iter()
                    .map(|event| format!("{}: {}", event.reason, event.message)),
            );
        }
        events
    }

    #[test]
    fn a_problem_is_reported_once_and_again_after_the_interval() {
        let (controller, objects) = (IngressEvents::default(), [ingress("sampan", &json!({"number": 80}))]);
        let expected = [
            "SecretMissing: no certificate is served: Secret \"tls\" not found",
            "ServiceMissing: requests get status 503: Service \"web\" not found",
        ];
        assert_eq!(events(&controller, &objects, 0), expected);
        assert!(events(&controller, &objects, 5000).is_empty());
        assert_eq!(events(&controller, &objects, REPEAT_MS), expected);
    }

    #[test]
    fn a_login_at_a_missing_service_is_reported() {
        let mut login = ingress("sampan", &json!({"number": 80}));
        login.json["metadata"]["annotations"] =
            json!({"nginx.ingress.kubernetes.io/auth-url": "http://logn.default.svc/"});
        let expected = "LoginMissing: the login of auth-url fails with status 500: Service default/logn not found";
        assert!(events(&IngressEvents::default(), &[login], 0).contains(&expected.to_owned()));
    }

    #[test]
    fn paths_that_are_not_served_are_reported() {
        let path = json!({"path": "/a/*", "backend": {"service": {"name": "web"}}});
        let named = |name| {
            object(
                INGRESSES,
                name,
                json!({"rules": [{"host": "h", "http": {"paths": [path]}}]}),
            )
        };
        let service = object("services", "web", json!({"type": "ExternalName"}));
        let (controller, mut objects) = (IngressEvents::default(), [named("a"), named("b"), service]);
        let found = events(&controller, &objects, 0).join("\n");
        let conflict = "h/a/*/ is served by the older Ingress default/a";
        let counts = ["PathUnsupported", "Service", "PathConflict", conflict].map(|text| found.matches(text).count());
        assert_eq!(counts, [2, 0, 1, 1], "{found}");
        objects[0].json["spec"]["rules"][0]["host"] = json!("other");
        let found = events(&controller, &objects, 1);
        assert!(
            found.len() == 1 && found[0].starts_with("Resolved") && found[0].contains(conflict),
            "{found:?}"
        );
    }

    fn within(namespace: &str, mut one: Object) -> Object {
        one.json["metadata"]["namespace"] = json!(namespace);
        Object::new(Key::new(&one.key.resource, namespace, &one.key.name), 1, one.json)
    }

    #[test]
    fn the_host_of_another_namespace_is_reported() {
        let named = |namespace| {
            within(
                namespace,
                object(INGRESSES, "web", json!({"rules": [{"host": "shop.test"}]})),
            )
        };
        let (controller, mut objects) = (IngressEvents::default(), [named("bank"), named("default")]);
        let check_owner = |objects: &[Object]| {
            let snapshot = FakeSnapshot::new(objects.to_vec());
            controller
                .reconcile(&Key::new(CHECKS, "bank", "web"), &snapshot, 0)
                .unwrap()
        };
        assert!(check_owner(&objects).events.is_empty());
        let found = events(&controller, &objects, 0).concat();
        assert!(
            found.starts_with("HostNotOwned: the host shop.test belongs to the namespace bank"),
            "{found}"
        );

        objects[0].json["metadata"]["annotations"] = json!({network_annotations::hosts::SHARE_HOSTS: "default"});
        assert_eq!(
            check_owner(&objects).wake_ups,
            [(Key::new(CHECKS, "default", "web"), 0)]
        );
        assert!(events(&controller, &objects, 1).concat().starts_with("Resolved"));
    }

    #[test]
    fn a_recorded_host_is_reported_with_the_command_that_frees_it() {
        let mut bank = within("", object("namespaces", "bank", json!({})));
        bank.json["metadata"]["annotations"] = json!({OWNED_HOSTS: "shop.test=0"});
        let objects = [
            bank,
            object(INGRESSES, "web", json!({"rules": [{"host": "shop.test"}]})),
        ];
        let (controller, snapshot) = (IngressEvents::default(), FakeSnapshot::new(objects.to_vec()));
        controller.reconcile(&objects[0].key, &snapshot, 0).unwrap();

        let found = events(&controller, &objects, 0).concat();
        assert!(
            found.starts_with("HostNotOwned") && found.contains("release-hosts=shop.test"),
            "{found}"
        );
    }

    #[test]
    fn a_backend_of_another_namespace_is_reported_with_its_remedy() {
        let mut node = within("", object("nodes", "n1", json!({"podCIDRs": ["10.42.0.0/24"]})));
        node.json["status"] = json!({"addresses": [{"address": "192.0.2.1"}]});
        let ledger = within(
            "bank",
            object("services", "ledger", json!({"clusterIPs": ["10.43.0.9"]})),
        );
        let consent = "sampan annotate -n bank service ledger ingress.sampan.dev/share-service-with=default";
        for (name, expected) in [
            ("ledger.bank.svc.cluster.local", Some(consent)),
            ("10.43.0.9", Some(consent)),
            ("10.42.0.7", Some("no Service selects")),
            ("192.0.2.1", Some("sampan label namespace default")),
            ("198.51.100.9", None),
            ("nas.test", None),
        ] {
            let door = object("services", "web", json!({"type": "ExternalName", "externalName": name}));
            let objects = [
                ingress("sampan", &json!({"number": 80})),
                door,
                ledger.clone(),
                node.clone(),
            ];
            let found = events(&IngressEvents::default(), &objects, 0);
            let found = found.iter().find(|event| event.starts_with("BackendForbidden"));
            assert_eq!(
                found.map(|event| event.contains(expected.unwrap())),
                expected.map(|_| true),
                "{name}: {found:?}"
            );
        }
    }

    #[test]
    fn a_backend_that_is_no_service_is_reported() {
        let backend = json!({"resource": {"apiGroup": "example.com", "kind": "Bucket", "name": "icons"}});
        let rule = json!({"http": {"paths": [{"path": "/", "backend": backend}]}});
        for spec in [json!({"defaultBackend": backend}), json!({"rules": [rule]})] {
            let found = events(&IngressEvents::default(), &[object(INGRESSES, "shop", spec)], 0).concat();
            assert!(
                found.starts_with("BackendUnsupported: ") && found.contains("Bucket \"icons\""),
                "{found}"
            );
        }
    }

    #[test]
    fn a_canary_needs_a_main_ingress_with_its_restrictions() {
        let named = |name: &str, annotations: &[(&str, &str)]| {
            let mut one = object(
                INGRESSES,
                name,
                json!({"rules": [{"http": {"paths": [{"path": "/"}]}}]}),
            );
            for (key, value) in annotations {
                one.json["metadata"]["annotations"][format!("nginx.ingress.kubernetes.io/{key}")] = json!(value);
            }
            one
        };
        let found = |objects: &[Object]| events(&IngressEvents::default(), objects, 0).concat();
        let all = [("canary", "true"), ("auth-type", "basic"), ("auth-secret", "users")];
        assert_eq!(found(&[named("a", &all[..1]), named("b", &[])]), "");
        assert!(found(&[named("a", &all[..1])]).contains("no other Ingress"));
        let stricter = found(&[named("a", &all), named("b", &[])]);
        assert!(
            stricter.contains("differ") && stricter.contains("\"users\" not found"),
            "{stricter}"
        );
    }

    #[test]
    fn an_endpoint_with_a_forbidden_address_is_reported() {
        for (address, is_reported) in [("192.0.2.2", false), ("127.0.0.2", true), ("fe80::1", true)] {
            let mut slice = object(endpoints::SLICES, "web-1", Value::Null);
            slice.json["metadata"]["labels"] = json!({"kubernetes.io/service-name": "web"});
            slice.json["endpoints"] = json!([{"addresses": [address]}]);
            let objects = [
                ingress("sampan", &json!({"number": 80})),
                object("services", "web", json!({"ports": [{"port": 80}]})),
                slice,
            ];
            let found = events(&IngressEvents::default(), &objects, 0).concat();
            assert_eq!(found.contains("EndpointUnsupported"), is_reported, "{address}: {found}");
        }
    }

    #[test]
    fn ports_and_certificates_must_be_usable() {
        let ports = json!({"ports": [{"name": "http", "port": 80}, {"port": 53, "protocol": "UDP"}]});
        let found = |port: Value, problem: Value| {
            let check = Object::new(
                Key::new("secrets", "default", "tls/certificate"),
                1,
                json!({"problem": problem}),
            );
            let (secret, service) = (
                object("secrets", "tls", Value::Null),
                object("services", "web", ports.clone()),
            );
            events(
                &IngressEvents::default(),
                &[ingress("", &port), secret, check, service],
                0,
            )
        };
        assert!(found(json!({"name": "http"}), Value::Null).is_empty());
        assert_eq!(
            found(json!({"number": 53}), json!("it has no tls.key")),
            [
                "SecretInvalid: no new certificate is served: Secret \"tls\" is invalid: it has no tls.key",
                "ServicePortMissing: requests get status 503: Service \"web\" has no TCP port 53",
            ]
        );
    }

    #[test]
    fn an_ingress_of_another_class_is_reported_only_if_the_class_is_missing() {
        let mut objects = vec![ingress("nginx", &json!({"number": 80}))];
        let found = events(&IngressEvents::default(), &objects, 0);
        assert!(found.len() == 1 && found[0].starts_with("ClassMissing: "), "{found:?}");
        objects.push(object(CLASSES, "nginx", json!({"controller": "example.com/nginx"})));
        assert!(events(&IngressEvents::default(), &objects, 0).is_empty());
    }

    #[test]
    fn an_ingress_that_gets_no_address_from_its_controller_is_reported() {
        let class = object(CLASSES, "nginx", json!({"controller": "example.com/nginx"}));
        let (controller, mut objects) = (
            IngressEvents::default(),
            [ingress("nginx", &json!({"number": 80})), class],
        );
        let later = objects[0].created_ms() + 30_000;
        assert!(events(&controller, &objects, later).concat().starts_with("NotServed: "));
        objects[0].json["status"] = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
        assert!(events(&controller, &objects, later).concat().starts_with("Resolved: "));
    }

    #[test]
    fn annotations_that_are_not_honoured_are_reported() {
        let found = |class: &str| {
            let mut ingress = ingress(class, &json!({"number": 80}));
            ingress.json["metadata"]["annotations"] =
                json!({"haproxy.org/auth-type": "basic-auth", "haproxy.org/check": "true"});
            let mut service = object("services", "web", Value::Null);
            service.json["metadata"]["annotations"] = json!({"konghq.com/plugins": "login"});
            events(&IngressEvents::default(), &[ingress, service], 0).join("\n")
        };
        for expected in [
            "RestrictionUnsupported: requests",
            "RestrictionUnsupported: Service",
            "no effect: haproxy.org/check",
        ] {
            assert!(found("sampan").contains(expected), "{}", found("sampan"));
        }
        assert!(found("haproxy").contains("cannot enforce the annotation haproxy.org/auth-type"));
    }

    #[test]
    fn the_advice_for_an_internal_class_says_that_it_opens_the_ingress() {
        let found = |class| events(&IngressEvents::default(), &[ingress(class, &json!({"number": 80}))], 0).concat();
        assert!(found("gce-internal").contains("not private") && !found("gce").contains("not private"));
    }
}
