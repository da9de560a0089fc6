//! Test of a federation with `examples/federation`: a hub and three members, each a cluster on a host of its own, and
//! kube-apiserver as a fourth member where it is installed.
use crate::multi_node::{group::TIMEOUT, plugin_cache};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use harness::{
    leftovers,
    network::{Network, ip, possible},
    paths::share_cache,
    tools::find,
};
use rustix::process::{Pid, Signal, kill_process};
use sampan_api::plugin::World;
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
};

/// The cluster of each host.
const NAMES: [&str; 5] = ["hub", "east", "west", "north", "kube"];
const HUB: usize = 0;
const EAST: usize = 1;
const WEST: usize = 2;
const NORTH: usize = 3;
const KUBE: usize = 4;
const MEMBERS: [usize; 3] = [EAST, WEST, NORTH];

const JOIN: &str = "federation join --period 2s --allow widgets.example.com";

struct Clusters {
    network: Network,
    dir: tempfile::TempDir,
    processes: Vec<Child>,
}

impl Clusters {
    fn start() -> Self {
        let mut clusters = Clusters {
            network: Network::new(NAMES.len()),
            dir: tempfile::tempdir().unwrap(),
            processes: Vec::new(),
        };
        // The controller is part of the binary, and needs no signature.
        let key = clusters.path("cosign.pub");
        fs::write(
            &key,
            rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
                .unwrap()
                .public_key_pem(),
        )
        .unwrap();
        let signed = format!("--plugin-key {}", key.display());
        for host in [HUB, EAST, WEST, NORTH] {
            let (name, data) = (NAMES[host], clusters.path(NAMES[host]));
            share_cache(&data);
            // The workers run in pods with a network of their own.
            let mode = if host == HUB { signed.as_str() } else { "--rootless" };
            let flags = format!("--name {name} --cluster-name {name} --listen {}:7443", ip(host));
            let line = format!(
                "up {mode} {flags} --stop-pods --shutdown-grace-period=2s --data-dir {}",
                data.display()
            );
            let command = clusters.command(host, &line);
            clusters.spawn(name, command);
            test_support::until!(let log = clusters.log(name); log.contains("is ready on"),
                within TIMEOUT, every 20 ms, "{name} does not start: {log}");
        }
        clusters
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn log(&self, name: &str) -> String {
        fs::read_to_string(self.path(&format!("{name}.log"))).unwrap_or_default()
    }

    fn spawn(&mut self, name: &str, mut command: Command) {
        let log = File::create(self.path(&format!("{name}.log"))).unwrap();
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.processes.push(command.spawn().unwrap());
    }

    fn command(&self, host: usize, line: &str) -> Command {
        let mut command = self.network.command(host, Path::new(env!("CARGO_BIN_EXE_sampan")));
        command
            .args(line.split_whitespace())
            .env("SAMPAN_CONFIG", self.path("config"));
        command
    }

    /// Runs a command for a cluster on its own host, so that it also works while the host is cut off.
    fn run(&self, host: usize, line: &str) -> Output {
        let line = format!("{line} --context {}", NAMES[host]);
        self.command(host, &line).output().unwrap()
    }

    #[track_caller]
    fn ok(&self, host: usize, line: &str) -> String {
        let done = self.run(host, line);
        assert!(
            done.status.success(),
            "{line}: {}",
            String::from_utf8_lossy(&done.stderr)
        );
        String::from_utf8(done.stdout).unwrap()
    }

    fn apply(&self, host: usize, object: &Value) {
        let file = self.path("object.json");
        fs::write(&file, object.to_string()).unwrap();
        self.ok(host, &format!("apply -f {}", file.display()));
    }

    /// Waits until a line of `federation status` has all of these texts.
    #[track_caller]
    fn until_status(&self, texts: &[&str]) {
        let has_all = |line: &str| texts.iter().all(|text| line.contains(text));
        test_support::until!(let status = self.ok(HUB, "federation status"); status.lines().any(has_all),
            within TIMEOUT, every 100 ms, "no line has {texts:?}:\n{status}");
    }

    /// Returns the ready pods of each member that are not being deleted.
    fn ready(&self) -> [usize; 3] {
        let is_ready = |pod: &&Value| {
            pod["status"]["containerStatuses"][0]["ready"] == true && pod["metadata"]["deletionTimestamp"].is_null()
        };
        let count = |host: usize| {
            let pods: Value = serde_json::from_str(&self.ok(host, "get pods -o json")).unwrap();
            pods["items"].as_array().unwrap().iter().filter(is_ready).count()
        };
        // East is read last: a pod that moves to it meanwhile must not be missed on both sides.
        let [west, north, east] = [WEST, NORTH, EAST].map(count);
        [east, west, north]
    }

    /// Starts etcd and kube-apiserver, and returns the path of a kubeconfig; `None` if they are not installed.
    fn start_kubernetes(&mut self) -> Option<PathBuf> {
        let (server, etcd, openssl) = (find("kube-apiserver")?, find("etcd")?, find("openssl")?);
        let (home, address) = (self.path("kube"), ip(KUBE));
        fs::create_dir(&home).unwrap();
        fs::write(home.join("tokens"), "secret,admin,1,system:masters\n").unwrap();
        let key = Command::new(openssl).arg("genrsa").output().unwrap();
        fs::write(home.join("key"), key.stdout).unwrap();
        let flags = format!(
            "--etcd-servers=http://127.0.0.1:2379 --bind-address={address} --advertise-address={address} --cert-dir=. \
             --endpoint-reconciler-type=none --token-auth-file=tokens --authorization-mode=RBAC \
             --service-account-key-file=key --service-account-signing-key-file=key --service-account-issuer=test \
             --service-cluster-ip-range=10.43.0.0/16"
        );
        for (name, program, flags) in [("etcd", etcd, ""), ("kube", server, flags.as_str())] {
            let mut command = self.network.command(KUBE, &program);
            command.args(flags.split_whitespace()).current_dir(&home);
            self.spawn(name, command);
        }
        let cluster = json!({"server": format!("https://{address}:6443"), "certificate-authority": "apiserver.crt"});
        let config = json!({
            "clusters": [{"name": "a", "cluster": cluster}], "users": [{"name": "a", "user": {"token": "secret"}}],
            "contexts": [{"name": "kube", "context": {"cluster": "a", "user": "a"}}],
        });
        fs::write(home.join("config"), config.to_string()).unwrap();
        Some(home.join("config"))
    }
}

impl Drop for Clusters {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let workers = self.run(
                HUB,
                "logs -n sampan-federation -l federation.sampan.dev/cluster --prefix",
            );
            eprintln!("{}\n{}", self.log("hub"), String::from_utf8_lossy(&workers.stdout));
        }
        // The processes of Sampan come first, and end their pods. The others need not stop in order.
        for (host, child) in self.processes.iter().enumerate() {
            let signal = if host < KUBE { Signal::TERM } else { Signal::KILL };
            let _ = kill_process(Pid::from_child(child), signal);
        }
        for child in &mut self.processes {
            let _ = child.wait();
        }
        for name in &NAMES[..KUBE] {
            let data = self.path(name);
            leftovers::wipe(&data, &leftovers::pods(&data));
        }
    }
}

