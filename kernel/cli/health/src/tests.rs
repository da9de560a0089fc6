//! Tests of the rules, from objects to the report.
use super::{
    Report, Scope,
    facts::Facts,
    inventory::{Inventory, List, RESOLUTIONS, State, WARNINGS},
    read::note_servers,
    report::Verdict,
};
use sampan_api::{kinds, pod_model::eviction::BUDGETS, rpc};
use sampan_manifests::doc::Doc;
use serde_json::{Value, json};

const LONG_AGO: &str = "2020-01-01T00:00:00Z";

/// Returns an inventory of objects that have the name `web`, and their resource's name as the UID.
fn inventory(objects: &[(&str, Value)]) -> Inventory {
    let mut inventory = Inventory::default();
    for (name, selection) in Scope::default().sources() {
        assert!(kinds::of_resource(&selection.resource).is_some(), "{name}");
        inventory.lists.insert(name, List::empty(State::Read));
    }
    for (revision, (name, mut value)) in objects.iter().cloned().enumerate() {
        let kind = kinds::of_name(name).unwrap();
        (value["apiVersion"], value["kind"]) = (kind.api_version.into(), kind.kind.into());
        let revision = revision.to_string();
        for (field, text) in [
            ("name", "web"),
            ("uid", name),
            ("creationTimestamp", LONG_AGO),
            ("resourceVersion", &revision),
        ] {
            value["metadata"][field] = text.into();
        }
        let list = match value["type"].as_str() {
            Some("Warning") => WARNINGS,
            Some(_) => RESOLUTIONS,
            None => kind.resource,
        };
        inventory
            .lists
            .get_mut(list)
            .unwrap()
            .insert(Facts::of(&Doc::new(value).unwrap()));
    }
    inventory
}

/// Checks that the one problem contains a text, or with an empty text that all is healthy.
#[track_caller]
fn finds(objects: &[(&str, Value)], text: &str) {
    let report = Report::of(&inventory(objects), &Scope::default());
    assert_eq!(report.is_healthy(), text.is_empty(), "{report:?}");
    let is_found = matches!(&report.problems[..], [one] if one.to_string().contains(text));
    assert!(text.is_empty() || is_found, "{report:?}");
}

fn event(kind: &str, about: &str, reason: &str) -> (&'static str, Value) {
    (
        "ev",
        json!({"type": kind, "involvedObject": {"uid": about}, "reason": reason, "message": "why"}),
    )
}

fn condition(name: &str, status: &str) -> Value {
    json!({"status": {"conditions": [{"type": name, "status": status, "lastTransitionTime": LONG_AGO}]}})
}

#[test]
fn a_pod_on_a_node_that_does_not_exist_is_named() {
    finds(
        &[("po", json!({"spec": {"nodeName": "typo"}}))],
        "its node \"typo\" does not exist",
    );
}

#[test]
fn a_start_an_unread_list_or_a_stuck_server_is_not_healthy() {
    let verdict = |inventory: &Inventory| Report::of(inventory, &Scope::default()).verdict;
    assert_eq!(
        verdict(&inventory(&[("sts", json!({"spec": {"replicas": 1}}))])),
        Verdict::InProgress
    );
    let mut known = inventory(&[]);
    known
        .lists
        .insert(WARNINGS, List::empty(State::Failed("forbidden".into())));
    assert_eq!(verdict(&known), Verdict::Incomplete);
    let members = vec![rpc::Member {
        stuck: "full".into(),
        ..Default::default()
    }];
    note_servers(
        &mut known,
        &rpc::StatusResponse {
            members,
            ..Default::default()
        },
    );
    assert_eq!(verdict(&known), Verdict::Problems);
}

