//! Tests of the warnings about annotations, and of the annotations that admission enforces.
use super::*;
use crate::testing::{cluster, request, wrong_fields};
use sampan_api::{Key, Object, Operation, Plan, Write, kinds};
use serde_json::json;

fn manifest(kind: &str, annotations: Value, spec: Value) -> Value {
    let info = kinds::of_name(kind).unwrap();
    let namespace = if info.namespaced { "default" } else { "" };
    json!({"apiVersion": info.api_version, "kind": kind, "spec": spec,
        "metadata": {"name": "default", "namespace": namespace, "annotations": annotations}})
}

fn with(state: Snapshot, object: Value) -> Snapshot {
    let object = Object::from_value(&object).unwrap();
    let write = Write::new(object.key().unwrap(), Operation::Create(object));
    state.after(&Plan::from(write), 0).unwrap()
}

fn warned(object: Value, state: &Snapshot) -> String {
    warnings(&Document::from_value(object).unwrap(), state).join("\n")
}

/// The kind, the annotation, its value, and a word of the warning; `-` for no warning.
const CASES: &str = "\
Ingress nginx.ingress.kubernetes.io/auth-type basic 403
Ingress nginx.ingress.kubernetes.io/auth-url http://login -
Ingress nginx.ingress.kubernetes.io/whitelist-source-range 192.0.2.0/24 -
Ingress nginx.ingress.kubernetes.io/allowlist-source-range 192.0.2.0/42 403
Ingress nginx.ingress.kubernetes.io/denylist-source-range 0.0.0.0/0 -
Ingress nginx.ingress.kubernetes.io/auth-tls-verify-client on hosts
Ingress nginx.ingress.kubernetes.io/server-snippet deny hosts
Ingress traefik.ingress.kubernetes.io/router.middlewares login 403
Ingress traefik.ingress.kubernetes.io/router.entrypoints office 403
Ingress haproxy.org/allow-list 192.0.2.0/24 403
Ingress konghq.com/plugins login 403
Ingress alb.ingress.kubernetes.io/scheme internal 403
Ingress ingress.sampan.dev/filters gate 403
Ingress ingress.sampan.io/filter gate 403
Service cloud.google.com/backend-config {\"default\":\"iap\"} 403
Service beta.cloud.google.com/backend-config {\"default\":\"armor\"} 403
Ingress nginx.ingress.kubernets.io/auth-type basic 403
Ingress example.com/whitelist-source-range 192.0.2.0/24 403
Ingress nginx.ingress.k8s.io/auth-url http://login 403
Ingress nginx.ingress.k8s.io/enable-modsecurity true 403
Ingress nginx.ingress.kubernets.io/limit-rps 5 effect
Ingress kubernetes.io/ingress-class internal kubernetes.io/ingress.class
Ingress kubernetes.io/ingress.class sampan -
Ingress nginx.ingress.kubernetes.io/ssl-redirect true spec.tls
Ingress nginx.ingress.kubernetes.io/ssl-redirect false -
Ingress kubernetes.io/ingress.allow-http false -
Pod kubernetes.io/egress-bandwith 1M kubernetes.io/egress-bandwidth
Pod k8s.io/ingress-bandwidth 1M kubernetes.io/ingress-bandwidth
Pod container.apparmor.security.kubernetes.io/a runtime/default beta.kubernetes.io/a
Pod kubernetes.io/description a -
ServiceAccount kubernetes.io/enforce-mountable-secret true mountable-secrets
ServiceAccount kubernetes.io/enforce-mountable-secrets true -
Service service.beta.kubernets.io/load-balancer-source-ranges 192.0.2.0/24 mean
Ingress ingress.example.com/author me -
Ingress vault.hashicorp.com/auth-type kubernetes -
Ingress traefik.frontend.auth.basic user:hash 403
Ingress traefik.ingress.kubernetes.io/router.tls.options mtls hosts
Ingress octavia.ingress.kubernetes.io/internal true 403
Ingress zalando.org/aws-load-balancer-scheme internal 403
Ingress appgw.ingress.kubernetes.io/appgw-ssl-profile mtls hosts
Ingress haproxy.org/cr-backend acls 403
Ingress konghq.com/override routes 403
Ingress nginx.ingress.kubernetes.io/limit-whitelist office effect
Ingress networking.gke.io/v1beta1.FrontendConfig https -
Service projectcalico.org/loadBalancerIPs [] spec.loadBalancerIP
Service service.beta.kubernetes.io/azure-load-balancer-ipv4 192.0.2.1 spec.loadBalancerIP
Service service.cilium.io/global true clusters
Deployment nginx.ingress.kubernetes.io/auth-type basic Ingress
Namespace config.linkerd.io/default-inbound-policy deny webhook
Pod sidecar.istio.io/inject true webhook
Pod sidecar.istio.io/inject false -
Pod qos.projectcalico.org/egressBandwidth 1M kubernetes.io/egress-bandwidth
Pod cluster-autoscaler.kubernetes.io/safe-to-evict false PodDisruptionBudget
Pod cluster-autoscaler.kubernetes.io/safe-to-evict true -
Ingress ingres.sampan.dev/fitler gate 403
Ingress ingress.sampan.dev/rewirte / mean
Ingress ingress.sampan.dev/rewrite v2 path
Ingress nginx.ingress.kubernetes.io/rewrite-target /$2 -
Ingress nginx.ingress.kubernetes.io/proxy-read-timeout 1m seconds
Ingress projectcontour.io/num-retries 3 effect
Ingress traefik.ingress.kubernetes.io/router.entrypoints websecure -
Ingress nginx.ingress.kubernetes.io/whitelist-source-range 0.0.0.0/0,::/0 -
Ingress nginx.ingress.kubernetes.io/enable-modsecurity false -
Ingress ingress.sampan.dev/filter gate -
Ingress cert-manager.io/cluster-issuer ca -
Ingress external-dns.alpha.kubernetes.io/hostname a -
Service service.beta.kubernetes.io/aws-load-balancer-internal 0.0.0.0/0 enforce
Service service.beta.kubernetes.io/aws-load-balancer-scheme internet-facing effect
Service konghq.com/plugins login 403
Service ingress.sampan.dev/filter gate Ingress
Service metallb.io/loadBalancerIPs 192.0.2.1 -
Service prometheus.io/scrape true -
Pod seccomp.security.alpha.kubernetes.io/pod runtime/default seccompProfile
Pod container.apparmor.security.beta.kubernetes.io/none runtime/default name
Pod kubernetes.io/egress-bandwidth 1M hostNetwork
Pod example.com/node a -
Deployment wasm.sampan.dev/allowed-hosts a template
Deployment sampan.io/restart-on-change true mean
Deployment sampan.dev/restart-on-change true -
PersistentVolumeClaim volume.alpha.kubernetes.io/storage-class a storageClassName";

#[test]
fn only_annotations_that_are_not_honoured_get_a_warning() {
    for case in CASES.lines() {
        let [kind, key, value, word]: [&str; 4] = Vec::from_iter(case.split(' ')).try_into().unwrap();
        let spec = json!({"type": "LoadBalancer", "hostNetwork": true});
        let found = warned(manifest(kind, json!({key: value}), spec), &cluster());
        assert!(
            if word == "-" {
                found.is_empty()
            } else {
                found.contains(word)
            },
            "{case}: {found}"
        );
    }
    let template = json!({"template": {"metadata": {"annotations": {"sampan.dev/ip-adress": "a"}}}});
    let found = warned(
        manifest("CronJob", json!({}), json!({"jobTemplate": {"spec": template}})),
        &cluster(),
    );
    assert!(found.contains("sampan.dev/ip-address"), "{found}");
    let claim = json!({"metadata": {"annotations": {"volume.beta.kubernetes.io/mount-options": "noexec"}}});
    let set = manifest("StatefulSet", json!({}), json!({"volumeClaimTemplates": [claim]}));
    assert!(warned(set, &cluster()).contains("mountOptions"));
}

#[test]
fn a_misspelt_label_of_pod_security_gets_a_warning() {
    for (key, is_misspelt) in [
        ("pod-security.k8s.io/enforce", true),
        ("podsecurity.kubernetes.io/enforce", true),
        ("pod-security.kubernetes.io/enforce", false),
        ("pod-security.kubernetes.io/warn-version", false),
        ("kubernetes.io/metadata.name", false),
        ("app.kubernetes.io/name", false),
    ] {
        let mut namespace = manifest("Namespace", json!({}), json!({}));
        namespace["metadata"]["labels"] = json!({key: "restricted"});
        let found = warned(namespace, &cluster());
        assert_eq!(found.contains("did you mean"), is_misspelt, "{key}: {found}");
    }
}

#[test]
fn a_mesh_that_is_installed_reads_its_annotations() {
    let mut injector = manifest("MutatingWebhookConfiguration", json!({}), Value::Null);
    injector["webhooks"] = json!([{"name": "linkerd-proxy-injector.linkerd.io"}]);
    let pod = manifest("Pod", json!({"linkerd.io/inject": "enabled"}), json!({}));
    assert_eq!(warned(pod, &with(cluster(), injector)), "");
}

#[test]
fn a_policy_that_is_not_enforced_gets_a_warning() {
    let on_node = |spec| {
        let node = manifest(
            "Node",
            json!({sampan_api::service_account::NODE_ANNOTATION: "true"}),
            spec,
        );
        warned(manifest("NetworkPolicy", json!({}), json!({})), &with(cluster(), node))
    };
    assert!(on_node(json!({})).contains("without root"));
    assert_eq!(on_node(json!({"podCIDR": "10.42.0.0/24"})), "");
}

#[test]
fn a_limit_that_comes_after_the_start_of_a_pod_gets_a_warning() {
    let count = |node: &str, key: &str| {
        let pod = |annotations| Document::from_value(manifest("Pod", annotations, json!({"nodeName": node}))).unwrap();
        update_warnings(
            &pod(json!({"kubernetes.io/ingress-bandwidth": "1M"})),
            &pod(json!({"kubernetes.io/ingress-bandwidth": "1M", key: "1M"})),
        )
        .len()
    };
    assert_eq!(count("n1", "kubernetes.io/egress-bandwidth"), 1);
    assert_eq!(count("n1", "container.apparmor.security.beta.kubernetes.io/c"), 1);
    assert_eq!(count("n1", "note") + count("", "kubernetes.io/egress-bandwidth"), 0);
}

#[test]
fn objects_of_other_controllers_get_no_warning() {
    let state = with(
        cluster(),
        manifest("IngressClass", json!({}), json!({"controller": "example.com/kong"})),
    );
    let annotations = json!({"konghq.com/plugins": "login", "metallb.io/address-pool": "a"});
    let spec = json!({"ingressClassName": "default", "type": "LoadBalancer", "loadBalancerClass": "example.com/lb"});
    for kind in ["Ingress", "Service"] {
        assert_eq!(warned(manifest(kind, annotations.clone(), spec.clone()), &state), "");
    }
}

#[test]
fn source_ranges_must_be_valid_and_within_the_limit() {
    let spec = json!({"type": "LoadBalancer", "ports": [{"port": 80}]});
    for (ranges, wrong) in [
        ("10.0.0.0/8, ::/0", 0),
        ("office", 1),
        (&*"10.0.0.0/8,".repeat(1001), 1),
    ] {
        let object = manifest("Service", json!({service::SOURCE_RANGES: ranges}), spec.clone());
        assert_eq!(wrong_fields(&object).len(), wrong);
    }
}

#[test]
fn an_account_may_restrict_the_secrets_of_its_pods() {
    let mut account = manifest(
        "ServiceAccount",
        json!({"kubernetes.io/enforce-mountable-secrets": "true"}),
        Value::Null,
    );
    account["secrets"] = json!([{"name": "own"}]);
    let state = with(with(cluster(), manifest("Namespace", json!({}), json!({}))), account);
    let key = Key::new("pods", "default", "default");
    let pod = |spec| Document::from_value(manifest("Pod", json!({}), spec)).unwrap();
    let admits = |stored, spec| (crate::pod::POD.admit)(&request(&key, stored, &state), &mut pod(spec)).is_ok();
    let uses = |list: &str, name: &str| json!({list: [{"envFrom": [{"secretRef": {"name": name}}]}]});
    let stored = pod(json!({}));
    assert!(admits(None, uses("containers", "own")));
    assert!(!admits(None, uses("containers", "other")));
    assert!(!admits(None, json!({"imagePullSecrets": [{"name": "own"}]})));
    assert!(!admits(Some(&stored), uses("ephemeralContainers", "other")));
}

#[test]
fn a_login_server_of_another_namespace_gets_a_warning_until_it_consents() {
    let login = json!({"nginx.ingress.kubernetes.io/auth-url": "http://default.default.svc.cluster.local/check"});
    let mut ingress = manifest("Ingress", login, json!({}));
    ingress["metadata"]["namespace"] = "shop".into();
    let state = with(cluster(), manifest("Namespace", json!({}), json!({})));

    let warning = warned(ingress.clone(), &state);
    let remedy = "sampan annotate -n default service default ingress.sampan.dev/share-service-with=shop";
    assert!(warning.contains(remedy), "{warning}");

    let consent = json!({"ingress.sampan.dev/share-service-with": "shop"});
    assert_eq!(
        warned(ingress, &with(state, manifest("Service", consent, json!({})))),
        ""
    );
}
