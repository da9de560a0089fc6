//! Tests of the objects that every cluster has.
use crate::test_server::{TestServer, config, pod_on, written};
use sampan_api::{Key, Reason, rpc::PatchType};
use sampan_server::{Server, ServerConfig};
use serde_json::json;

#[tokio::test]
async fn they_are_there_from_the_start_and_come_back() {
    let dir = tempfile::tempdir().unwrap();
    // A lone server does not connect to its advertised address.
    let config = ServerConfig {
        advertise: "192.0.2.7:7443".to_owned(),
        kube_api: Some("0.0.0.0:6443".parse().unwrap()),
        ..config(dir.path())
    };
    let bench = TestServer {
        server: Some(Server::start(config).await.unwrap()),
        dir,
    };
    let mut client = bench.objects();
    let has_account = |namespace| {
        let key = Key::new("serviceaccounts", namespace, "default");
        bench.server().replica().snapshot().get(&key).is_some()
    };
    for name in ["default", "kube-system", "kube-public", "kube-node-lease"] {
        assert!(has_account(name), "{name}");
        assert_eq!(
            client.delete("namespaces", name).await.unwrap_err().reason,
            Reason::Forbidden
        );
    }
    let dns = Key::new("services", "kube-system", "kube-dns");
    let dns = bench.server().replica().snapshot().get(&dns).unwrap();
    assert_eq!(dns.field_value("spec")["clusterIP"], "10.96.0.10");
    let shop = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    client.create(shop).await.unwrap();
    client.until("namespaces", "shop", |_| has_account("shop")).await;
    for (resource, name, field, value) in [
        ("sa", "default", "/kind", "ServiceAccount"),
        ("ep", "kubernetes", "/subsets/0/addresses/0/ip", "192.0.2.7"),
        ("svc", "kubernetes", "/spec/clusterIP", "10.96.0.1"),
        ("endpointslices", "kubernetes", "/endpoints/0/addresses/0", "192.0.2.7"),
    ] {
        client.until(resource, name, |_| true).await;
        client.delete(resource, name).await.unwrap();
        let again = client.until(resource, name, |_| true).await;
        assert_eq!(again.pointer(field).unwrap(), value);
    }
    bench.stop().await;
}

#[tokio::test]
async fn a_config_map_for_coredns_has_only_lines_that_nodes_follow() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let map = |namespace: &str, line: &str| {
        let metadata = json!({"name": "coredns-custom", "namespace": namespace});
        let data = json!({"corp.server": format!("corp.test:53 {{\n{line}\n}}")});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})
    };

    for line in ["forward . tls://192.0.2.53", "acl"] {
        let refusal = format!("{:?}", client.create(map("kube-system", line)).await.unwrap_err());
        assert!(refusal.contains(line) && refusal.contains("kube-dns"), "{refusal}");
    }
    for accepted in [map("kube-system", "forward . 192.0.2.53"), map("default", "acl")] {
        assert!(client.create(accepted).await.unwrap().warnings.is_empty());
    }
    server.stop().await;
}

#[tokio::test]
async fn new_pods_get_the_pull_secrets_of_their_account() {
    let bench = TestServer::start().await;
    let mut client = bench.objects();
    let secrets = |name: &str| json!([{"name": name}]);
    let patch = json!({"imagePullSecrets": secrets("usual")});
    client.patch("sa", "default", PatchType::Merge, patch).await.unwrap();
    let builder = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "builder"},
        "imagePullSecrets": secrets("special")});
    client.create(builder).await.unwrap();
    for (field, value, gets) in [
        ("imagePullSecrets", json!([]), "usual"),
        ("serviceAccount", json!("builder"), "special"),
        ("imagePullSecrets", secrets("own"), "own"),
    ] {
        let mut pod = pod_on(gets, "");
        pod["spec"][field] = value;
        let created = written(&client.create(pod).await.unwrap());
        assert_eq!(created["spec"]["imagePullSecrets"], secrets(gets));
    }
    bench.stop().await;
}

#[tokio::test]
async fn one_that_a_quota_forbids_comes_back_after_the_quota() {
    const AUTHORITY: &str = "kube-root-ca.crt";
    let server = TestServer::start().await;
    let mut client = server.objects();
    client.until("configmaps", AUTHORITY, |_| true).await;
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "none"},
        "spec": {"hard": {"count/configmaps": "0"}}});
    client.create(quota).await.unwrap();
    client.delete("configmaps", AUTHORITY).await.unwrap();
    // The plan that serves this namespace comes with the forbidden one.
    let shop = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    client.create(shop).await.unwrap();
    let key = Key::new("configmaps", "shop", AUTHORITY);
    let is_served = || server.server().replica().snapshot().get(&key).is_some();
    client.until("namespaces", "shop", |_| is_served()).await;
    client.get("configmaps", AUTHORITY).await.unwrap_err();
    client.delete("resourcequotas", "none").await.unwrap();
    client.until("configmaps", AUTHORITY, |_| true).await;
    server.stop().await;
}
