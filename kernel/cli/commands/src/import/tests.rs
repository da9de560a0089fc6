//! Tests of the rules, from objects to the plan, and of the parser.
mod holds;
mod types;

use super::{
    ImportPlan, Keep, Options, export,
    item::{Fate, Item},
    plan, report_text,
};
use sampan_manifests::manifest;
use serde_json::{Value, json};
use test_support::seeded::Random;

const NODE: &str = "{apiVersion: v1, kind: Node, metadata: {name: n1}, spec: {podCIDR: 10.42.1.0/24}, status: {addresses: [{address: 192.168.1.5}]}}";

fn objects(text: &str) -> Vec<Value> {
    let mut all = Vec::new();
    manifest::take("test", text, &mut all).unwrap();
    all.into_iter().map(|manifest| manifest.value).collect()
}

fn planned(all: &[&str], options: Options) -> ImportPlan {
    plan(objects(&all.join("\n---\n")), options).unwrap()
}

fn of(all: &[&str]) -> ImportPlan {
    planned(all, Options::default())
}

/// Returns a Deployment with the label `app.kubernetes.io/name`. `more` has further fields of its pods.
fn deployment(namespace: &str, name: &str, more: &str) -> String {
    let labels = format!("{{app.kubernetes.io/name: {name}}}");
    format!(
        "{{apiVersion: apps/v1, kind: Deployment, metadata: {{name: {name}, namespace: {namespace}, labels: {labels}}}, spec: {{
  selector: {{matchLabels: {labels}}}, template: {{metadata: {{labels: {labels}}}, spec: {{
  containers: [{{name: c, image: {name}, volumeMounts: [{{name: v, mountPath: /v}}]}}], volumes: [{{name: v, {more}}}]}}}}}}}}"
    )
}

fn web() -> String {
    deployment("default", "web", "emptyDir: {}")
}

fn item<'a>(plan: &'a ImportPlan, id: &str) -> &'a Item {
    plan.find(id)
        .unwrap_or_else(|| panic!("no {id}: {}", report_text(plan, true)))
}

fn held(plan: &ImportPlan) -> Vec<&str> {
    plan.items
        .iter()
        .filter(|item| item.moves() && !item.held_by.is_empty())
        .map(|item| item.id.as_str())
        .collect()
}

fn with_cilium(rule: &str) -> ImportPlan {
    let policy = format!(
        "{{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {{name: p, namespace: default}},
  spec: {{endpointSelector: {{matchLabels: {{'k8s:app.kubernetes.io/name': web}}}}, {rule}}}}}"
    );
    of(&[NODE, &web(), &deployment("default", "other", "emptyDir: {}"), &policy])
}

