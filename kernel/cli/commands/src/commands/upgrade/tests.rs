//! Tests of the checks, on the objects of a cluster that 0.5 has run and on further ones.
use super::{inventory::Inventory, report::Report};
use sampan_api::rpc;
use sampan_manifests::{doc::Doc, manifest};
use serde_json::{Value, json};

const RELEASED: &str = include_str!("../../../../tests/commands/format-5/objects.json");

/// Returns the released cluster with the objects of a manifest.
fn cluster_with(manifest: &str) -> Inventory {
    let mut inventory = Inventory::default();
    inventory.status.level = 13;

    let further = manifest::parse(manifest)
        .unwrap()
        .into_iter()
        .map(|document| document.value);
    for value in serde_json::from_str::<Vec<Value>>(RELEASED)
        .unwrap()
        .into_iter()
        .chain(further)
    {
        let object = Doc::new(value).unwrap();
        inventory
            .objects
            .entry(object.kind.resource.to_owned())
            .or_default()
            .push(object);
    }
    inventory
}

/// Returns a line for each finding.
fn lines(inventory: &Inventory) -> Vec<String> {
    let (report, mut lines) = (Report::of(inventory).value(), Vec::new());
    for change in report["changes"].as_array().unwrap() {
        for object in change["objects"].as_array().unwrap() {
            let words = [&change["type"], &object["name"], &object["detail"]].map(|word| word.as_str().unwrap());
            lines.push(words.join(" ").trim_end().to_owned());
        }
    }
    lines.sort();
    lines
}

/// Returns the findings that the released cluster alone lacks. The further objects are incomplete, and so may be invalid.
fn added(inventory: &Inventory) -> Vec<String> {
    let known = lines(&cluster_with(""));
    lines(inventory)
        .into_iter()
        .filter(|line| !known.contains(line) && !line.starts_with("InvalidObject"))
        .collect()
}

#[test]
fn an_upgraded_cluster_has_no_changes() {
    let mut inventory = cluster_with("");
    inventory.status.level = sampan_api::FEATURE_LEVEL;
    assert!(!lines(&inventory).is_empty(), "its node is not upgraded yet");

    inventory.objects.remove("nodes");
    assert!(
        Report::of(&inventory)
            .text()
            .ends_with("\n\nNo harm found. Nothing was changed.\n")
    );
}

#[test]
fn only_kept_defaults_are_reported() {
    let mut inventory = cluster_with(
        "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: scraper},
          rules: [{apiGroups: [''], resources: [nodes/proxy], verbs: [get]}]}",
    );
    assert_eq!(added(&inventory), [""; 0]);

    let names = ["ingress-addresses", "node-proxy-logs"].map(str::to_owned).into();
    inventory.status.kept_defaults = Some(rpc::KeptDefaults { names });
    let found = added(&inventory);
    assert!(found.contains(&"KeptIngressAddresses cluster".to_owned()), "{found:?}");
    assert!(found.contains(&"KeptNodeProxyLogs scraper".to_owned()), "{found:?}");
    assert!(Report::of(&inventory).is_harmful());
}

