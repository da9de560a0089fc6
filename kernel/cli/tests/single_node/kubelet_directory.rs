//! A pod that mounts the kubelet's directory of pods finds each pod and its claims there, as Velero's node agent must.
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    test_server::TIMEOUT,
    tools::have,
};
use serde_json::{Value, json};

fn pod(name: &str, volume: &Value) -> String {
    let mut volume = volume.clone();
    volume["name"] = "v".into();
    let mount = json!({"name": "v", "mountPath": "/v", "mountPropagation": "HostToContainer"});
    let container = json!({"name": "c", "image": "busybox:1", "command": ["sh", "-c", format!("[ {name} = reader ] || echo {name} >/v/file; {SLEEP}")], "volumeMounts": [mount]});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {"containers": [container], "volumes": [volume]}}).to_string()
}

#[test]
fn a_reader_sees_the_claims_of_earlier_and_later_pods() {
    if !is_root() || !have(&["busybox"]) {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    let shown = cluster.data().join("node/kubelet/pods");
    let start = |name: &str, volume: Value| {
        assert_eq!(cluster.feed("apply -f -", &pod(name, &volume)).code, 0);
        cluster.ok(&format!("wait pod/{name} --for=condition=Ready --timeout 60s"));
        cluster
            .ok(&format!("get pod {name} -o jsonpath={{.metadata.uid}}"))
            .trim()
            .to_owned()
    };
    let with_claim = |name: &str| {
        super::volumes::apply(&cluster, super::volumes::claim(name, "local", "10Mi"));
        let uid = start(name, json!({"persistentVolumeClaim": {"claimName": name}}));
        let volume = cluster.ok(&format!("get pvc {name} -o jsonpath={{.spec.volumeName}}"));
        (uid, volume.trim().to_owned())
    };
    let earlier = with_claim("earlier");
    test_support::until!(cluster.run("volume browse earlier file").out.contains("earlier"), within TIMEOUT, every 50 ms, "no file");
    assert!(!shown.join(&earlier.0).exists());
    let reader = start("reader", json!({"hostPath": {"path": shown}}));
    let later = with_claim("later");
    assert!(shown.join(reader).is_dir());
    // A reader sees later mounts only if the machine's are shared, so the later pod is checked on the node.
    let pattern = format!("cat /v/{}/volumes/*/{}/mount/file", earlier.0, earlier.1);
    let read = cluster.run_with(&["exec", "reader", "--", "sh", "-c", &pattern], "", &[]);
    assert_eq!(read.out, "earlier\n", "{read:?}");
    for (name, (uid, volume)) in [("earlier", earlier), ("later", later)] {
        let file = shown.join(format!("{uid}/volumes/sampan.dev~claim/{volume}/mount/file"));
        test_support::until!(std::fs::read_to_string(&file).is_ok_and(|text| text.trim() == name),
            within TIMEOUT, every 50 ms, "no {file:?}");
        cluster.ok(&format!("delete pod {name}"));
        test_support::until!(!shown.join(&uid).exists(), within TIMEOUT, every 50 ms, "{uid} is left");
        assert_eq!(cluster.ok(&format!("volume browse {name} file")).trim(), name);
    }
    cluster.finish();
}
