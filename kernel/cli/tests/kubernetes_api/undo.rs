//! A deleted namespace comes back with its Helm release, its finished Job and the data of its volume.
use crate::kubernetes_api::clients::{Clients, finish};
use harness::{
    cluster::{Cluster, is_root},
    tools::have,
};
use std::fs;

const TEMPLATES: &str = r#"
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
      - name: db
        image: busybox:1
        command: [sh, -c, "trap 'exit 0' TERM; echo {{ .Values.text }} >>/data/starts; sleep 600 & wait"]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec:
  template:
    spec: {restartPolicy: Never, containers: [{name: c, image: "busybox:1", command: ["true"]}]}
"#;

#[test]
fn a_deleted_namespace_returns_with_its_release_and_its_data() {
    if !is_root() || !have(&["busybox", "helm"]) {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    let Some(kubectl) = Clients::of(&cluster) else { return };
    cluster.load_busybox("busybox:1");
    let chart = kubectl.dir.join("shop");
    fs::create_dir_all(chart.join("templates")).unwrap();
    fs::write(chart.join("Chart.yaml"), "apiVersion: v2\nname: shop\nversion: 1.0.0\n").unwrap();
    fs::write(chart.join("templates/all.yaml"), TEMPLATES).unwrap();
    let helm = |args: &str| {
        let done = finish(kubectl.command("helm").args(args.split(' ')).args(["-n", "shop"]), b"");
        assert_eq!(done.code, 0, "helm {args}: {done:?}");
    };
    let until_starts = |wanted: &str| cluster.until("exec -n shop db-0 -- cat /data/starts", |starts| starts == wanted);
    let completion = || kubectl.ok("-n shop get job/migrate -o jsonpath={.status.completionTime}");

    helm("install shop ./shop --create-namespace --set text=one");
    until_starts("one\n");
    kubectl.ok("-n shop wait --for=condition=Complete job/migrate --timeout=60s");
    let completed = completion();

    kubectl.ok("delete namespace shop --wait=false");
    let steps = cluster.ok("undo namespace/shop");
    assert!(
        steps.contains("pvc/data-db-0 -n shop restored: with the data"),
        "{steps}"
    );
    until_starts("one\none\n");

    helm("upgrade shop ./shop --set text=two");
    until_starts("one\none\ntwo\n");
    assert_eq!(completion(), completed);
    assert_eq!(kubectl.ok("-n shop get pods -o name"), "pod/db-0\n");

    // The data outlasts a second deletion, and one of only the StatefulSet.
    kubectl.ok("-n shop delete sts/db");
    kubectl.ok("-n shop create rolebinding anna --clusterrole=edit --user=anna");
    cluster.ok("undo sts/db -n shop --as anna");
    until_starts("one\none\ntwo\ntwo\n");

    // No pod gets an empty claim in place of one that was deleted separately.
    cluster.ok("scale sts/db -n shop --replicas=0");
    kubectl.ok("-n shop delete pvc/data-db-0");
    let refused = cluster.run("undo sts/db -n shop");
    assert!(
        refused.code == 1 && refused.out.contains("would start with an empty one"),
        "{refused:?}"
    );
    cluster.ok("undo pvc/data-db-0 -n shop");
    cluster.ok("undo sts/db -n shop");
    until_starts("one\none\ntwo\ntwo\ntwo\n");
    cluster.finish();
}