#[test]
fn old_machines_pods_flags_and_plugins_are_found() {
    let mut inventory = cluster_with(
        "
{apiVersion: v1, kind: Node, metadata: {name: old}, spec: {podCIDR: 10.42.1.0/24},
 status: {nodeInfo: {containerRuntimeVersion: 'sampan://0.4.0+level.12'}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: early, namespace: default}, spec: {containers: [{name: c, image: 'c:1'}]},
 status: {phase: Running, startTime: '2020-01-01T00:00:00Z'}}
---
{apiVersion: sampan.dev/v1, kind: Plugin, metadata: {name: routes-01}, spec: {world: ingress, slot: ingress, mode: Active, digest: a}}
---
{apiVersion: sampan.dev/v1, kind: Plugin, metadata: {name: mesh},
 spec: {world: network, slot: routes, mode: Active, digest: c, config: {trustedNetworks: []}}}
---
{apiVersion: sampan.dev/v1, kind: Plugin, metadata: {name: placer-02}, spec: {world: scheduler, slot: other, mode: Active, digest: b}}",
    );
    inventory.objects.get_mut("clusters.sampan.dev").unwrap()[0].value["status"]["defaultsVersion"] = json!("0.4");
    let flags = json!({"strict-validation": "false", "ingress-defaults": "nginx"});
    inventory.flags.insert("h-1".to_owned(), flags);
    for (name, export) in [
        ("own-scheduler", "sampan:scheduler/policy@0.1.0"),
        ("placer-02", "sampan:scheduler/policy@0.2.0"),
        ("routes-01", "sampan:ingress/policy@0.1.0"),
    ] {
        inventory.exports.insert(name.to_owned(), vec![export.to_owned()]);
    }

    let expected = [
        "MovedSettings mesh trustedNetworks",
        "OldAgent old",
        "OldInactivePlugin own-scheduler",
        "OldIngressPlugin routes-01",
        "OldPod early",
        "RemovedFlag h-1 --ingress-defaults",
    ];
    assert_eq!(added(&inventory), expected);
}

#[test]
fn the_released_cluster_has_two_invalid_objects_and_no_harm() {
    let inventory = cluster_with("");
    let found = Vec::from_iter(lines(&inventory).iter().map(|line| first_words(line)));
    assert_eq!(
        found,
        [
            "InvalidObject half",
            "InvalidObject odd",
            "NewSnapshots h-1",
            "ProxyDefaults web"
        ]
    );
    assert!(!Report::of(&inventory).is_harmful());
}

fn first_words(line: &str) -> String {
    Vec::from_iter(line.split(' ').take(2)).join(" ")
}

#[test]
fn rules_that_begin_to_apply_are_found() {
    let inventory = cluster_with(
        "
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: guard}
webhooks:
- clientConfig: {service: {namespace: shop, name: guard}}
  namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [sampan-system]}]}
  rules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods, pods/binding]}]
- {failurePolicy: Ignore, rules: [{apiGroups: ['*'], operations: [CREATE], resources: [pods]}]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: sizes}
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [autoscaling], apiVersions: [v1], operations: [CREATE], resources: [horizontalpodautoscalers]}
    - {apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [deployments]}
---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: web, namespace: shop}}",
    );
    let expected = [
        "RuleMissesAutoscaler sizes deployments",
        "RuleOfOtherVersion sizes autoscaling",
        "RuleSeesControllers guard pods/binding",
        "WebhookLocksOut guard kube-system, shop",
    ];
    assert_eq!(added(&inventory), expected);
}

#[test]
fn pods_and_claims_are_found() {
    let inventory = cluster_with(
        "
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: former-db-0, namespace: shop}}
---
{apiVersion: v1, kind: Node, metadata: {name: laptop, annotations: {sampan.dev/service-account-tokens: 'true'}}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: all, namespace: default}, spec: {podSelector: {}}}
---
apiVersion: v1
kind: Pod
metadata: {name: p, namespace: default}
spec:
  nodeName: laptop
  runtimeClassName: wasmtime-spin-v2
  securityContext: {seLinuxOptions: {level: s0}}
  containers: [{name: c, securityContext: {appArmorProfile: {type: RuntimeDefault}}, ports: [{hostPort: 81}]}]",
    );
    let expected = [
        "AppArmorRequired p laptop",
        "ClaimWithoutTemplate former-db-0 statefulset/db",
        "HostFirewall p 81",
        "KeyValueStore p",
        "PolicyWithoutRoot p networkpolicy/all",
        "SeLinuxOptions p laptop",
    ];
    assert_eq!(added(&inventory), expected);
}