#[test]
fn a_federation_spreads_replicas_moves_them_and_names_what_is_wrong() {
    if !possible() {
        return;
    }
    plugin_cache::compile(World::Controller, sampan_builtin::FEDERATION_CONTROLLER, &Value::Null);
    // Creating the network moves the thread to another namespace for good.
    let played = std::thread::spawn(|| {
        let mut clusters = Clusters::start();
        let kubeconfig = clusters.start_kubernetes();
        spread(&clusters);
        separate_workers(&clusters);
        limit_namespaces(&clusters);
        fail_over_and_return(&clusters);
        kill_worker(&clusters);
        replace_policy(&clusters);
        undo_stuck_rollout(&clusters);
        name_causes(&clusters);
        if let Some(kubeconfig) = kubeconfig {
            use_kubernetes(&clusters, &kubeconfig);
        }
        leave(&clusters);
    });
    played.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause));
}

fn spread(clusters: &Clusters) {
    clusters.ok(HUB, "create namespace sampan-federation");
    clusters.ok(HUB, "create serviceaccount worker -n sampan-federation");
    for host in MEMBERS {
        clusters.ok(host, "image load --demo");
        clusters.ok(HUB, &format!("{JOIN} {} --label region=eu", NAMES[host]));
    }
    for (flags, error) in [("hub", "the hub itself"), ("west --name other", "a member already")] {
        let done = clusters.run(HUB, &format!("{JOIN} {flags}"));
        assert!(String::from_utf8_lossy(&done.stderr).contains(error), "{done:?}");
    }
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/federation");
    clusters.ok(HUB, &format!("apply -f {}", example.display()));
    clusters.until_status(&["greeter", "9/9", "east=3/3,north=3/3,west=3/3"]);
    assert_eq!(clusters.ok(HUB, "get pods -o name"), "");
    assert!(clusters.ok(HUB, "get deployment greeter").contains("9/9"));
    clusters.ok(WEST, "get service greeter");
    for (host, greeting) in [(WEST, "hello"), (NORTH, "hei")] {
        assert_eq!(
            clusters.ok(host, "get configmap greeter -o jsonpath={.data.GREETING}"),
            greeting
        );
    }
}