#[test]
fn cilium_policies_with_an_equivalent_are_translated() {
    let udp = json!([{"protocol": "UDP", "port": 53}]);
    let system = json!({"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}});
    for (rule, field, expected) in [
        ("ingress: [{}]", "ingress", json!([])),
        (
            "ingress: [{fromEndpoints: [{}]}]",
            "ingress",
            json!([{"from": [{"podSelector": {}}]}]),
        ),
        ("ingress: [{fromEntities: [all]}]", "ingress", json!([{}])),
        ("egress: [{toCIDR: [10.42.3.0/24]}]", "egress", json!([])),
        (
            "egress: [{toCIDR: [10.0.0.0/8]}]",
            "egress",
            json!([{"to": [{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.42.0.0/16"]}}]}]),
        ),
        (
            "egress: [{toEndpoints: [{matchLabels: {io.kubernetes.pod.namespace: kube-system}}],
  toPorts: [{ports: [{port: '53', protocol: UDP}], rules: {dns: [{matchPattern: '*'}]}}]}]",
            "egress",
            json!([{"to": [{"podSelector": {}, "namespaceSelector": system}], "ports": udp}]),
        ),
    ] {
        let plan = with_cilium(rule);
        let policy = item(&plan, "networkpolicy/default/p");
        assert_eq!(policy.at("/spec")[field], expected, "{rule}");
        assert!(policy.moves() && held(&plan).is_empty(), "{}", report_text(&plan, true));
    }
}

#[test]
fn any_other_cilium_policy_holds_back_its_workloads() {
    for rule in [
        "egress: [{toFQDNs: [{matchName: example.com}]}]",
        "ingressDeny: [{fromEntities: [world]}]",
        "ingress: [{fromEntities: [cluster]}]",
        "ingress: [{fromEndpoints: []}]",
        "ingress: [{toPorts: [{ports: [{port: '80'}], rules: {http: [{method: GET}]}}]}]",
        "ingress: [{fromEndpoints: [{matchLabels: {'reserved:host': ''}}]}]",
        "ingress: [{}], enableDefaultDeny: {ingress: false}",
    ] {
        let plan = with_cilium(rule);
        assert_eq!(held(&plan), ["deployment/default/web"], "{rule}");
        assert!(plan.find("networkpolicy/default/p").is_none());
    }
}

#[test]
fn a_hold_is_released_only_by_its_name() {
    let policy = "{apiVersion: crd.projectcalico.org/v1, kind: GlobalNetworkPolicy, metadata: {name: deny}}";
    let accepting = |id: &str| {
        let options = Options {
            accepted: [id.to_owned()].into(),
            ..Options::default()
        };
        plan(objects(&format!("{policy}\n---\n{}", web())), options)
    };
    assert!(!accepting("deployment/default/web").unwrap().is_complete());
    assert!(accepting("globalnetworkpolicy/deny").unwrap().is_complete());
    let error = accepting("globalnetworkpolicy/denny").err().unwrap().to_string();
    assert!(error.contains("did you mean globalnetworkpolicy/deny?"), "{error}");
}

#[test]
fn a_policy_for_labels_of_a_controller_holds_back_the_namespace() {
    let policy = "{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: p, namespace: default},
  spec: {endpointSelector: {matchLabels: {pod-template-hash: abc}}, egress: [{toFQDNs: [{matchName: example.com}]}]}}";
    assert_eq!(held(&of(&[policy, &web()])), ["deployment/default/web"]);
}

#[test]
fn what_guards_a_replaced_ingress_controller_holds_back_the_ingresses() {
    let traefik = holds::controller("kube-system", "traefik", holds::TRAEFIK);
    let ingress = "{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web},
  spec: {ingressClassName: traefik, defaultBackend: {service: {name: web, port: {number: 80}}}}}";
    let guarded = |rule: &str| {
        let policy = format!(
            "{{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {{name: p, namespace: kube-system}}, spec: {{podSelector: {{}}, ingress: [{rule}]}}}}"
        );
        !of(&[&traefik, ingress, &policy]).is_complete()
    };
    assert!(guarded("{from: [{ipBlock: {cidr: 192.168.1.0/24}}]}") && !guarded("{}"));
}

#[test]
fn what_only_looks_like_an_add_on_moves() {
    let own = deployment("shop", "metrics-server", "emptyDir: {}").replace("image: metrics-server", "image: stats");
    let plan = of(&[
        &own,
        "{apiVersion: cilium.io/v1alpha1, kind: TracingPolicy, metadata: {name: kill}}",
    ]);
    assert!(item(&plan, "deployment/shop/metrics-server").moves() && item(&plan, "tracingpolicy/kill").moves());
}

#[test]
fn no_workload_starts_without_its_data() {
    let claim = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
  spec: {volumeName: gone, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}";
    let user = deployment("default", "db", "persistentVolumeClaim: {claimName: data}");
    assert_eq!(
        held(&of(&[claim, &user, &web()])),
        ["deployment/default/db", "persistentvolumeclaim/default/data"]
    );
    let on_host =
        |path: &str| !of(&[&deployment("default", "db", &format!("hostPath: {{path: {path}}}"))]).is_complete();
    assert!(on_host("/srv/db") && !on_host("/var/log/pods") && !on_host("/srv/db, type: Directory"));
}

#[test]
fn the_settings_of_ingress_nginx_reach_each_ingress() {
    let with = |data: &str, kept: Vec<Keep>| {
        let settings = format!(
            "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: c, namespace: nginx, labels: {{app.kubernetes.io/name: ingress-nginx}}}}, data: {data}}}"
        );
        let ingress = "{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web},
  spec: {ingressClassName: nginx, defaultBackend: {service: {name: web, port: {number: 80}}}}}";
        planned(
            &[
                &holds::controller(
                    "nginx",
                    "ingress-nginx",
                    "/nginx-ingress-controller --configmap=$(POD_NAMESPACE)/c",
                ),
                &settings,
                ingress,
            ],
            Options {
                kept,
                ..Options::default()
            },
        )
    };
    let plan = with("{whitelist-source-range: 10.0.0.0/8, proxy-body-size: 9m}", Vec::new());
    let annotation =
        |key: &str| item(&plan, "ingress/default/web").annotation(&format!("nginx.ingress.kubernetes.io/{key}"));
    assert_eq!(
        [annotation("whitelist-source-range"), annotation("proxy-body-size")],
        ["10.0.0.0/8", "9m"]
    );
    assert_eq!(
        item(&plan, "ingressclass/nginx").text("/spec/controller"),
        "sampan.dev/ingress"
    );
    assert!(plan.flags.is_empty() && plan.is_complete());
    let login = "{global-auth-url: 'https://login.example.com'}";
    assert_eq!(
        held(&with(login, Vec::new())),
        ["ingress/default/web", "ingressclass/nginx"]
    );
    let kept = with(login, vec![Keep::IngressNginx]);
    assert!(held(&kept).is_empty() && item(&kept, "deployment/nginx/ingress-nginx").moves());
}

#[test]
fn only_the_coredns_of_the_system_is_replaced() {
    let fate = |namespace: &str| {
        item(
            &of(&[&deployment(namespace, "coredns", "emptyDir: {}")]),
            &format!("deployment/{namespace}/coredns"),
        )
        .fate
    };
    assert_eq!(
        [fate("kube-system"), fate("lan")],
        [Fate::Replaced("CoreDNS"), Fate::Unchanged]
    );
}

#[test]
fn forwards_and_hosts_become_settings_and_the_rest_is_named() {
    let corefile = ".:53 {\n errors\n kubernetes cluster.local {\n pods insecure\n }\n rewrite name a.example.com web.default.svc.cluster.local\n \
        forward . 192.0.2.1 # outside\n}\nlan:53 {\n forward . 192.0.2.2:5353\n}\nsafe {\n forward . tls://192.0.2.3\n}";
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "coredns", "namespace": "kube-system"},
        "data": {"Corefile": corefile, "NodeHosts": "192.168.1.5 n1\n192.168.1.9 nas"}});
    let plan = of(&[NODE, &map.to_string()]);
    let expected = json!({"hosts": "192.168.1.9 nas\n", "aliases": "a.example.com web.default.svc.cluster.local\n",
        "stubDomains": r#"{"lan":["192.0.2.2:5353"]}"#, "upstreamNameservers": r#"["192.0.2.1"]"#});
    assert_eq!(*item(&plan, "configmap/kube-system/kube-dns").at("/data"), expected);
    assert!(report_text(&plan, false).contains("no equivalent of: forward . tls://192.0.2.3."));
}

#[test]
fn a_service_keeps_its_address_from_a_pool_of_cilium() {
    let pool = "{apiVersion: cilium.io/v2, kind: CiliumLoadBalancerIPPool, metadata: {name: lan}, spec: {blocks: [{start: 192.168.1.20, stop: 192.168.1.29}]}}";
    let service = "{apiVersion: v1, kind: Service, metadata: {name: web}, status: {loadBalancer: {ingress: [{ip: 192.168.1.23}]}},
  spec: {type: LoadBalancer, loadBalancerClass: io.cilium/l2-announcer, clusterIP: 10.43.7.7, ports: [{port: 80}]}}";
    let plan = of(&[
        NODE,
        pool,
        service,
        "{apiVersion: cilium.io/v2alpha1, kind: CiliumL2AnnouncementPolicy, metadata: {name: all}}",
    ]);
    let expected = json!({"addresses": ["192.168.1.20-192.168.1.29"], "announce": true, "autoAssign": true});
    assert_eq!(
        *item(&plan, "plugin/load-balancer").at("/spec/config/pools/lan"),
        expected
    );
    let service = item(&plan, "service/default/web");
    assert_eq!(
        [
            service.annotation("sampan.dev/addresses"),
            service.text("/spec/loadBalancerClass")
        ],
        ["192.168.1.23", "sampan.dev/nodes"]
    );
    assert!(
        report_text(&plan, false).contains("sampan install --cluster-cidr 10.42.0.0/16 --service-cidr 10.43.0.0/16\n")
    );
}

