//! Tests of the table of fields in `docs/reference/wasm.md` with components. `wasm_pods` has those of the root directory.
use crate::single_node::{
    http_applications::{ready, request},
    volumes::{apply, until},
    wasm_pods::one_shot_pod,
};
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    guests::workload,
    tools::have,
};
use serde_json::{Value, json};
use std::{
    fs,
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
};

/// A module for WASI preview 1 whose `_start` does nothing.
const MODULE: &[u8] = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\x05\x03\x01\0\x01\
    \x07\x13\x02\x06memory\x02\0\x06_start\0\0\x0a\x04\x01\x02\0\x0b";

/// A user of no other test, by which this one finds a runner's process.
const CONFINED_USER: u32 = 54_321;

const CONFIG_ERROR: &str = "CreateContainerConfigError";

/// Returns a container of the command whose first argument selects its behaviour, with further fields.
fn command(name: &str, args: &[&str], mut fields: Value) -> Value {
    fields["name"] = json!(name);
    fields["args"] = json!(args);
    if fields["image"].is_null() {
        fields["image"] = json!("command:1");
    }
    fields
}

/// Waits until a container has a state with a reason, and returns that state.
#[track_caller]
fn until_state(cluster: &Cluster, pod: &str, name: &str, state: &str, reason: Option<&str>) -> Value {
    let state_in = |text: &str| {
        let pod: Value = serde_json::from_str(text).unwrap();
        let lists = ["containerStatuses", "ephemeralContainerStatuses"].map(|list| pod["status"][list].as_array());
        let status = lists.into_iter().flatten().flatten().find(|one| one["name"] == name);
        status.map_or(Value::Null, |status| status["state"][state].clone())
    };
    state_in(&cluster.until(&format!("get pod {pod} -o json"), |text| {
        let found = state_in(text);
        found.is_object() && reason.is_none_or(|reason| found["reason"] == reason)
    }))
}

#[track_caller]
fn until_ended(cluster: &Cluster, pod: &str, name: &str) -> Value {
    until_state(cluster, pod, name, "terminated", None)
}

#[track_caller]
fn assert_refused(cluster: &Cluster, pod: &str, name: &str, reason: &str, words: &str) {
    let waiting = until_state(cluster, pod, name, "waiting", Some(reason));
    let message = waiting["message"].as_str().unwrap();
    assert!(message.contains(words), "{pod}, {name}: {message}");
}

#[test]
fn each_field_is_honoured_or_refused() {
    if !is_root() || !have(&["busybox", "curl"]) {
        return;
    }
    let (program, service) = (workload("command"), workload("service"));
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    let module = cluster.dir.path().join("module.wasm");
    fs::write(&module, MODULE).unwrap();
    for (name, file) in [("command", program), ("service", service), ("module", module)] {
        cluster.ok(&format!("image build {} -t {name}:1", file.display()));
    }
    cluster.ok("create configmap conf --from-literal=LEVEL=debug");
    cluster.ok("create secret generic login --from-literal=TOKEN=sesame");
    std::thread::scope(|scope| {
        for case in [environment, identity, lifecycle, host_namespaces, refusals] {
            let cluster = &cluster;
            scope.spawn(move || case(cluster));
        }
    });
    cluster.note();
    cluster.ok("delete pods --all");
    cluster.finish();
}