fn separate_workers(clusters: &Clusters) {
    assert!(
        !clusters
            .run(HUB, "get serviceaccount worker -n sampan-federation")
            .status
            .success()
    );
    let worker = "-n sampan-federation --as system:serviceaccount:sampan-federation:worker-east";
    clusters.ok(HUB, &format!("get work east.default.greeter {worker}"));
    for line in [
        "get works",
        "get works -l federation.sampan.dev/cluster=west",
        "get work west.default.greeter",
        "get managedcluster west",
        "patch secret worker-west --type merge -p {}",
        "label work east.default.greeter --overwrite federation.sampan.dev/cluster=west",
        r#"patch work east.default.greeter --type merge -p {"spec":{"manifests":[]}}"#,
    ] {
        let done = clusters.run(HUB, &format!("{line} {worker}"));
        assert!(
            String::from_utf8_lossy(&done.stderr).contains("is forbidden"),
            "{line}: {done:?}"
        );
    }
}

/// West stays limited for the rest of the test.
fn limit_namespaces(clusters: &Clusters) {
    let done = clusters.run(HUB, "federation join west --namespaces blog");
    assert!(
        String::from_utf8_lossy(&done.stderr).contains("default/greeter"),
        "{done:?}"
    );
    let id = clusters.ok(HUB, "get namespace kube-system -o jsonpath={.metadata.uid}");
    let ask = format!("auth can-i get secrets --as system:serviceaccount:kube-system:sampan-federation-{id}");
    for (flags, expected) in [
        ("--namespaces default,blog", [true, true, false]),
        ("--all-namespaces", [true, true, true]),
        ("--namespaces default", [true, false, false]),
        ("", [true, false, false]),
    ] {
        clusters.ok(HUB, &format!("federation join west {flags}"));
        let may = |namespace| clusters.run(WEST, &format!("{ask} -n {namespace}")).status.success();
        assert_eq!(["default", "blog", "kube-system"].map(may), expected, "{flags}");
    }
    let mut outside = policy("outside", "v1", "ConfigMap", "west");
    outside["metadata"]["namespace"] = json!("kube-system");
    clusters.ok(HUB, "create configmap outside -n kube-system");
    clusters.apply(HUB, &outside);
    clusters.until_status(&["outside", "west: it is not joined for the namespace kube-system"]);
    assert!(!clusters.ok(HUB, "get works -A -o name").contains("outside"));
    clusters.ok(HUB, "delete pp outside -n kube-system");
    // Between two tokens, west may have been silent.
    clusters.until_status(&["greeter", "9/9", "east=3/3,north=3/3,west=3/3"]);
}

