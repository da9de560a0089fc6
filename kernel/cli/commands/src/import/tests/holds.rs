//! Tests of what an import does not understand, and of its advice.
use super::{NODE, held, item, objects, of, planned, web};
use crate::import::{ImportPlan, Options, item::Item, plan, plan::Section, read_exports, report_text};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::json;
use std::io::Write;

pub const TRAEFIK: &str = "--providers.kubernetesingress --entryPoints.web.address=:8000";

fn fixture(name: &str) -> String {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/import");
    std::fs::read_to_string(format!("{folder}/{name}.yaml")).unwrap()
}

pub fn controller(namespace: &str, name: &str, flags: &str) -> String {
    let labels = json!({"app.kubernetes.io/name": name});
    let container = json!({"name": "c", "image": name, "args": Vec::from_iter(flags.split(' '))});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "namespace": namespace, "labels": labels},
        "spec": {"selector": {"matchLabels": labels}, "template": template}});
    deployment.to_string()
}

pub fn ingress(name: &str, hosts: &[&str]) -> String {
    let rules = Vec::from_iter(hosts.iter().map(|host| json!({"host": host})));
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": name}, "spec": {"rules": rules}}).to_string()
}

fn causes(plan: &ImportPlan, section: Section) -> Vec<&str> {
    let findings = plan.findings.iter().filter(|(finding, _)| finding.section == section);
    findings.flat_map(|(_, ids)| ids).map(String::as_str).collect()
}

#[test]
fn each_protected_route_is_held_for_its_own_cause() {
    let traefik = "deployment/kube-system/traefik:entrypoints";
    for (file, route, cause) in [
        ("1-https-only-service", "ingress", "service/kube-system/traefik:clients"),
        ("2-ingressroute-guards-a-path", "ingress", "ingressroute/default/guard"),
        (
            "3-client-certificates",
            "ingress",
            &format!("{traefik}.websecure.http.tls.options"),
        ),
        ("4-default-entry-point", "ingress", traefik),
        ("6-no-class", "ingress", "ingressclass/nginx:no-class"),
        ("7-httproute", "httproute", &format!("{traefik}.web.http.middlewares")),
    ] {
        let plan = of(&[&fixture(&format!("routes/{file}"))]);
        let held_by = &item(&plan, &format!("{route}/default/app")).held_by;
        assert!(held_by.contains(cause), "{file}: {held_by:?}");
        assert!(plan.guards.iter().any(|guard| guard.cause == cause), "{file}");
    }
}

fn node(flags: &str) -> String {
    let metadata = json!({"name": "n", "annotations": {"k3s.io/node-args": flags}});
    json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata}).to_string()
}

fn custom(version: &str, kind: &str) -> String {
    format!("{{apiVersion: {version}, kind: {kind}, metadata: {{name: x}}}}")
}

pub fn cilium(data: &str) -> String {
    format!(
        "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: cilium-config, namespace: kube-system}}, data: {data}}}"
    )
}

pub fn nginx(flags: &str) -> String {
    let flags = format!("/nginx-ingress-controller --watch-ingress-without-class {flags}");
    controller("edge", "nginx", &flags)
}