/// `command`, `args`, the environment, `resources` and `terminationMessagePath`.
fn environment(cluster: &Cluster) {
    let shown = json!({"command": ["/other.wasm", "show"],
        "envFrom": [{"configMapRef": {"name": "conf"}}, {"secretRef": {"name": "login"}}],
        "env": [{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]});
    let containers = [
        command("shown", &["$(LEVEL)"], shown),
        command(
            "greedy",
            &["memory"],
            json!({"resources": {"limits": {"memory": "16Mi"}}}),
        ),
        command(
            "message",
            &["write", "/last"],
            json!({"terminationMessagePath": "/last"}),
        ),
    ];
    apply(
        cluster,
        one_shot_pod("variables", json!({"hostname": "own", "containers": containers})),
    );

    assert_eq!(until_ended(cluster, "variables", "shown")["exitCode"], 0);
    let log = cluster.ok("logs variables -c shown");
    for line in [
        "args [\"debug\"]",
        "env LEVEL=debug",
        "env TOKEN=sesame",
        "env POD=variables",
        "env HOSTNAME=own",
    ] {
        assert!(log.lines().any(|printed| printed == line), "{line}: {log}");
    }
    assert_eq!(until_ended(cluster, "variables", "greedy")["exitCode"], 137);
    until(cluster, "logs variables -c greedy", "16 MiB");
    assert_eq!(until_ended(cluster, "variables", "message")["message"], "written");
}

/// Groups, `runAsNonRoot` and `capabilities`, by the files that a component can use.
fn identity(cluster: &Cluster) {
    let host = cluster.dir.path().join("host");
    for (name, group, mode) in [("", 0, 0o777), ("team", 3000, 0o770), ("foreign", 3001, 0o770)] {
        let dir = host.join(name);
        fs::create_dir(&dir).unwrap();
        chown(&dir, Some(2000), Some(group)).unwrap();
        fs::set_permissions(&dir, fs::Permissions::from_mode(mode)).unwrap();
    }
    let (user, none) = (json!({"runAsUser": 1000}), json!({"capabilities": {"drop": ["ALL"]}}));
    let one = json!({"capabilities": {"drop": ["ALL"], "add": ["DAC_OVERRIDE"]}});
    let cases = [
        ("member", user.clone(), ["write", "/host/team/file"], "yes"),
        ("stranger", user.clone(), ["write", "/host/foreign/file"], "no: "),
        ("reader", user, ["read", "/login/TOKEN"], "sesame"),
        ("nobody", json!({"runAsNonRoot": true}), ["write", "/host/file"], "yes"),
        ("dropped", none, ["write", "/host/foreign/dropped"], "no: "),
        ("added", one, ["write", "/host/foreign/added"], "yes"),
    ];
    let containers = cases.each_ref().map(|(name, context, args, _)| {
        let mounts = json!([{"name": "host", "mountPath": "/host"}, {"name": "login", "mountPath": "/login"}]);
        command(name, args, json!({"securityContext": context, "volumeMounts": mounts}))
    });
    let spec = json!({"securityContext": {"supplementalGroups": [3000], "fsGroup": 4000}, "containers": containers,
        "volumes": [{"name": "host", "hostPath": {"path": host}},
            {"name": "login", "secret": {"secretName": "login", "defaultMode": 0o440}}]});
    apply(cluster, one_shot_pod("identity", spec));

    for (name, _, _, start) in cases {
        until_ended(cluster, "identity", name);
        let log = cluster.ok(&format!("logs identity -c {name}"));
        assert!(log.starts_with(start), "{name}: {log}");
    }
    assert_eq!(fs::metadata(host.join("file")).unwrap().uid(), 65534);
}

/// `ports`, probes, hooks, `stopSignal`, `hostAliases`, and the confinement of the runner.
fn lifecycle(cluster: &Cluster) {
    let server = json!({"name": "server", "image": "service:1", "restartPolicy": "Always",
        "ports": [{"containerPort": 8000}, {"containerPort": 8001}],
        "startupProbe": {"tcpSocket": {"port": 8001}, "periodSeconds": 1, "failureThreshold": 60},
        "readinessProbe": {"httpGet": {"port": 8000}, "periodSeconds": 1, "timeoutSeconds": 10}});
    let fails = json!({"httpGet": {"path": "/fail", "port": 8000}, "periodSeconds": 1, "failureThreshold": 2});
    let counts = json!({"httpGet": {"path": "/increment", "port": 8000}});
    let hooks = json!({"postStart": counts, "preStop": counts, "stopSignal": "SIGKILL"});
    let context = json!({"runAsUser": CONFINED_USER, "allowPrivilegeEscalation": true,
        "seccompProfile": {"type": "Unconfined"}});
    let containers = [
        command(
            "confined",
            &["echo"],
            json!({"command": ["/named"], "securityContext": context}),
        ),
        command("terminated", &["sleep"], json!({"livenessProbe": fails})),
        command(
            "killed",
            &["sleep"],
            json!({"livenessProbe": fails, "lifecycle": hooks}),
        ),
    ];
    let spec = json!({"os": {"name": "linux"}, "initContainers": [server], "containers": containers,
        "hostAliases": [{"ip": "127.0.0.1", "hostnames": ["alias.test"]}], "volumes": [{"name": "store", "emptyDir": {}}]});
    let mut pod = one_shot_pod("lifecycle", spec);
    pod["metadata"]["annotations"] = json!({"wasm.sampan.dev/key-value-volume": "store"});
    apply(cluster, pod);

    assert_eq!(until_ended(cluster, "lifecycle", "terminated")["exitCode"], 143);
    assert_eq!(until_ended(cluster, "lifecycle", "killed")["exitCode"], 137);
    let is_ready = "get pod lifecycle -o jsonpath={.status.initContainerStatuses[0].ready}";
    until(cluster, is_ready, "true");
    let address = cluster.ok("get pod lifecycle -o jsonpath={.status.podIP}");
    let get = |target: &str| request(&format!("http://{}:{target}", address.trim()), &[]);
    assert_eq!(get("8001/increment"), "3", "each hook has counted once");
    assert_eq!(get("8000/connect?alias.test:8001"), "connect: Ok(())");

    until(cluster, "logs lifecycle -c confined", "/named 127.0.0.1:");
    let processes = fs::read_dir("/proc").unwrap().flatten();
    let mut statuses = processes.filter_map(|process| fs::read_to_string(process.path().join("status")).ok());
    let user = format!("Uid:\t{CONFINED_USER}\t");
    let status = statuses.find(|status| status.contains(&user)).unwrap();
    for line in ["NoNewPrivs:\t1\n", "Seccomp:\t2\n", "CapEff:\t0000000000000000\n"] {
        assert!(status.contains(line), "{status}");
    }
}

/// `hostPID` and `hostIPC` apply to the container beside a component, which cannot have that one as its target.
fn host_namespaces(cluster: &Cluster) {
    let script = format!("for kind in pid ipc; do busybox readlink /proc/self/ns/$kind; done; {SLEEP}");
    let side = json!({"name": "side", "image": "busybox:1", "command": ["sh", "-c", script]});
    let containers = [side, command("app", &["sleep"], json!({}))];
    apply(
        cluster,
        one_shot_pod(
            "host",
            json!({"hostPID": true, "hostIPC": true, "containers": containers}),
        ),
    );

    ready(cluster, "host");
    for kind in ["pid", "ipc"] {
        let namespace = fs::read_link(format!("/proc/self/ns/{kind}")).unwrap();
        until(cluster, "logs host -c side", namespace.to_str().unwrap());
    }
    cluster.ok("debug host --image=command:1 -c debugger --target=side --profile=baseline");
    assert_refused(
        cluster,
        "host",
        "debugger",
        CONFIG_ERROR,
        "cannot have targetContainerName",
    );
}

fn refusals(cluster: &Cluster) {
    let exec = json!({"exec": {"command": ["true"]}});
    let context = |context: Value| json!({"securityContext": context});
    let data = json!({"name": "data", "mountPath": "/data"});
    let cases = [
        ("readinessProbe.exec", json!({"readinessProbe": exec})),
        ("startupProbe.exec", json!({"startupProbe": exec})),
        ("preStop.exec", json!({"lifecycle": {"preStop": exec}})),
        ("stopSignal", json!({"lifecycle": {"stopSignal": "SIGHUP"}})),
        ("a workingDir", json!({"image": "module:1", "workingDir": "/work"})),
        ("privileged", context(json!({"privileged": true}))),
        ("NET_ADMIN", context(json!({"capabilities": {"add": ["NET_ADMIN"]}}))),
        ("runAsNonRoot", context(json!({"runAsNonRoot": true, "runAsUser": 0}))),
        (
            "AppArmor",
            context(json!({"appArmorProfile": {"type": "Localhost", "localhostProfile": "own"}})),
        ),
        (
            "volumeMount at /token",
            json!({"volumeMounts": [{"name": "login", "mountPath": "/token", "subPath": "TOKEN"}]}),
        ),
        (
            "volumeMount at /data/level",
            json!({"volumeMounts": [data, {"name": "conf", "mountPath": "/data/level", "subPath": "LEVEL"}]}),
        ),
        (
            "terminationMessagePath",
            json!({"volumeMounts": [data], "terminationMessagePath": "/data/last"}),
        ),
        (
            "terminationMessagePath",
            json!({"securityContext": {"readOnlyRootFilesystem": true}, "terminationMessagePath": "/last"}),
        ),
        // The last, because later containers wait for this hook.
        ("postStart.exec", json!({"lifecycle": {"postStart": exec}})),
    ];
    let numbered = cases.iter().enumerate();
    let containers = numbered.map(|(number, (_, fields))| command(&format!("c{number}"), &[], fields.clone()));
    let spec = json!({"os": {"name": "linux"}, "containers": Vec::from_iter(containers),
        "volumes": [{"name": "data", "emptyDir": {}}, {"name": "conf", "configMap": {"name": "conf"}},
            {"name": "login", "secret": {"secretName": "login"}}]});
    apply(cluster, one_shot_pod("refused", spec));
    let shared = json!({"shareProcessNamespace": true, "containers": [command("c", &[], json!({}))]});
    apply(cluster, one_shot_pod("shared", shared));

    for (number, (words, _)) in cases.iter().enumerate() {
        assert_refused(cluster, "refused", &format!("c{number}"), CONFIG_ERROR, words);
    }
    assert_refused(cluster, "shared", "c", CONFIG_ERROR, "shareProcessNamespace");
}

/// Checks the fields that a node without root refuses, with a Wasm image that it has.
pub fn refused_without_root(cluster: &Cluster, image: &str) {
    let cases = [
        ("runAsUser", json!({"securityContext": {"runAsUser": 54_322}})),
        ("runAsGroup", json!({"securityContext": {"runAsGroup": 54_322}})),
        ("fsGroup", json!({"securityContext": {"supplementalGroups": [54_322]}})),
        (
            "hostAliases",
            json!({"hostAliases": [{"ip": "127.0.0.1", "hostnames": ["alias.test"]}]}),
        ),
        ("dnsConfig", json!({"dnsConfig": {"searches": ["shop.test"]}})),
    ];
    for (field, mut spec) in cases {
        let name = field.to_lowercase();
        spec["containers"] = json!([{"name": "c", "image": image}]);
        apply(cluster, one_shot_pod(&name, spec));
        assert_refused(cluster, &name, "c", "RootRequired", &format!("{field} needs root"));
    }
}