#[test]
fn the_status_of_each_kind_counts() {
    let deleted = json!({"metadata": {"deletionTimestamp": LONG_AGO, "finalizers": ["a/b"]}});
    for (resource, value, text) in [
        ("rs", condition("ReplicaFailure", "True"), "ReplicaFailure"),
        ("rc", condition("ReplicaFailure", "True"), "ReplicaFailure"),
        ("hpa", condition("AbleToScale", "False"), "AbleToScale"),
        ("apiservices", condition("Available", "False"), "Available"),
        ("crd", condition("NamesAccepted", "False"), "NamesAccepted"),
        ("pvc", condition("NodeResizeError", "True"), "NodeResizeError"),
        ("pv", json!({"status": {"phase": "Failed"}}), "Failed"),
        ("vs", json!({"status": {"error": {"message": "full"}}}), "full"),
        ("svc", json!({"spec": {"type": "LoadBalancer"}}), "no address"),
        ("ns", deleted, "waits for a/b"),
        ("job", json!({"spec": {"parallelism": 1, "suspend": true}}), ""),
    ] {
        finds(&[(resource, value)], text);
    }
}

#[test]
fn a_stored_restriction_that_fails_open_is_a_problem() {
    let none = json!({"matchLabels": {"pod": "*"}});
    let terms = json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"labelSelector": {}}]});
    let template = json!({"spec": {"affinity": {"podAntiAffinity": terms}}});
    for (resource, spec, text) in [
        (
            "netpol",
            json!({"podSelector": none}),
            "InvalidSelector: spec.podSelector",
        ),
        ("netpol", json!({"ingress": [{"from": [{"podSelector": none}]}]}), ""),
        ("pdb", json!({"selector": none}), "InvalidSelector"),
        (
            "validatingadmissionpolicybindings",
            json!({"matchResources": {"objectSelector": none}}),
            "objectSelector",
        ),
        ("deploy", json!({"replicas": 0, "template": template}), "topologyKey"),
    ] {
        finds(&[(resource, json!({"spec": spec}))], text);
    }
}

#[test]
fn a_service_needs_endpoints_unless_its_workload_is_at_zero() {
    let labels = json!({"app": "web"});
    let service = || {
        (
            "svc",
            json!({"spec": {"selector": labels, "ports": [{"name": "http"}]}}),
        )
    };
    let slice = |port: &str| {
        let metadata = json!({"labels": {"kubernetes.io/service-name": "web"}});
        (
            "endpointslices",
            json!({"metadata": metadata, "endpoints": [{}], "ports": [{"name": port}]}),
        )
    };
    finds(&[service()], "app=web");
    finds(&[service(), slice("http")], "");
    finds(&[service(), slice("other")], "port http");
    finds(
        &[
            service(),
            (
                "deploy",
                json!({"spec": {"template": {"metadata": {"labels": labels}}}}),
            ),
        ],
        "",
    );
    finds(
        &[service(), ("pod", json!({"metadata": {"labels": labels}}))],
        "Pod web",
    );
}

#[test]
fn a_warning_about_an_ingress_counts_until_it_is_resolved() {
    let (warning, resolved) = (
        event("Warning", "ing", "SecretMissing"),
        event("Normal", "ing", "Resolved"),
    );
    finds(&[("ing", json!({})), warning.clone(), resolved.clone()], "");
    finds(&[("ing", json!({})), resolved, warning], "SecretMissing");
    let filtered = json!({"metadata": {"annotations": {"ingress.sampan.dev/filter": "gate"}}});
    finds(&[("ing", filtered)], "FilterMissing");
}

#[test]
fn the_cause_of_a_missing_certificate_goes_before_its_effect() {
    let cause = event("Warning", "ing", "CertificateFailed");
    let effect = event("Warning", "ing", "SecretMissing");
    let mut inventory = inventory(&[("ing", json!({})), cause]);
    let mut later = effect.1;
    later["apiVersion"] = "v1".into();
    later["kind"] = "Event".into();
    later["metadata"] = json!({"name": "later", "uid": "later", "resourceVersion": "9"});
    let warnings = inventory.lists.get_mut(WARNINGS).unwrap();
    warnings.insert(Facts::of(&Doc::new(later).unwrap()));

    let report = Report::of(&inventory, &Scope::default());
    assert!(
        report.problems[0].to_string().contains("CertificateFailed"),
        "{report:?}"
    );
}