#[test]
fn whatever_is_on_no_list_holds_back() {
    let traefik = controller("kube-system", "traefik", TRAEFIK);
    for (object, expected) in [
        (traefik.clone(), None),
        (
            controller("kube-system", "traefik", &format!("{TRAEFIK} --new.Thing=1")),
            Some("deployment/kube-system/traefik:new.thing"),
        ),
        (
            traefik.replace(
                r#""name":"c""#,
                r#""name":"c","volumeMounts":[{"mountPath":"/etc/traefik"}]"#,
            ),
            Some("deployment/kube-system/traefik:mount/etc/traefik"),
        ),
        (nginx("--election-id leader"), None),
        (
            nginx("--watch-namespace public"),
            Some("deployment/edge/nginx:watch-namespace"),
        ),
        (
            nginx("--configmap=edge/absent"),
            Some("deployment/edge/nginx:configmap"),
        ),
        (custom("traefik.io/v1alpha1", "Future"), Some("future/x")),
        (
            custom("crd.projectcalico.org/v1", "HostEndpoint"),
            Some("hostendpoint/x"),
        ),
        (custom("crd.projectcalico.org/v1", "IPPool"), None),
        (cilium("{enable-policy: default, routing-mode: tunnel}"), None),
        (
            cilium("{enable-policy: always}"),
            Some("configmap/kube-system/cilium-config:enable-policy"),
        ),
        (
            node(r#"["server", "--disable", "traefik", "--kubelet-arg", "--max-pods=200"]"#),
            None,
        ),
        (
            node(r#"["server", "--default-runtime", "runsc"]"#),
            Some("node/n:default-runtime"),
        ),
        (
            node(r#"["agent", "--kubelet-arg", "seccomp-default=true"]"#),
            Some("node/n:seccomp-default"),
        ),
    ] {
        let plan = of(&[NODE, &object, &web(), &ingress("app", &["app.test"])]);
        assert_eq!(causes(&plan, Section::Held), expected.as_slice(), "{object}");
        assert_eq!(
            [held(&plan).is_empty(), plan.guards.is_empty(), plan.is_complete()],
            [expected.is_none(); 3],
            "{object}"
        );
    }
}

#[test]
fn a_route_of_traefik_holds_back_all_that_could_get_its_requests() {
    let held_for = |rule: &str| {
        let route = json!({"apiVersion": "traefik.io/v1alpha1", "kind": "IngressRoute", "metadata": {"name": "r"}, "spec": {"routes": [{"match": rule}]}});
        let ingresses = [
            ingress("both", &["a.test", "b.test"]),
            ingress("b", &["b.test"]),
            ingress("c", &["c.test"]),
        ];
        held(&of(&[&route.to_string(), &ingresses.join("\n---\n")]))
            .join(" ")
            .replace("ingress/default/", "")
    };
    assert_eq!(held_for("Host(`A.test`) && (Path(`/x`) || Path(`/y`))"), "b both");
    for rule in [
        "Host(`a.test`) && Path(`/x`) || Path(`/y`)",
        "!Host(`a.test`)",
        "HostRegexp(`.+`)",
        "Host(`a.test`, `c.test`)",
    ] {
        assert_eq!(held_for(rule), "b both c", "{rule}");
    }
}

#[test]
fn an_external_name_is_served_only_if_traefik_did() {
    let service =
        "{apiVersion: v1, kind: Service, metadata: {name: nas}, spec: {type: ExternalName, externalName: nas.lan}}";
    let ingress = "{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: nas},
  spec: {defaultBackend: {service: {name: nas, port: {number: 80}}}}}";
    let is_served =
        |flags: &str| held(&of(&[&controller("kube-system", "traefik", flags), service, ingress])).is_empty();
    assert!(!is_served(TRAEFIK));
    assert!(is_served(&format!(
        "{TRAEFIK} --providers.kubernetesingress.allowExternalNameServices=true"
    )));
}

#[test]
fn certificates_of_a_resolver_will_not_work() {
    let plan = of(&[&fixture("certificates/traefik")]);
    assert_eq!(
        causes(&plan, Section::WillNotWork),
        ["deployment/kube-system/traefik:certificatesresolvers"]
    );
}

#[test]
fn what_applies_a_repository_is_held_back() {
    let application =
        "{apiVersion: argoproj.io/v1alpha1, kind: Application, metadata: {name: shop, namespace: default}}";
    let plan = of(&[&fixture("gitops"), application, &web()]);
    assert_eq!(causes(&plan, Section::Held), ["gitops/argo-cd", "gitops/flux"]);
    assert_eq!(held(&plan).len(), plan.items.len() - 1);
    assert!(item(&plan, "deployment/default/web").held_by.is_empty());
}

#[test]
fn printed_commands_keep_what_ran() {
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed
        .write_all(br#"{"chart": {"metadata": {"version": "2.4.0"}}}"#)
        .unwrap();
    let record = json!({"apiVersion": "v1", "kind": "Secret", "data": {"release": STANDARD.encode(STANDARD.encode(packed.finish().unwrap()))},
        "metadata": {"name": "sh.helm.release.v1.wiki.v3", "labels": {"owner": "helm", "name": "wiki", "status": "deployed", "version": "3"}}});
    let commands = |objects: &[&str]| {
        let report = report_text(&of(objects), true);
        Vec::from_iter(
            report
                .lines()
                .filter_map(|line| Some(line.split_once("    helm upgrade ")?.1.to_owned())),
        )
    };
    let (charts, repository) = (fixture("advice/charts"), "--repo https://charts.example.com");
    let expected = [
        format!(
            "traefik-forward-auth traefik-forward-auth --namespace kube-system {repository} --version 1.0.0 --reset-then-reuse-values"
        ),
        format!("wiki wiki --namespace default {repository} --version 2.4.0 --reset-then-reuse-values"),
    ];
    assert_eq!(commands(&[&charts, &record.to_string()]), expected);
    assert_eq!(commands(&[&charts]), expected[..1]);

    // The install line turns the proxy off, so both controllers must move.
    let plan = of(&[&fixture("advice/two-controllers")]);
    assert!(plan.flags.concat().contains("--ingress-http 0") && plan.items.iter().all(|item| item.moves()));
    assert_eq!(
        item(&plan, "ingressclass/nginx").text("/spec/controller"),
        "k8s.io/ingress-nginx"
    );
    assert!(!report_text(&of(&[&fixture("routes/1-https-only-service")]), true).contains("--ingress-addresses"));
}

#[test]
fn a_stream_has_no_limit_of_documents() {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    let document = |number| format!("---\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: c{number}}}}}\n");
    file.write_all(String::from_iter((0..10_001).map(document)).as_bytes())
        .unwrap();
    assert_eq!(read_exports(&[file.path().to_owned()]).unwrap().0.len(), 10_001);
}

fn annotated(object: &str, key: &str, value: &str) -> String {
    let mut object: serde_json::Value = serde_json::from_str(object).unwrap();
    object["metadata"]["annotations"][key] = value.into();
    object.to_string()
}

#[test]
fn a_restriction_or_a_priority_of_traefik_holds_back_the_hosts() {
    let traefik = controller("kube-system", "traefik", TRAEFIK);
    let (app, other) = (ingress("app", &["app.a.test"]), ingress("other", &["b.test"]));
    for (host, key, expected) in [
        ("app.a.test", "middlewares", "app gate"),
        ("*.a.test", "middlewares", "app gate"),
        ("", "middlewares", "app gate other"),
        ("app.a.test", "priority", "app gate"),
        ("app.a.test", "tls", ""),
    ] {
        let gate = annotated(
            &ingress("gate", &[host]),
            &format!("traefik.ingress.kubernetes.io/router.{key}"),
            "100",
        );
        let plan = of(&[&traefik, &gate, &app, &other]);
        assert_eq!(
            held(&plan).join(" ").replace("ingress/default/", ""),
            expected,
            "{host} {key}"
        );
    }
}

#[test]
fn no_ingress_gets_around_the_ranges_of_its_controller() {
    let key = |name: &str| format!("nginx.ingress.kubernetes.io/{name}-source-range");
    let settings = "{apiVersion: v1, kind: ConfigMap, metadata: {name: c, namespace: edge}, data: {whitelist-source-range: 10.9.0.0/16}}";
    let blank = annotated(&ingress("blank", &["a.test"]), &key("allowlist"), " ");
    let own = annotated(&ingress("own", &["b.test"]), "kubernetes.io/ingress.class", "sampan");

    let plan = of(&[&nginx("--configmap=edge/c"), settings, &blank, &own]);
    assert_eq!(
        item(&plan, "ingress/default/blank").annotation(&key("whitelist")),
        "10.9.0.0/16"
    );
    assert_eq!(held(&plan), ["ingress/default/own"]);
}

#[test]
fn a_misspelt_setting_cannot_be_accepted() {
    let accepting = |setting: &str| {
        let accepted = [format!("deployment/edge/nginx:{setting}")].into();
        plan(
            objects(&nginx("--watch-namespace public")),
            Options {
                accepted,
                ..Options::default()
            },
        )
    };
    assert!(accepting("watch-namespace").unwrap().is_complete());
    let error = accepting("watch-namespacee").err().unwrap().to_string();
    assert!(
        error.contains("did you mean deployment/edge/nginx:watch-namespace?"),
        "{error}"
    );
}

fn policy(namespace: &str, rules: &str) -> String {
    format!(
        "{{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {{name: p, namespace: {namespace}}}, spec: {{podSelector: {{}}, {rules}}}}}"
    )
}

#[test]
fn settings_beside_the_usual_places_are_causes() {
    let traefik = controller("kube-system", "traefik", TRAEFIK);
    let egress = |rule: &str| policy("kube-system", &format!("policyTypes: [Egress], egress: [{rule}]"));
    let agent = |more: &str| {
        format!(
            "{{apiVersion: apps/v1, kind: DaemonSet, metadata: {{name: cilium, namespace: kube-system}},
  spec: {{template: {{spec: {{containers: [{{name: cilium-agent, image: cilium, {more}}}]}}}}}}}}"
        )
    };
    let pooled = "{apiVersion: v1, kind: Service, metadata: {name: traefik, namespace: kube-system, labels: {svccontroller.k3s.cattle.io/lbpool: lan}},
  spec: {type: LoadBalancer, selector: {app.kubernetes.io/name: traefik}, ports: [{port: 80, targetPort: 8000}]}}";
    let observed = |generation: u8| {
        let status = format!(
            "status: {{observedGeneration: {generation}, replicas: 1, updatedReplicas: 1}}, metadata: {{generation: 2, "
        );
        web().replacen("metadata: {", &status, 1)
    };

    let always = Some("daemonset/kube-system/cilium:enable-policy");
    for (object, expected) in [
        (egress("{to: [{podSelector: {}}]}"), Some("networkpolicy/kube-system/p")),
        (egress("{}"), None),
        (agent("args: [--enable-policy=always]"), always),
        (agent("env: [{name: CILIUM_ENABLE_POLICY, value: always}]"), always),
        (agent("args: [--enable-policy=default]"), None),
        (pooled.to_owned(), Some("service/kube-system/traefik:clients")),
        (observed(1), Some("deployment/default/web:version")),
        (observed(2), None),
    ] {
        assert_eq!(
            causes(&of(&[&traefik, &object]), Section::Held),
            expected.as_slice(),
            "{object}"
        );
    }
}