fn fail_over_and_return(clusters: &Clusters) {
    clusters.network.cut(EAST);
    test_support::until!(let ready = clusters.ready(); ready[1] + ready[2] == 9,
        within TIMEOUT, every 100 ms, "the others do not run nine: {ready:?}");
    clusters.until_status(&["greeter", "9/9", "east=Evicted", "Unreachable"]);
    assert_eq!(clusters.ready()[0], 3, "a member runs on without the hub");

    // It returns without pods, and cannot start any yet.
    clusters.ok(EAST, "cordon east");
    clusters.ok(EAST, "delete pods --all --wait=false");
    clusters.network.reconnect(EAST);
    let mut is_cordoned = true;
    let mut has_returned = || {
        if is_cordoned && clusters.ok(HUB, "federation status").contains("east=0/3") {
            clusters.ok(EAST, "uncordon east");
            is_cordoned = false;
        }
        let ready = clusters.ready();
        assert!(ready.iter().sum::<usize>() >= 9, "{ready:?}");
        ready == [3, 3, 3]
    };
    test_support::until!(has_returned(), within TIMEOUT, every 20 ms, "{}", clusters.ok(HUB, "federation status"));
}

/// The next worker must delete an object that only its predecessor has seen in a Work, and keep the others.
fn kill_worker(clusters: &Clusters) {
    let has_copy = || clusters.ok(WEST, "get configmaps -o name").contains("brief");
    clusters.ok(HUB, "create configmap brief");
    clusters.apply(HUB, &policy("brief", "v1", "ConfigMap", "west"));
    let worker = "get pods -n sampan-federation -l federation.sampan.dev/cluster=west -o json";
    let pods: Value = serde_json::from_str(&clusters.ok(HUB, worker)).unwrap();
    let (_, runners) = leftovers::of_pods(&clusters.path("hub"), pods["items"].as_array().unwrap()).remove(0);
    assert!(!runners.is_empty());
    let send = |signal| {
        for pid in &runners {
            kill_process(Pid::from_raw(*pid).unwrap(), signal).unwrap();
        }
    };
    let uid = "get deployment greeter -o jsonpath={.metadata.uid}";
    let before = clusters.ok(WEST, uid);
    test_support::until!(has_copy(), within TIMEOUT, every 20 ms, "{}", clusters.ok(HUB, "federation status"));
    send(Signal::STOP);
    clusters.ok(HUB, "delete propagationpolicy brief --wait=false");
    send(Signal::KILL);
    test_support::until!(!has_copy(), within TIMEOUT, every 100 ms, "{}", clusters.ok(HUB, worker));
    clusters.until_status(&["greeter", "9/9", "east=3/3,north=3/3,west=3/3"]);
    assert_eq!(clusters.ok(WEST, uid), before);
}

/// The objects outlast a policy that is deleted after its successor is made, and one that orphans them before.
fn replace_policy(clusters: &Clusters) {
    let uids =
        || MEMBERS.map(|host| clusters.ok(host, "get deploy/greeter svc/greeter cm/greeter -o jsonpath={..uid}"));
    let before = uids();
    let stored: Value = serde_json::from_str(&clusters.ok(HUB, "get pp greeter -o json")).unwrap();
    let named = |name| json!({"apiVersion": stored["apiVersion"], "kind": stored["kind"], "metadata": {"name": name}, "spec": stored["spec"]});
    let until_alone = |name: &str| {
        clusters.until_status(&[name, "east=3/3,north=3/3,west=3/3", " Ready"]);
        test_support::until!(let all = clusters.ok(HUB, "get works,policybindings -A -o name"); all.lines().all(|one| one.ends_with(name)),
            within TIMEOUT, every 100 ms, "{all}");
    };
    clusters.apply(HUB, &named("next"));
    clusters.ok(HUB, "delete pp greeter");
    until_alone("next");
    clusters.ok(HUB, "delete pp next --cascade=orphan");
    clusters.until_status(&["next", "west", "--cascade=orphan"]);
    clusters.apply(HUB, &named("greeter"));
    until_alone("greeter");
    assert_eq!(uids(), before);
}

