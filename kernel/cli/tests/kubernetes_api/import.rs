//! Imports from kube-apiserver with its controllers, set up with k3s' ranges and three Helm releases.
use crate::kubernetes_api::clients::{Clients, Process, finish};
use harness::{
    cluster::{Cluster, is_root},
    test_server::TIMEOUT,
    tools::have,
};
use serde_json::{Value, json};
use std::{fs, path::Path, process::Stdio};
use test_support::programs::command;

const CHART: &str = include_str!("../fixtures/import/chart.yaml");
const OBJECTS: &str = include_str!("../fixtures/import/objects.yaml");
const RELEASES: [&str; 3] = ["blog", "shop", "wiki"];
const POLICY: &str = "ciliumnetworkpolicy/wiki/names";

/// Starts Kubernetes without nodes, and returns its clients.
fn start_kubernetes(dir: &Path) -> (Clients, Vec<Process>) {
    fs::write(dir.join("tokens"), "secret,admin,1,system:masters\n").unwrap();
    fs::write(
        dir.join("key"),
        command("openssl").arg("genrsa").output().unwrap().stdout,
    )
    .unwrap();
    let url = "https://127.0.0.1:16443".to_owned();
    let config = json!({
        "clusters": [{"name": "a", "cluster": {"server": url, "certificate-authority": "apiserver.crt"}}],
        "users": [{"name": "a", "user": {"token": "secret"}}],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}], "current-context": "a",
    });
    fs::write(dir.join("kubeconfig"), config.to_string()).unwrap();
    let spawn = |name: &str, flags: &str| {
        let mut program = command(name);
        program
            .args(flags.split_whitespace())
            .current_dir(dir)
            .env("NO_PROXY", "*");
        Process(program.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    };
    let server = "--etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --secure-port=16443 --advertise-address=192.0.2.1 \
        --cert-dir=. --endpoint-reconciler-type=none --token-auth-file=tokens --authorization-mode=RBAC --service-account-key-file=key \
        --service-account-signing-key-file=key --service-account-issuer=test --service-cluster-ip-range=10.43.0.0/16";
    let mut processes = vec![spawn("etcd", "--unsafe-no-fsync"), spawn("kube-apiserver", server)];
    let clients = Clients {
        dir: dir.to_owned(),
        url,
    };
    test_support::until!(clients.feed("get --raw /readyz", "").code == 0, within TIMEOUT * 2, every 200 ms, "no Kubernetes");
    processes.push(spawn("kube-controller-manager", "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --root-ca-file=apiserver.crt \
        --service-account-private-key-file=key --allocate-node-cidrs --cluster-cidr=10.42.0.0/16 --controllers=*,-node-lifecycle-controller"));
    (clients, processes)
}

fn helm(clients: &Clients, chart: &Path, release: &str, text: &str) {
    let flags = format!(
        "upgrade --install {release} {} -n {release} --create-namespace --set text={text}",
        chart.display()
    );
    let done = finish(clients.command("helm").args(flags.split(' ')), b"");
    assert_eq!(done.code, 0, "{done:?}");
}

fn fill(old: &Clients, chart: &Path) {
    fs::create_dir_all(chart.join("templates")).unwrap();
    fs::write(chart.join("Chart.yaml"), "apiVersion: v2\nname: site\nversion: 1.0.0\n").unwrap();
    fs::write(chart.join("templates/all.yaml"), CHART).unwrap();
    for release in RELEASES {
        helm(old, chart, release, "one");
    }
    let files = old.dir.join("storage");
    fs::create_dir(&files).unwrap();
    fs::write(files.join("rows"), "old rows").unwrap();
    let owner = old.ok("-n shop get deploy web -o jsonpath={.metadata.uid}");
    let objects = OBJECTS
        .replace("FILES", files.to_str().unwrap())
        .replace("OWNER", &owner);
    // The first attempts fail until the custom kind is served.
    test_support::until!(let done = old.feed("apply -f -", &objects); done.code == 0, within TIMEOUT, every 200 ms, "{done:?}");
    old.ok("-n shop wait pvc/data --for=jsonpath={.status.phase}=Bound --timeout=60s");
    old.ok("-n shop wait secret/token --for=jsonpath={.data.token} --timeout=60s");
    old.ok("-n shop wait job/migrate --for=jsonpath={.status.active}=1 --timeout=60s");
    let pod = old.ok("-n shop get pods -l job-name=migrate -o name");
    old.ok(&format!(
        r#"-n shop patch {pod} --subresource=status -p {{"status":{{"phase":"Succeeded"}}}}"#
    ));
    old.ok("-n shop wait job/migrate --for=condition=Complete --timeout=60s");
}