#[test]
fn what_stops_working_needs_acceptance() {
    let traefik = controller("kube-system", "traefik", TRAEFIK);
    let from = |namespaces: &str| {
        let selector = format!(
            "{{matchExpressions: [{{key: kubernetes.io/metadata.name, operator: In, values: [{namespaces}]}}]}}"
        );
        policy(
            "default",
            &format!("ingress: [{{from: [{{namespaceSelector: {selector}}}]}}]"),
        )
    };
    let mirror = |name: &str| {
        format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{name: {name}, namespace: kube-system, annotations: {{kubernetes.io/config.mirror: a}}}}}}"
        )
    };
    for (object, expected) in [
        (from("kube-system"), Some("networkpolicy/default/p:proxy")),
        (from("kube-system, ingress-nginx"), None),
        (from("shop"), None),
        (mirror("backup-n1"), Some("pod/kube-system/backup-n1")),
        (mirror("etcd-n1"), None),
    ] {
        let plan = of(&[&traefik, &web(), &object]);
        assert_eq!(causes(&plan, Section::WillNotWork), expected.as_slice(), "{object}");
    }
}

#[test]
fn a_consent_is_missing_until_the_cluster_has_it() {
    let route = annotated(
        &ingress("app", &["app.test"]),
        "nginx.ingress.kubernetes.io/auth-url",
        "http://login.auth.svc/",
    );
    assert_eq!(
        causes(&of(&[&route]), Section::WillNotWork),
        ["ingress/default/app:consent"]
    );

    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "login", "namespace": "auth"}});
    let mut stored = Item::new(service.clone());
    stored.annotate("ingress.sampan.dev/share-service-with", "default");
    assert_eq!(
        crate::import::compare::replacement(&Item::new(service), &stored.object),
        stored.object
    );
    let options = Options {
        consenting: vec![stored],
        ..Options::default()
    };
    assert!(planned(&[&route], options).is_complete());
}

