//! Releases that fail behind a real Ingress, or crash, are stopped, and Sampan's client, kubectl and Helm all say so.
use crate::kubernetes_api::clients::{Clients, finish};
use harness::{
    cluster::{Cluster, is_root},
    test_server::TIMEOUT,
    tools::have,
};
use std::{
    fs,
    io::{self, Read, Write},
    net::TcpStream,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

/// The pods have no readiness probe. With `BROKEN` they answer 500.
const SHOP: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: c, image: "demo/web:1", env: [{name: "{{ .Values.variable }}", value: "1"}]}]
---
{apiVersion: v1, kind: Service, metadata: {name: shop}, spec: {selector: {app: shop}, ports: [{port: 80, targetPort: 8080}]}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec: {rules: [{host: shop, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]}}]}
"#;

const CRASHING: &str = r#"
apiVersion: apps/v1
kind: KIND
metadata: {name: NAME}
spec:
  replicas: 4
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      containers:
      - name: c
        image: busybox:1
        env: [{name: DATABASE, value: db}]
        command: [sh, -c, '[ "$DATABASE" ] || { echo no DATABASE; exit 3; }; trap exit TERM; sleep 9999 & wait']
"#;

/// The results of a client that sends 50 requests a second, for as long as somebody else holds them.
#[derive(Default)]
struct Customers {
    served: AtomicUsize,
    failed: AtomicUsize,
}

fn is_served() -> io::Result<bool> {
    let mut stream = TcpStream::connect("127.0.0.1:80")?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET /cart?session=secret HTTP/1.0\r\nHost: shop\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.split(' ').nth(1) == Some("200"))
}

impl Customers {
    fn start() -> Arc<Self> {
        let customers = Arc::<Customers>::default();
        let weak = Arc::downgrade(&customers);
        std::thread::spawn(move || {
            while let Some(own) = weak.upgrade() {
                let count = if is_served().unwrap_or(false) {
                    &own.served
                } else {
                    &own.failed
                };
                count.fetch_add(1, Relaxed);
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        customers
    }

    /// Waits for further good answers, and returns the failures since the last call.
    fn served(&self, more: usize) -> usize {
        let wanted = self.served.load(Relaxed) + more;
        test_support::until!(let served = self.served.load(Relaxed); served >= wanted,
            within TIMEOUT, every 20 ms, "only {served} requests were served");
        self.failed.swap(0, Relaxed)
    }
}

#[test]
fn a_release_that_fails_requests_is_stopped_until_it_is_promoted() {
    if !is_root() || !have(&["helm"]) {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    let Some(kubectl) = Clients::of(&cluster) else { return };
    cluster.ok("image load --demo");
    let chart = kubectl.dir.join("shop");
    fs::create_dir_all(chart.join("templates")).unwrap();
    fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: shop, version: 1.0.0}").unwrap();
    fs::write(chart.join("templates/all.yaml"), SHOP).unwrap();
    let helm = |variable: &str| {
        let args =
            format!("upgrade --install shop ./shop --set variable={variable} --rollback-on-failure --timeout 60s");
        finish(kubectl.command("helm").args(args.split(' ')), b"")
    };
    let variables = || cluster.ok("get deploy shop -o jsonpath={.spec.template.spec.containers[0].env[*].name}");

    let installed = helm("GOOD");
    assert_eq!(installed.code, 0, "{installed:?}");
    let customers = Customers::start();
    customers.served(5);

    let upgraded = helm("BROKEN");
    let has_failed_at_once = upgraded.err.contains("rolled back") && !upgraded.err.contains("context deadline");
    assert!(upgraded.code == 1 && has_failed_at_once, "{upgraded:?}");
    assert_eq!(variables().trim(), "GOOD");
    println!("the bad upgrade has cost {} requests", customers.served(5));

    cluster.ok("set env deploy/shop BROKEN=2");
    let refused = cluster.refused("rollout status deploy/shop --timeout=60s");
    for report in [refused, cluster.ok("status")] {
        let parts = [
            "requests to its pods failed, against 0 of",
            "GET /cart: status 500",
            "BROKEN is set",
        ];
        assert!(
            parts.iter().all(|part| report.contains(part)) && !report.contains("secret"),
            "{report}"
        );
    }
    let refused = kubectl.feed("rollout status deploy/shop --timeout=60s", "");
    assert!(refused.err.contains("exceeded its progress deadline"), "{refused:?}");

    cluster.until("get pods -o name", |pods| pods.lines().count() == 1);
    println!("the bad release has cost {} requests", customers.served(1));
    assert_eq!(customers.served(30), 0);
    assert!(variables().contains("BROKEN"));

    cluster.ok("rollout promote deploy/shop");
    cluster.ok("rollout status deploy/shop --timeout=60s");
    assert!(
        cluster
            .refused("rollout promote deploy/shop")
            .contains("no release on trial")
    );

    cluster.ok("set env deploy/shop BROKEN-");
    cluster.ok("rollout status deploy/shop --timeout=60s");
    customers.served(5);
    drop(customers);
    cluster.finish();
}

#[test]
fn a_version_that_exits_is_no_success() {
    if !is_root() || !have(&["busybox"]) {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    let manifest = |kind: &str, name: &str| CRASHING.replace("KIND", kind).replace("NAME", name);
    cluster.feed("apply -f -", &manifest("Deployment", "web"));
    cluster.ok("rollout status deploy/web --timeout=60s");
    let good = cluster.ok("get pods -o name");

    cluster.ok("set env deploy/web DATABASE-");
    let refused = cluster.refused("rollout status deploy/web --timeout=60s");
    assert!(
        refused.contains("exited with code 3") && refused.contains("Log: no DATABASE"),
        "{refused}"
    );
    cluster.until("get pods -o name", |pods| pods == good);

    let set = manifest("StatefulSet", "db").replace("replicas: 4", "replicas: 1");
    cluster.feed("apply -f -", &set.replace("value: db", "value: ''"));
    let refused = cluster.refused("rollout status sts/db --timeout=3s");
    assert!(refused.contains("timed out"), "{refused}");
    cluster.finish();
}