/// Returns the counters of the requests that have written Secrets.
fn writes(old: &Clients) -> Vec<String> {
    let metrics = old.ok("get --raw /metrics");
    let is_write = |line: &&str| {
        line.starts_with("apiserver_request_total")
            && line.contains("resource=\"secrets\"")
            && !["GET", "LIST", "WATCH"].iter().any(|verb| line.contains(verb))
    };
    Vec::from_iter(metrics.lines().filter(is_write).map(str::to_owned))
}

#[test]
fn a_cluster_with_helm_releases_moves() {
    if !is_root()
        || !have(&[
            "busybox",
            "helm",
            "openssl",
            "etcd",
            "kube-apiserver",
            "kube-controller-manager",
        ])
    {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    let Some(new) = Clients::of(&cluster) else { return };
    cluster.load_busybox("busybox:1");
    let dir = tempfile::tempdir().unwrap();
    let ((old, processes), chart) = (start_kubernetes(dir.path()), dir.path().join("chart"));
    fill(&old, &chart);
    let addresses = "-n shop get svc web -o jsonpath={.spec.clusterIP}";
    let address = old.ok(addresses);

    let (before, export) = (writes(&old), dir.path().join("export.json"));
    let report = cluster.run(&format!(
        "import --from-kubeconfig {}/kubeconfig --save {}",
        dir.path().display(),
        export.display()
    ));
    println!("{}", report.out);
    assert_eq!((report.code, writes(&old)), (2, before), "{report:?}");
    assert!(
        report
            .out
            .contains("sampan install --cluster-cidr 10.42.0.0/16 --service-cidr 10.43.0.0/16")
    );
    assert!(report.out.contains(&format!("--accept {POLICY}")) && !report.out.contains("Will not work"));
    drop(processes);

    let apply = |flags: &str| {
        let done = cluster.run(&format!("import -f {} --apply -o json{flags}", export.display()));
        let report: Value = serde_json::from_str(&done.out).unwrap_or_else(|_| panic!("{done:?}"));
        let outcomes = report["objects"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|object| object["outcome"].is_string());
        let changed = Vec::from_iter(
            outcomes
                .filter(|object| object["outcome"] != "already there")
                .map(|object| object["id"].clone()),
        );
        assert_ne!(done.code, 1, "{}\n{:#}", done.err, report["findings"]);
        (done.code, changed)
    };
    assert_eq!(apply(" --hold").0, 2);
    assert_eq!(new.ok("get pods,deploy,sts -A -o name"), "");
    assert_eq!(apply("").0, 2);
    assert_eq!(new.ok("-n wiki get deploy -o name"), "");
    assert_eq!(
        apply(&format!(" --accept {POLICY}")),
        (0, vec![json!("deployment/wiki/web")])
    );
    assert_eq!(apply(&format!(" --accept {POLICY}")), (0, vec![]));

    assert_eq!(new.ok(addresses), address);
    check(&new, &chart);
    cluster.finish();
}

/// Checks data, owners, the finished Job, upgrades by Helm, Ingresses and DNS.
fn check(new: &Clients, chart: &Path) {
    new.ok("-n shop wait pod/db --for=condition=Ready --timeout=60s");
    assert_eq!(new.ok("-n shop exec db -- cat /data/rows"), "old rows");
    assert_eq!(
        new.ok("get pv pvc-1 -o jsonpath={.status.phase},{.spec.persistentVolumeReclaimPolicy}"),
        "Bound,Retain"
    );
    let owner = new.ok("-n shop get secret generated -o jsonpath={.metadata.ownerReferences[0].uid}");
    assert_eq!(owner, new.ok("-n shop get deploy web -o jsonpath={.metadata.uid}"));
    new.ok("-n shop wait secret/token --for=jsonpath={.data.token} --timeout=60s");
    new.ok("-n shop wait job/migrate --for=condition=Complete --timeout=1s");
    assert_eq!(new.ok("-n shop get pods -l job-name=migrate -o name"), "");
    for release in RELEASES {
        helm(new, chart, release, "two");
        new.ok(&format!("-n {release} rollout status deploy/web --timeout=60s"));
        let get = || {
            command("curl")
                .args([
                    "-s",
                    "-m5",
                    "--noproxy",
                    "*",
                    "-H",
                    &format!("Host: {release}.example.com"),
                    "127.0.0.1",
                ])
                .output()
                .unwrap()
        };
        test_support::until!(let answer = get(); answer.stdout == b"two\n", within TIMEOUT, every 100 ms, "{answer:?}");
    }
    let found = new.ok("-n shop exec db -- busybox nslookup -type=a nas.example.com.");
    assert!(found.contains("192.0.2.7"), "{found}");
}