#[test]
fn a_skipped_file_is_named() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["web.yaml", "policy.txt"] {
        std::fs::write(folder.path().join(name), web()).unwrap();
    }
    let (objects, skipped) = read_exports(&[folder.path().to_owned()]).unwrap();
    let plan = plan(
        objects,
        Options {
            skipped,
            ..Options::default()
        },
    )
    .unwrap();
    assert!(matches!(causes(&plan, Section::WillNotWork)[..], [cause] if cause.ends_with("policy.txt")));
}

#[test]
fn of_two_versions_of_an_object_the_newer_counts_or_none() {
    let folder = tempfile::tempdir().unwrap();
    let read = |uid: &str| {
        for (file, version) in [("a.yaml", 900), ("b.yaml", 100)] {
            let metadata = format!("{{name: x, uid: '{uid}', resourceVersion: '{version}'}}");
            let object = format!("{{apiVersion: v1, kind: ConfigMap, metadata: {metadata}, data: {{from: {file}}}}}");
            std::fs::write(folder.path().join(file), object).unwrap();
        }
        read_exports(&[folder.path().to_owned()])
    };
    assert!(matches!(&read("1").unwrap().0[..], [only] if only["data"]["from"] == "a.yaml"));
    let error = read("").unwrap_err().to_string();
    assert!(error.contains("a.yaml") && error.contains("b.yaml"), "{error}");
}