#[test]
fn the_report_names_the_settings_of_well_known_programs() {
    let chart = "{apiVersion: helm.cattle.io/v1, kind: HelmChart, metadata: {name: shop, namespace: kube-system},
  spec: {chart: site, repo: 'https://charts.example.com', version: 1.2.3, targetNamespace: shop}}";
    let monitor = "{apiVersion: monitoring.coreos.com/v1, kind: ServiceMonitor, metadata: {name: stack-kube-etcd, namespace: default}}";
    let gpu = web().replace("name: c,", "name: c, resources: {limits: {nvidia.com/gpu: 1}},");
    for (object, advice) in [
        (
            chart,
            "helm upgrade shop site --namespace shop --repo https://charts.example.com --version 1.2.3",
        ),
        (monitor, "kubeEtcd: {enabled: false}"),
        (
            &deployment("longhorn-system", "longhorn-driver-deployer", "emptyDir: {}"),
            "csi.kubeletRootDir=/var/lib/kubelet",
        ),
        (&gpu, "runtimeClassName: nvidia"),
    ] {
        let report = report_text(&of(&[object]), false);
        assert!(report.contains(advice), "{report}");
    }
}

#[test]
fn the_pieces_of_an_export_have_its_objects() {
    for seed in 1..100 {
        let mut random = Random::new(seed);
        let mut list = || {
            let map = |at| {
                json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": format!("m{at}")},
                "data": {"a": random.pick(&["x", "- a\n- b\n", "items:\n---\n\n# c\n", ""])}})
            };
            sampan_manifests::yaml::to_text(
                &json!({"apiVersion": "v1", "items": Vec::from_iter((0..4).map(map)), "kind": "List"}),
            )
            .unwrap()
        };
        let text = format!("{}---\n{}", list(), list());
        let pieces = export::pieces(&text);
        assert!(pieces.len() > 8);
        assert_eq!(
            Vec::from_iter(pieces.iter().flat_map(|(_, piece)| objects(piece))),
            objects(&text)
        );
    }
}

#[test]
fn shared_hosts_and_external_addresses_stay_allowed() {
    let ingress = |namespace: &str| {
        format!(
            "{{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {{name: web, namespace: {namespace},
  annotations: {{nginx.ingress.kubernetes.io/auth-url: 'http://login.auth.svc/'}}}}, spec: {{rules: [{{host: shop.test}}]}}}}"
        )
    };
    let service =
        "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {externalIPs: [192.0.2.7], ports: [{port: 80}]}}";
    let plan = of(&[NODE, &ingress("shop"), &ingress("blog"), service]);

    let shared = |id| item(&plan, id).annotation("ingress.sampan.dev/share-hosts-with");
    assert_eq!(
        ["ingress/shop/web", "ingress/blog/web"].map(shared),
        ["blog/shop.test", "shop/shop.test"]
    );
    assert_eq!(
        item(&plan, "namespace/default").annotation("sampan.dev/allowed-external-ips"),
        "192.0.2.7"
    );
    assert!(report_text(&plan, true).contains("share-service-with=shop"));
}