fn undo_stuck_rollout(clusters: &Clusters) {
    clusters.ok(HUB, "create serviceaccount app");
    clusters.ok(HUB, "wait pp/greeter --for=condition=Ready --timeout 60s");
    let container = json!({"name": "greeter", "image": "typo:1", "envFrom": null});
    let pod = json!({"serviceAccountName": "app", "containers": [container]});
    let patch = json!({"spec": {"progressDeadlineSeconds": 1, "template": {"spec": pod}}});
    clusters.ok(HUB, &format!("patch deployment greeter -p {patch}"));
    let done = clusters.run(HUB, "wait pp/greeter --for=condition=Ready --timeout 0");
    assert!(!done.status.success(), "{done:?}");
    let done = clusters.run(HUB, "rollout status deployment/greeter --timeout 60s");
    assert!(
        String::from_utf8_lossy(&done.stderr).contains("exceeded its progress deadline"),
        "{done:?}"
    );
    clusters.until_status(&["ProgressDeadlineExceeded", "west: Deployment greeter"]);
    clusters.ok(WEST, "get configmap/greeter serviceaccount/app");
    clusters.ok(
        HUB,
        r#"patch deployment greeter -p {"spec":{"progressDeadlineSeconds":600}}"#,
    );
    clusters.ok(HUB, "rollout undo deployment/greeter");
    clusters.until_status(&["greeter", "9/9", " Ready"]);
    clusters.ok(HUB, "rollout status deployment/greeter --timeout 60s");
    clusters.ok(HUB, "wait deployment/greeter --for=condition=Available");
    assert_eq!(clusters.ok(HUB, "get pods -o name"), "");
}

fn policy(name: &str, api_version: &str, kind: &str, member: &str) -> Value {
    let selector = json!({"apiVersion": api_version, "kind": kind, "name": name});
    let spec = json!({"resourceSelectors": [selector], "placement": {"clusterAffinity": {"clusterNames": [member]}}});
    json!({"apiVersion": "federation.sampan/v1", "kind": "PropagationPolicy", "metadata": {"name": name}, "spec": spec})
}