#[test]
fn hosts_and_backends_are_found() {
    let inventory = cluster_with(
        "
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: other, namespace: default, annotations: {
  nginx.ingress.kubernetes.io/auth-url: 'https://a:b@login.test/x', nginx.ingress.kubernetes.io/use-regex: 'true'}}
spec:
  defaultBackend: {service: {name: alias}}
  tls: [{hosts: [shop.test]}]
  rules: [{host: shop.test, http: {paths: [{path: /a, backend: {service: {name: written}}}]}}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: api, namespace: shop}
spec: {ingressClassName: nginx, rules: [{host: api.test, http: {paths: [{path: /v1, backend: {service: {name: web}}}]}}]}
---
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: sampan.dev/ingress}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: ingress-nginx-controller, namespace: shop}, data: {whitelist-source-range: 10.0.0.0/8}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: coredns-custom, namespace: kube-system}, data: {a.override: 'forward . 192.0.2.53'}}
---
{apiVersion: v1, kind: Service, metadata: {name: written, namespace: default}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: written, namespace: default, labels: {kubernetes.io/service-name: written}}
endpoints: [{addresses: [10.110.31.222, 192.0.2.1]}]
---
{apiVersion: v1, kind: Service, metadata: {name: alias, namespace: default}, spec: {externalName: db.shop.svc.cluster.local}}
---
apiVersion: v1
kind: Service
metadata: {name: public, namespace: default}
spec: {type: LoadBalancer, externalIPs: [192.0.2.7], loadBalancerSourceRanges: [10.0.0.0/8], ports: [{port: 80, nodePort: 30080}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: closed, namespace: shop}
spec: {podSelector: {}, policyTypes: [Ingress, Egress], egress: [{to: [{ipBlock: {cidr: 10.0.0.0/8}}], ports: [{port: http}]}]}",
    );
    let expected = [
        "BackendAtForeignAddress written svc/web -n shop",
        "CoreDnsConfig coredns-custom",
        "DefaultBackend other api.test",
        "ExternalIps public 192.0.2.7",
        "HostFirewall public 30080, 80",
        "NamedEgressPort closed http",
        "NginxConfigMap api nginx.ingress.kubernetes.io/whitelist-source-range",
        "PatternBesideRestriction other ingress/web -n shop",
        "PolicyBlocksClients closed",
        "PolicyBlocksProxy web networkpolicy/closed",
        "ProxyDefaults api",
        "ProxyDefaults other",
        "RedirectToHttps other shop.test",
        "RedirectToHttps web shop.test",
        "SharedHost other shop/shop.test",
        "SharedHost web default/shop.test",
        "SourceRanges public 10.0.0.0/8",
        "StrictTransportSecurity other",
        "VerifiedLogin other login.test",
    ];
    let is_refusal = |line: &String| line.starts_with("BackendInOtherNamespace other requests for Service \"alias\"");
    let (refusals, others): (Vec<_>, Vec<_>) = added(&inventory).into_iter().partition(is_refusal);
    assert_eq!(others, expected);
    assert_eq!(refusals.len(), 1);
}

#[test]
fn a_host_that_falls_to_the_wildcard_of_another_namespace_is_found() {
    let ingress = |namespace: &str, host: &str, path: &str, annotations: &str| {
        format!(
            "---\n{{apiVersion: networking.k8s.io/v1, kind: Ingress, spec: {{rules: [{{host: '{host}', http: {{paths: [{{path: {path}}}]}}}}]}},
              metadata: {{name: {namespace}, namespace: {namespace}, annotations: {{{annotations}}}}}}}\n"
        )
    };
    for (annotations, expected) in [("", 1), ("ingress.sampan.dev/share-hosts-with: wide", 0)] {
        let manifest = ingress("wide", "*.w.test", "/", "") + &ingress("blog", "b.w.test", "/blog", annotations);
        let found = added(&cluster_with(&manifest));
        let found = found.iter().filter(|line| *line == "ForeignWildcard blog b.w.test");
        assert_eq!(found.count(), expected, "{annotations}");
    }
}
