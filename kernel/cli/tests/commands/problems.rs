//! `status` and the dashboard report the same problems, and notice when they end or the server stops answering.
use crate::commands::several_contexts::{Running, post};
use harness::test_server::{TIMEOUT, TestServer};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

const BROKEN: &str = "\
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Node, metadata: {name: n1}}
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: a}
  spec: &refused
    selector: {matchLabels: {app: a}}
    template:
      metadata: {labels: {app: a}}
      spec: {serviceAccountName: absent, tolerations: [{operator: Exists}], containers: [{name: c, image: c}]}
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: a}, spec: *refused}
- apiVersion: batch/v1
  kind: Job
  metadata: {name: a}
  spec: {template: {spec: {serviceAccountName: absent, restartPolicy: Never, containers: [{name: c, image: c}]}}}
- {apiVersion: v1, kind: Service, metadata: {name: a}, spec: {selector: {app: b}, ports: [{port: 80}]}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: a}
  spec: {defaultBackend: {service: {name: absent, port: {number: 80}}}}
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: a}
  spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: absent}}
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: gears.example.com}
  spec:
    group: example.com
    scope: Namespaced
    names: {kind: Gear, plural: gears}
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
---
apiVersion: example.com/v1
kind: Gear
metadata: {name: a}
status: {conditions: [{type: Ready, status: 'False', reason: Jammed, lastTransitionTime: '2020-01-01T00:00:00Z'}]}
";

#[test]
fn status_and_the_dashboard_name_all_that_is_broken() {
    let server = TestServer::new();
    server.until("status", |text| text.contains("Problems:  none"));
    server.until("status --check", |text| text.contains("Problems:  none"));
    assert!(server.refused("status -n absent --check").contains("not healthy"));
    assert!(server.ok("status -n absent").contains("Namespace absent: NotFound"));
    let dashboard = Running::start(&server, "dashboard");
    let mut reports = post(&dashboard.line(), &json!({"call": "problems"}));
    let mut until = |field: &str, wanted: &dyn Fn() -> Value| {
        test_support::until!(let report = reports.next().unwrap(); report[field] == wanted(), within TIMEOUT, every 1 ms, "{report}");
    };
    until("verdict", &|| "healthy".into());

    server.ok(&format!("apply -f {}", server.file("broken.yaml", BROKEN)));
    for (kind, reason) in [
        ("StatefulSet", "FailedCreate"),
        ("DaemonSet", "FailedCreate"),
        ("Job", "FailedCreate"),
        ("Service", "NoEndpoints"),
        ("Ingress", "ServiceMissing"),
        ("HorizontalPodAutoscaler", "FailedGetScale"),
        ("Gear", "Jammed"),
    ] {
        server.until("status", |text| {
            text.contains(&format!("Problem:   {kind} default/a: {reason}"))
        });
    }
    until("problems", &|| {
        serde_json::from_str(&server.ok("status -o jsonpath={.health.problems}")).unwrap()
    });

    server.ok("delete sts/a ds/a job/a svc/a hpa/a gear/a node/n1");
    let headless = "---\n{apiVersion: v1, kind: Service, metadata: {name: absent}, spec: {clusterIP: None}}";
    server.ok(&format!("apply -f {}", server.file("headless.yaml", headless)));
    server.until("status", |text| text.contains("ServicePortMissing"));
    server.ok(r#"patch service absent -p {"spec":{"ports":[{"port":80}]}}"#);
    until("verdict", &|| "healthy".into());

    let pid = Pid::from_raw(server.pid().cast_signed()).unwrap();
    for (signal, verdict) in [(Signal::STOP, "unreadable"), (Signal::CONT, "healthy")] {
        kill_process(pid, signal).unwrap();
        until("verdict", &|| verdict.into());
    }
}

#[test]
fn status_names_a_plugin_that_widens_what_nodes_read() {
    let server = TestServer::new();
    assert!(!server.ok("status").contains("Access:"));
    let file = server.dir.path().join("hub.wasm");
    std::fs::write(
        &file,
        sampan_builtin::component(test_plugins::OTHERS, "hub-and-spoke").unwrap(),
    )
    .unwrap();
    server.ok(&format!(
        r#"plugin load {} --slot routes --name hub --plugin-config {{"hub":"n1"}}"#,
        file.display()
    ));
    assert!(!server.ok("status").contains("Access:"));
    assert!(server.refused("plugin diff hub").contains("sampan plugin shadow hub"));
    server.ok("plugin shadow hub");
    let status = server.ok("status");
    assert!(
        status.contains("plugin hub: unless this plugin is on standby, each node may read all nodes, since"),
        "{status}"
    );

    let load = format!(
        r#"plugin load {} --plugin-config {{"hub":"n1"}} --name"#,
        file.display()
    );
    let refusal = server.refused(&format!("{load} other --activate"));
    assert!(
        refusal.contains("load it with --slot routes") && !server.ok("plugin list").contains("other"),
        "{refusal}"
    );
    assert!(server.ok(&format!("{load} hub --replace")).contains("slot routes"));
}

#[test]
fn a_job_that_holds_back_the_runs_of_its_cron_job_is_a_problem_until_it_is_gone() {
    let server = TestServer::new();
    let cron = "{apiVersion: batch/v1, kind: CronJob, metadata: {name: backup}, spec: {schedule: '@every 1s', \
        concurrencyPolicy: Forbid, jobTemplate: {spec: {suspend: true, template: {spec: {restartPolicy: Never, \
        containers: [{name: c, image: c}]}}}}}}";
    server.ok(&format!("apply -f {}", server.file("cron.yaml", cron)));

    let problem = "CronJob default/backup: JobAlreadyActive: a Job is still running after ";
    let status = server.until("status", |text| text.contains(problem));
    let job = server.ok("get jobs -o jsonpath={.items[0].metadata.name}");
    assert!(status.contains(&format!("delete the Job {job} ")), "{status}");
    server.until("events --types=Warning", |text| text.contains("JobAlreadyActive"));

    server.ok(r#"patch cronjob backup -p {"spec":{"schedule":"@yearly"}}"#);
    server.ok(&format!("delete job {job}"));
    server.until("status", |text| text.contains("Problems:  none"));
}
