//! A pod that mounts the kubelet's directory of pods finds each pod and its claims there, as Velero's node agent must.
use harness::{
    cluster::{Cluster, SLEEP, is_root},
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
    assert!(!shown.join(&earlier.0).exists());
    let reader = start("reader", json!({"hostPath": {"path": shown}}));
    let later = with_claim("later");
    assert!(shown.join(reader).is_dir());
    for (name, (uid, volume)) in [("earlier", earlier), ("later", later)] {
        let read = format!("cat /v/{uid}/volumes/*/{volume}/mount/file");
        test_support::until!(let done = cluster.run_with(&["exec", "reader", "--", "sh", "-c", &read], "", &[]); done.out.trim() == name,
            within harness::test_server::TIMEOUT, every 100 ms, "{done:?}");
        cluster.ok(&format!("delete pod {name}"));
        test_support::until!(!shown.join(&uid).exists(), within harness::test_server::TIMEOUT, every 50 ms, "{uid} is left");
        assert_eq!(cluster.ok(&format!("volume browse {name} file")).trim(), name);
    }
    cluster.finish();
}