fn name_causes(clusters: &Clusters) {
    for host in [HUB, WEST] {
        clusters.ok(
            host,
            &format!("create configmap taken --from-literal owner={}", NAMES[host]),
        );
    }
    clusters.apply(HUB, &policy("taken", "v1", "ConfigMap", "west"));
    clusters.until_status(&["NameTaken", "west: ConfigMap taken"]);

    let version =
        json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let names = json!({"plural": "widgets", "kind": "Widget"});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "widgets.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]},
    });
    clusters.apply(HUB, &definition);
    clusters.apply(
        HUB,
        &json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "one"}}),
    );
    clusters.apply(HUB, &policy("one", "example.com/v1", "Widget", "west"));
    clusters.until_status(&["KindMissing", "west: Widget one"]);
    clusters.apply(WEST, &definition);
    test_support::until!(clusters.run(WEST, "get widget one").status.success(),
        within TIMEOUT, every 100 ms, "{}", clusters.ok(HUB, "federation status"));

    // No server issues a token for less than ten minutes. The member refuses this one, too.
    let token = format!("a.{}.c", BASE64_URL_SAFE_NO_PAD.encode(r#"{"iat":1,"exp":2}"#));
    let patch = json!({"stringData": {"token": token}});
    clusters.ok(
        HUB,
        &format!("patch secret worker-north -n sampan-federation --type merge -p {patch}"),
    );
    clusters.until_status(&["north", "TokenExpired", "expired at 1970-01-01T00:00:02Z"]);
    let earlier = "worker=localhost/sampan/federation-worker:earlier";
    clusters.ok(
        HUB,
        &format!("set image -n sampan-federation deploy/worker-north {earlier}"),
    );
    let warnings = || String::from_utf8(clusters.run(HUB, "federation status").stderr).unwrap();
    assert!(warnings().contains("version: the worker of north."), "{}", warnings());
    test_support::until!(let status = clusters.ok(HUB, "status"); status.contains("worker-north: Outdated"),
        within TIMEOUT, every 200 ms, "{status}");
    let accounts = || {
        clusters.ok(
            NORTH,
            "get serviceaccounts -n kube-system -o jsonpath={.items[*].metadata.uid}",
        )
    };
    let before = accounts();
    clusters.ok(HUB, "federation join north");
    assert_ne!(accounts(), before, "the account of the earlier tokens stays");
    assert_eq!(warnings(), "");
    assert!(!clusters.ok(HUB, "status").contains("Outdated"));
    clusters.until_status(&["north", "Ready", "region=eu"]);
    clusters.until_status(&["greeter", "east=3/3,north=3/3,west=3/3"]);
}

fn use_kubernetes(clusters: &Clusters, kubeconfig: &Path) {
    let join = format!(
        "federation join kube --namespaces default --kubeconfig {}",
        kubeconfig.display()
    );
    test_support::until!(let done = clusters.run(HUB, &join); done.status.success(),
        within TIMEOUT, every 500 ms, "{done:?}\n{}", clusters.log("kube"));
    let mut policy = policy("greeter", "apps/v1", "Deployment", "kube");
    policy["metadata"]["name"] = json!("on-kube");
    policy["spec"]["resourceSelectors"][0]["name"] = json!("other");
    clusters.ok(HUB, "create deployment other --image demo/hello:1 --replicas 0");
    clusters.apply(HUB, &policy);
    clusters.ok(HUB, "wait propagationpolicy/on-kube --for=condition=Applied");
    clusters.until_status(&["on-kube", "kube=0/0"]);
    let done = clusters.run(HUB, "federation leave kube");
    let only_waits = String::from_utf8_lossy(&done.stderr)
        .lines()
        .all(|line| line.starts_with("Waiting: "));
    assert!(done.status.success() && only_waits, "{done:?}");
}

fn leave(clusters: &Clusters) {
    clusters.ok(HUB, "federation leave west");
    let ready = clusters.ready();
    assert!(ready[0] + ready[2] >= 9, "{ready:?}");
    assert_eq!(
        clusters.ok(WEST, "get configmap taken -o jsonpath={.data.owner}"),
        "west"
    );
    let left = "get deployments,services,configmaps,widgets,serviceaccounts,clusterroles,roles -A -o name";
    test_support::until!(let names = clusters.ok(WEST, left); !["greeter", "widget", "federation"].iter().any(|name| names.contains(name)),
        within TIMEOUT, every 100 ms, "{names}");

    clusters.ok(HUB, "federation leave north --force");
    let done = clusters.run(HUB, "federation leave east");
    assert!(
        String::from_utf8_lossy(&done.stderr).contains("no other member takes"),
        "{done:?}"
    );
    for host in [NORTH, EAST] {
        clusters.ok(host, "get deployment greeter");
    }
    clusters.ok(HUB, "delete pp greeter");
    clusters.ok(HUB, "federation leave east");
    assert!(clusters.ok(HUB, "get deployment greeter").contains("0/9"));
    assert_eq!(clusters.ok(HUB, "get managedclusters,works -A -o name"), "");
    assert!(!clusters.ok(HUB, "get plugins -o name").contains("federation"));
}
