//! Tests that `status` reports what clients get: failures while they last, and none afterwards.
use crate::multi_node::steady_clients::{lookups, page_of};
use harness::{
    cluster::{Cluster, is_root},
    test_server::TIMEOUT,
    tools::have,
};
use std::{
    io::{Read, Write},
    net::{Ipv4Addr, TcpListener},
    time::Duration,
};

const MANIFEST: &str = r#"
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
   spec: {storageClassName: memory, accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Mi}}}}
- {apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {terminationGracePeriodSeconds: 0,
   volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],
   containers: [{name: c, image: "busybox:1", volumeMounts: [{name: data, mountPath: /data}],
     command: [sh, -c, "echo page >/index.html; busybox dd if=/dev/zero of=/data/full bs=1M; exec httpd -f -p 80 -h /"]}]}}
- {apiVersion: v1, kind: Pod, metadata: {name: crash}, spec: {restartPolicy: Never,
   containers: [{name: c, image: "busybox:1", command: [sh, -c, "echo DATABASE_URL is not set; exit 1"]}]}}
- {apiVersion: v1, kind: Service, metadata: {name: good}, spec: {selector: {app: web}, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Service, metadata: {name: typo}, spec: {selector: {app: web}, ports: [{port: 80, targetPort: 81}]}}
- {apiVersion: v1, kind: Service, metadata: {name: odd}, spec: {ports: [{name: hang, port: 1}, {name: cut, port: 2}]}}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: odd, labels: {kubernetes.io/service-name: odd}},
   addressType: IPv4, ports: [{name: hang, port: 8091}, {name: cut, port: 8092}], endpoints: [{addresses: [192.0.2.78]}]}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: kube-dns, namespace: kube-system},
   data: {upstreamNameservers: '["127.0.0.1:5399"]'}}
"#;

/// Starts a server that never answers, and one that breaks its responses off. They end with the test program.
fn serve_badly() {
    let added = test_support::programs::command("ip")
        .args(["address", "add", "192.0.2.78", "dev", "lo"])
        .status();
    assert!(added.unwrap().success());
    let [silent, cutting] = [8091, 8092].map(|port| TcpListener::bind(("0.0.0.0", port)).unwrap());
    std::thread::spawn(move || Vec::from_iter(silent.incoming()));
    std::thread::spawn(move || {
        for mut stream in cutting.incoming().flatten() {
            let _ = stream.read(&mut [0; 4096]);
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 99\r\n\r\nless");
        }
    });
}

fn create_objects(cluster: &Cluster) {
    cluster.load_busybox("busybox:1");
    let applied = cluster.feed("apply -f -", MANIFEST);
    assert_eq!(applied.code, 0, "{applied:?}");
    cluster.ok("wait pod/web --for=condition=Ready --timeout=60s");
    let mut params = rcgen::CertificateParams::new(["old".to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = cluster.file("old.crt", &params.self_signed(&key).unwrap().pem());
    let key = cluster.file("old.key", &key.serialize_pem());
    cluster.ok(&format!("create secret tls old --cert={certificate} --key={key}"));
    for rest in [
        "old --rule=old/*=good:80,tls=old",
        "hang --rule=hang/*=odd:1",
        "cut --rule=cut/*=odd:2",
        "typo --rule=typo/*=typo:80",
        "main --rule=split/*=good:80",
        "canary --rule=split/*=typo:80 --annotation=nginx.ingress.kubernetes.io/canary=true \
         --annotation=nginx.ingress.kubernetes.io/canary-weight=70",
        "login --rule=login/*=good:80 --annotation=nginx.ingress.kubernetes.io/auth-url=http://127.0.0.1.invalid/",
        "closed --rule=closed/*=good:80 --annotation=nginx.ingress.kubernetes.io/whitelist-source-range=192.0.2.0/24",
    ] {
        cluster.ok(&format!("create ingress {rest}"));
    }
}

#[test]
fn lasting_failures_are_problems_until_they_end() {
    if !is_root() || !have(&["busybox", "ip"]) {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    serve_badly();
    create_objects(&cluster);
    let [a, b, c, _] = cluster
        .ok("get pod web -o jsonpath={.status.podIP}")
        .parse::<Ipv4Addr>()
        .unwrap()
        .octets();
    let ask = |hosts: &[&str]| {
        for host in hosts {
            let _ = page_of(host, ([127, 0, 0, 1], 80).into(), Duration::from_secs(2));
        }
        cluster.ok("status")
    };
    let expected = [
        "Ingress default/typo: RequestsFail: requests for typo/ get status 502: no endpoint of this path's Service accepts connections",
        "requests for split/ get status 502: no endpoint of this path's Service accepts connections; they go to the Service default/typo",
        "Service default/typo: EndpointFails: ",
        "Ingress default/login: RequestsFail: requests for login/ get status 500: the authentication server",
        "Ingress default/hang: RequestsFail: requests for hang/ get no answer before their clients give up",
        "Ingress default/cut: RequestsFail: requests for cut/ get responses that the backend breaks off",
        "Ingress default/old: CertificateExpired: ",
        "PersistentVolumeClaim default/data: VolumeConditionAbnormal: ",
        "Node n1: NameServerFails: queries to the name server 127.0.0.1:5399 fail",
        "its log ends with: DATABASE_URL is not set",
    ];
    let status = || {
        lookups(([a, b, c, 1], 53).into(), "outside.invalid")().unwrap_err();
        ask(&["typo", "split", "login", "hang", "cut", "closed", "unknown"])
    };
    let found = test_support::until!(let found = status(); expected.iter().all(|text| found.contains(text)),
        within 2 * TIMEOUT, every 1000 ms, "problems are missing: {found}");
    assert_eq!(found.matches("Problem:").count(), expected.len(), "{found}");

    cluster.ok(r#"patch service typo --type=merge -p {"spec":{"ports":[{"port":80,"targetPort":80}]}}"#);
    cluster.ok("exec web -- busybox rm /data/full");
    for objects in [
        "ingress old main canary login hang cut",
        "pod crash",
        "configmap kube-dns -n kube-system",
    ] {
        cluster.ok(&format!("delete {objects}"));
    }
    test_support::until!(let found = ask(&["typo", "closed", "unknown"]); found.contains("Problems:") && !found.contains("Problem:"),
        within 2 * TIMEOUT, every 1000 ms, "problems are left: {found}");
    cluster.until("get node n1 -o json", |node| !node.contains("\"failures\""));
    cluster.finish();
}
