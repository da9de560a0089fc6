//! Tests of HTTP applications from a registry: those of the toolchains in `tests/fixtures/applications`, and counters in a
//! key-value store that outlast their pods.
use crate::single_node::{
    toolchains::publish,
    volumes::{apply, claim, until},
    wasm_pods::{artifact, one_shot_pod},
};
use harness::{
    cluster::Cluster,
    guests::workload,
    network::{Network, possible},
    registry::{Registry, run},
    tools::have,
};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use sampan_images::Digest;
use serde_json::{Value, json};
use std::{
    fs,
    os::fd::AsFd,
    path::{Path, PathBuf},
    process::Command,
    thread,
};

const TOOLS: [&str; 8] = [
    "docker-registry",
    "skopeo",
    "umoci",
    "busybox",
    "ldd",
    "curl",
    "redis-server",
    "redis-cli",
];

const REDIS_PASSWORD: &str = "sesame";

/// Sends a request with further arguments of curl, and returns the body of the response.
pub fn request(url: &str, more: &[&str]) -> String {
    let flags = ["-sS", "--noproxy", "*", "--max-time", "60", url];
    run("curl", &[&flags[..], more].concat())
}

/// Runs a test with a cluster and a registry in a network namespace of their own, where pods reach each other.
fn with_cluster(test: impl FnOnce(&Cluster, &Registry) + Send + 'static) {
    // Starting the network moves a thread to another namespace for good, so this uses a new one.
    let played = thread::spawn(move || {
        let network = Network::new(1);
        move_into_link_name_space(network.of(0).as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        let (mut cluster, registry) = (Cluster::start(tempfile::tempdir().unwrap(), &[]), Registry::start());
        test(&cluster, &registry);
        cluster.note();
        cluster.ok("delete pods,pvc --all --wait=false");
        cluster.until("get pods,pv -o name", str::is_empty);
        cluster.finish();
    });
    played.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause));
}

/// Returns a pod that is ready when its image listens on port 8080.
fn server(name: &str, image: &str) -> Value {
    let container = json!({"name": "app", "image": image, "ports": [{"containerPort": 8080}],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1}});
    one_shot_pod(name, json!({"containers": [container]}))
}

/// Waits until a pod is ready, which may take a compilation, and returns its address.
pub fn ready(cluster: &Cluster, name: &str) -> String {
    let done = cluster.run(&format!("wait pod/{name} --for=condition=Ready --timeout=300s"));
    assert_eq!(done.code, 0, "{name}: {:?}", cluster.run(&format!("logs {name}")));
    let address = cluster.ok(&format!("get pod {name} -o jsonpath={{.status.podIP}}"));
    address.trim().to_owned()
}

/// Runs Redis in a pod, stores its URL in the Secret `redis`, and returns its address.
fn start_redis(cluster: &Cluster, registry: &Registry) -> String {
    registry.push_redis();
    let container = json!({"name": "redis", "image": format!("{}/redis:1", registry.host),
        "command": ["redis-server", "--save", "", "--requirepass", REDIS_PASSWORD],
        "readinessProbe": {"tcpSocket": {"port": 6379}, "periodSeconds": 1}});
    apply(cluster, one_shot_pod("redis", json!({"containers": [container]})));
    let address = ready(cluster, "redis");
    cluster.ok(&format!(
        "create secret generic redis --from-literal=url=redis://:{REDIS_PASSWORD}@{address}:6379"
    ));
    address
}

/// Checks that an image, which counts the requests for `path` in the key `count` of its default bucket, goes on
/// counting in a new pod: on a volume, and in Redis.
fn counts_across_pods(cluster: &Cluster, redis: &str, name: &str, image: &str, path: &str) {
    let names = [format!("{name}-embedded"), format!("{name}-redis")];
    let mut pods = names.each_ref().map(|name| server(name, image));
    apply(cluster, claim(name, "local", "16Mi"));
    pods[0]["metadata"]["annotations"] = json!({"wasm.sampan.dev/key-value-volume": "store"});
    pods[0]["spec"]["volumes"] = json!([{"name": "store", "persistentVolumeClaim": {"claimName": name}}]);
    pods[1]["metadata"]["annotations"] = json!({"wasm.sampan.dev/key-value-secret": "redis"});
    for counts in [["1", "2"], ["3", "4"]] {
        for pod in &pods {
            apply(cluster, pod);
        }
        for name in &names {
            let url = format!("http://{}:8080{path}", ready(cluster, name));
            assert_eq!([request(&url, &[]), request(&url, &[])], counts, "{name}");
        }
        cluster.ok(&format!("delete pods {}", names.join(" ")));
    }
    let login = ["-h", redis, "--no-auth-warning", "-a", REDIS_PASSWORD];
    let stored = run("redis-cli", &[&login[..], &["getdel", "default:count"]].concat());
    assert_eq!(stored, "4\n", "{name}");
}