#[test]
fn a_missing_service_hides_no_problem_of_a_certificate() {
    let ingress = (
        "ing",
        json!({"spec": {"defaultBackend": {"service": {"name": "gone"}}}}),
    );
    for reason in ["CertificateFailed", "CertificateExpiring"] {
        let text = format!("ServiceMissing: Service \"gone\" not found; {reason}: why");
        finds(&[ingress.clone(), event("Warning", "ing", reason)], &text);
        finds(&[("ing", json!({})), event("Warning", "ing", reason)], reason);
    }
}

#[test]
fn an_acme_account_that_cannot_be_registered_is_a_problem() {
    let failed = json!({"status": {"message": "why"}});
    finds(&[("acmeconfigurations", failed)], "RegistrationFailed: why");
    finds(&[("acmeconfigurations", json!({}))], "");
}

#[test]
fn a_claim_may_wait_only_for_its_first_pod() {
    let claim = || {
        (
            "pvc",
            json!({"spec": {"storageClassName": "web"}, "status": {"phase": "Pending"}}),
        )
    };
    let class = || ("sc", json!({"volumeBindingMode": "WaitForFirstConsumer"}));
    finds(&[claim()], "no volume");
    finds(&[claim(), class()], "");
    finds(&[claim(), class(), event("Warning", "pvc", "Mismatch")], "Mismatch");
}

#[test]
fn a_cron_job_is_judged_by_its_latest_run() {
    let mut job = condition("Failed", "True");
    job["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "batch/v1", "kind": "CronJob", "name": "web", "controller": true}]);
    let cron = |time: &str| ("cj", json!({"status": {"lastSuccessfulTime": time}}));
    finds(&[("job", job.clone()), cron("2019-01-01T00:00:00Z")], "Failed");
    finds(&[("job", job), cron("2021-01-01T00:00:00Z")], "");
    let mut refused = event("Warning", "cj", "ReconcileFailed");
    refused.1["lastTimestamp"] = "2999-01-01T00:00:00Z".into();
    finds(&[cron(""), refused], "ReconcileFailed");
}

#[test]
fn a_webhook_needs_a_service_with_endpoints() {
    let webhook = json!({"clientConfig": {"service": {"namespace": "", "name": "web"}}});
    let labels = json!({"app": "web"});
    let service = ("svc", json!({"spec": {"selector": labels}}));
    let at_zero = (
        "deploy",
        json!({"spec": {"template": {"metadata": {"labels": labels}}}}),
    );
    let slice = json!({"metadata": {"labels": {"kubernetes.io/service-name": "web"}}, "endpoints": [{}]});
    for caller in [
        ("validatingwebhookconfigurations", json!({"webhooks": [webhook]})),
        ("mutatingwebhookconfigurations", json!({"webhooks": [webhook]})),
        ("crd", json!({"spec": {"conversion": {"webhook": webhook}}})),
    ] {
        let all = [
            caller,
            service.clone(),
            at_zero.clone(),
            ("endpointslices", slice.clone()),
        ];
        finds(&all[..1], "does not exist");
        finds(&all[..3], "no ready endpoint");
        finds(&all, "");
        let elsewhere = Scope {
            namespace: "other".into(),
            only: None,
        };
        let report = Report::of(&inventory(&all[..1]), &elsewhere);
        assert!(!format!("{report:?}").contains("webhook's"), "{report:?}");
    }
}

#[test]
fn the_usual_conditions_of_operators_count() {
    for (name, bad, good) in [
        ("Degraded", "True", "False"),
        ("Stalled", "True", "False"),
        ("Synced", "False", "True"),
    ] {
        let has_problem = |status| super::status::of_custom(&condition(name, status)).is_some();
        assert!(has_problem(bad) && !has_problem(good), "{name}");
    }
}

#[test]
fn a_stateful_set_amid_a_rollout_is_not_healthy_unless_it_has_a_partition() {
    for (partition, verdict) in [(0, Verdict::InProgress), (1, Verdict::Healthy)] {
        let set = json!({"spec": {"replicas": 2, "updateStrategy": {"rollingUpdate": {"partition": partition}}},
            "status": {"readyReplicas": 2, "updatedReplicas": 1, "currentRevision": "a", "updateRevision": "b"}});
        assert_eq!(
            Report::of(&inventory(&[("sts", set)]), &Scope::default()).verdict,
            verdict
        );
    }
}

#[test]
fn a_stuck_namespace_names_the_finalizers_of_its_objects() {
    let mut namespace = condition("NamespaceFinalizersRemaining", "True");
    namespace["status"]["conditions"][0]["message"] = "a/b in 1 resource".into();
    namespace["metadata"]["deletionTimestamp"] = LONG_AGO.into();
    finds(&[("ns", namespace)], "a/b in 1 resource");
}

#[test]
fn unfinished_changes_of_keys_are_problems() {
    let cluster = |step: &str| [("clusters", json!({"status": {"authority": {"step": step}}}))];
    finds(&cluster("Issuing"), "rotate-authority");
    finds(&cluster("Done"), "");
    let member = json!({"status": {"encryption": {"problem": "no space"}}});
    finds(&[("members", member)], "no space");
}

/// Returns the problems of a cluster with these objects, and with a ready node for each list of failures.
fn with_failures(objects: &[(&str, Value)], of_nodes: &[Value]) -> String {
    let mut inventory = inventory(objects);
    for (number, failures) in of_nodes.iter().enumerate() {
        let name = format!("n{number}");
        let metadata =
            json!({"name": name, "uid": name, "annotations": {sampan_api::service_account::NODE_ANNOTATION: "true"}});
        let mut node =
            json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": {"podCIDR": "10.42.0.0/24"}});
        node["status"] = json!({"conditions": [{"type": "Ready", "status": "True"}], "failures": failures});
        inventory
            .lists
            .get_mut("nodes")
            .unwrap()
            .insert(Facts::of(&Doc::new(node).unwrap()));
    }
    let report = Report::of(&inventory, &Scope::default());
    Vec::from_iter(report.problems.iter().map(ToString::to_string)).join("\n")
}

#[test]
fn a_failure_that_nodes_report_is_one_problem_of_its_object() {
    let failure = json!([{"kind": "Ingress", "name": "web", "reason": "RequestsFail", "message": "why"}]);
    let nodes = [Value::Null, failure.clone(), failure];
    assert_eq!(
        with_failures(&[("ing", json!({}))], &nodes),
        "Ingress web: RequestsFail: why (node n1 and 1 more)"
    );
    assert_eq!(
        with_failures(&[], &nodes),
        "",
        "the Ingress is gone, or is in another namespace"
    );
    let own = json!([{"reason": "NameServerFails", "message": "why"}]);
    assert_eq!(with_failures(&[], &[own]), "Node n0: NameServerFails: why");
}

#[test]
fn an_address_is_a_problem_if_no_node_can_announce_it() {
    let service = [("svc", json!({"spec": {"type": "ExternalName"}}))];
    let failure =
        json!([{"kind": "Service", "name": "web", "address": "192.0.2.9", "reason": "NotAnnounced", "message": "why"}]);
    assert_eq!(with_failures(&service, &[failure.clone(), Value::Null]), "");
    let expected = "Service web: NotAnnounced: no node can announce 192.0.2.9 (node n0: why)";
    assert_eq!(with_failures(&service, &[failure.clone(), failure]), expected);
}

#[test]
fn a_crash_after_a_failed_probe_names_the_probe() {
    let end = json!({"terminated": {"exitCode": 143, "reason": "Error", "startedAt": "2020-01-02T00:00:00Z"}});
    let status = json!({"name": "c", "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": end});
    for (time, expected) in [
        ("2020-01-02T00:00:09Z", "(Error), after: Liveness probe failed: 404"),
        (LONG_AGO, "(Error)"),
    ] {
        let (name, mut probe) = event("Warning", "po", "Unhealthy");
        (probe["message"], probe["lastTimestamp"]) = ("Liveness probe failed: 404".into(), time.into());
        let pod = ("po", json!({"status": {"containerStatuses": [status]}}));
        let found = with_failures(
            &[pod, (name, probe), ("events", event("Warning", "po", "BackOff").1)],
            &[],
        );
        assert!(found.ends_with(expected), "{found}");
    }
}

#[test]
fn a_silent_node_whose_certificate_has_ended_says_so() {
    let mut node = condition("Ready", "Unknown");
    node["status"]["certificateExpiry"] = LONG_AGO.into();
    finds(&[("no", node)], "its certificate has expired at 2020");
}

#[test]
fn a_silent_node_is_a_problem_while_it_is_still_ready() {
    let mut known = inventory(&[("no", condition("Ready", "True"))]);
    for (silent, expected) in [("deleted", &[][..]), ("web", &[true])] {
        let servers = rpc::StatusResponse {
            silent_nodes: vec![silent.to_owned()],
            ..Default::default()
        };
        note_servers(&mut known, &servers);
        let problems = Report::of(&known, &Scope::default()).problems;
        let found = Vec::from_iter(problems.iter().map(|one| one.to_string().contains("NoHeartbeat")));
        assert_eq!(found, expected, "{problems:?}");
    }
}

#[test]
fn objects_that_nothing_serves_are_problems() {
    let reason = |api_version: &str, kind: &str, status: Value| {
        let object = json!({"apiVersion": api_version, "kind": kind, "status": status});
        super::status::of_custom(&object)
            .map(|problem| problem.reason)
            .unwrap_or_default()
    };
    let (gateways, accepted) = ("gateway.networking.k8s.io/v1", |status| {
        condition("Accepted", status)["status"].take()
    });
    assert_eq!(
        reason("cilium.io/v2", "CiliumNetworkPolicy", Value::Null),
        "NotEnforced"
    );
    assert_eq!(reason(gateways, "HTTPRoute", Value::Null), "NotServed");
    assert_eq!(reason(gateways, "Gateway", accepted("Unknown")), "NotServed");
    assert_eq!(reason(gateways, "Gateway", accepted("True")), "");
    let rootless = json!({"metadata": {"annotations": {sampan_api::service_account::NODE_ANNOTATION: "true"}},
        "status": condition("Ready", "True")["status"]});
    finds(
        &[("no", rootless), ("netpol", json!({"spec": {"podSelector": {}}}))],
        "which runs without root",
    );
}

#[test]
fn a_backup_is_overdue_from_the_time_that_its_schedule_names() {
    let problems = |time: &str| {
        let schedule = json!({"apiVersion": backup_model::API_VERSION, "kind": "BackupSchedule",
            "metadata": {"name": "nightly", "namespace": "shop", "uid": "u", "creationTimestamp": LONG_AGO},
            "status": {"overdue": {"claimName": "data", "time": time}}});
        let mut known = inventory(&[]);
        known
            .lists
            .values_mut()
            .next()
            .unwrap()
            .insert(Facts::of_custom(&schedule));
        Vec::from_iter(
            Report::of(&known, &Scope::default())
                .problems
                .iter()
                .map(ToString::to_string),
        )
    };
    assert!(matches!(&problems(LONG_AGO)[..], [one] if one.contains("BackupOverdue: the claim data")));
    assert_eq!(problems("2999-01-01T00:00:00Z"), [""; 0]);
}

#[test]
fn a_new_backup_schedule_leaves_its_controller_time_to_load() {
    let schedule = json!({"apiVersion": backup_model::API_VERSION, "kind": "BackupSchedule",
        "metadata": {"name": "nightly", "namespace": "shop", "creationTimestamp": "2026-03-01T12:00:00Z"}});
    let facts = Facts::of_custom(&schedule);
    assert!(facts.problem.is_none());
    assert!(matches!(facts.detail, super::facts::Detail::Deadline(due) if due.since == "2026-03-01T12:02:00Z"));
}

#[test]
fn a_cron_job_whose_runs_wait_for_a_hung_job_names_it() {
    let cron = |is_overdue: bool, active: &str, suspend: bool| {
        let job = json!({"name": "web-1", "creationTimestamp": LONG_AGO, "missedRuns": 12, "isOverdue": is_overdue});
        let status =
            json!({"active": [{"name": active}], "lastSkipped": {"reason": "JobAlreadyActive", "blockedBy": job}});
        ("cj", json!({"spec": {"suspend": suspend}, "status": status}))
    };
    finds(&[cron(true, "web-1", false)], "12 runs in a row have not started");
    finds(&[cron(true, "web-1", false)], "delete the Job web-1");
    finds(&[cron(false, "web-1", false)], "");
    finds(&[cron(true, "web-1", true)], "");
    finds(
        &[cron(true, "web-2", false), event("Warning", "cj", "JobAlreadyActive")],
        "",
    );
}

#[test]
fn a_deleted_claim_names_a_pod_that_still_holds_it() {
    let claim = (
        "pvc",
        json!({"metadata": {"deletionTimestamp": LONG_AGO, "finalizers": ["a/b"]}}),
    );
    let mut pod = condition("Ready", "True");
    pod["spec"] = json!({"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "web"}}]});
    finds(&[claim, ("po", pod)], "waits for a/b; the pod web uses it");
}

#[test]
fn budgets_that_select_the_same_pods_are_one_problem() {
    let problems = |selectors: [Value; 2]| {
        let template = json!({"metadata": {"labels": {"app": "web", "tier": "front"}}});
        let status = json!({"readyReplicas": 1, "updatedReplicas": 1});
        let deployment = json!({"spec": {"replicas": 1, "template": template}, "status": status});
        let mut inventory = inventory(&[("deploy", deployment)]);
        for (name, selector) in ["a", "b"].into_iter().zip(selectors) {
            let budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
                "metadata": {"name": name, "uid": name}, "spec": {"selector": selector}});
            let budgets = inventory.lists.get_mut(BUDGETS).unwrap();
            budgets.insert(Facts::of(&Doc::new(budget).unwrap()));
        }
        let report = Report::of(&inventory, &Scope::default());
        Vec::from_iter(report.problems.iter().map(ToString::to_string))
    };
    let of = |key: &str, value: &str| json!({"matchLabels": {key: value}});

    let found = problems([of("app", "web"), of("tier", "front")]);
    let text = "it and the budget a both select the pods of the Deployment web";
    assert!(matches!(&found[..], [one] if one.contains(text)), "{found:?}");
    assert_eq!(problems([of("app", "web"), json!({})]).len(), 1);
    assert_eq!(problems([of("app", "db"), of("app", "db")]).len(), 1);
    assert!(problems([of("app", "web"), of("app", "db")]).is_empty());
    assert!(problems([of("app", "web"), Value::Null]).is_empty());
}

#[test]
fn a_deployment_on_trial_waits_for_the_trial() {
    let conditions = json!([{"type": rollout_model::CONDITION, "status": "Unknown", "lastTransitionTime": LONG_AGO}]);
    let status = json!({"readyReplicas": 3, "updatedReplicas": 1, "conditions": conditions});
    let deployment = json!({"spec": {"replicas": 2}, "status": status});
    let report = Report::of(&inventory(&[("deploy", deployment)]), &Scope::default());

    let is_told =
        matches!(&report.in_progress[..], [one] if one.to_string().contains("the trial of its new pods runs"));
    assert!(is_told && report.problems.is_empty(), "{report:?}");
}