#[test]
fn a_counter_outlasts_its_pod_on_a_volume_and_in_redis() {
    if !have(&TOOLS) || !possible() {
        return;
    }
    let component = workload("service");
    with_cluster(move |cluster, registry| {
        let image = publish(cluster, registry, &component, "counter:1");
        let redis = start_redis(cluster, registry);
        counts_across_pods(cluster, &redis, "counter", &image, "/increment");
    });
}

/// Builds an application of `tests/fixtures/applications`, and returns its file.
fn build(name: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let status = Command::new(root.join("tests/fixtures/applications/build"))
        .arg(name)
        .status();
    assert!(status.unwrap().success(), "{name} does not build: see above");
    root.join(format!("target/applications/{name}.wasm"))
}

/// Pushes a component with a route, a variable, a file and a store, in the layout of `spin registry push`.
fn publish_for_spin(cluster: &Cluster, registry: &Registry, component: &Path) -> String {
    let (code, page) = (fs::read(component).unwrap(), b"the page".as_slice());
    let lock = json!({"spin_lock_version": 0, "variables": {"word": {"default": "ahoy"}},
        "triggers": [{"id": "api", "trigger_type": "http", "trigger_config": {"component": "api", "route": "/api/..."}}],
        "components": [{"id": "api", "metadata": {"key_value_stores": ["default"]},
            "source": {"content_type": "application/wasm", "digest": Digest::of(&code)},
            "files": [{"digest": Digest::of(page), "path": "page.txt"}], "config": {"greeting": "{{ word }} there"}}]});
    let lock = lock.to_string();
    let layers = [
        ("wasm.content.layer.v1+wasm", code.as_slice()),
        ("wasm.content.layer.v1+data", page),
        ("fermyon.spin.application.v1+config", lock.as_bytes()),
    ];
    registry.push_archive("spin:1", &artifact(cluster, "spin:1", &layers))
}

/// Checks that an application gets the path and the body of requests in both versions of HTTP, and that its output is
/// the pod's log. Returns its URL.
fn serves(cluster: &Cluster, name: &str, image: &str) -> String {
    let mut pod = server(name, image);
    pod["metadata"]["annotations"] = json!({"wasm.sampan.dev/key-value-volume": "store"});
    pod["spec"]["volumes"] = json!([{"name": "store", "emptyDir": {}}]);
    apply(cluster, pod);
    let url = format!("http://{}:8080", ready(cluster, name));
    for version in ["--http1.1", "--http2-prior-knowledge"] {
        let body = request(&format!("{url}/api/echo"), &[version, "--data-binary", "ahoy"]);
        let log = cluster.ok(&format!("logs {name}"));
        assert_eq!(body, format!("{name} /api/echo ahoy"), "{version}: {log}");
    }
    until(cluster, &format!("logs {name}"), "served /api/echo");
    url
}

#[test]
#[ignore = "installs toolchains, and builds and compiles five components; CONTRIBUTING.md has the command"]
fn the_applications_of_five_toolchains_serve() {
    if !have(&TOOLS) || !have(&["python3", "npm"]) || !possible() {
        return;
    }
    let spin = build("spin");
    let others = ["wstd", "python-02", "python-03", "javascript"].map(|name| (name, build(name)));
    with_cluster(move |cluster, registry| {
        let redis = start_redis(cluster, registry);
        for (name, component) in others {
            let image = publish(cluster, registry, &component, &format!("{name}:1"));
            serves(cluster, name, &image);
            if name == "python-02" {
                counts_across_pods(cluster, &redis, name, &image, "/count");
            }
        }
        let image = publish_for_spin(cluster, registry, &spin);
        let url = serves(cluster, "spin", &image);
        let settings = request(&format!("{url}/api/settings"), &[]);
        assert_eq!(settings, "ahoy there, the page, /api/...");
        let unrouted = request(&format!("{url}/other"), &["--include"]);
        assert!(unrouted.starts_with("HTTP/1.1 404"), "{unrouted}");
        counts_across_pods(cluster, &redis, "spin", &image, "/api/count");
    });
}
