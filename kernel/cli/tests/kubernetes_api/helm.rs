//! Helm installs, upgrades, rolls back, tests and uninstalls a chart that is written as the public ones are.
use crate::kubernetes_api::clients::{Clients, finish};
use harness::{
    cluster::{Cluster, is_root},
    tools::have,
};
use std::fs;

const CHART: &str = "apiVersion: v2\nname: shop\nversion: 1.0.0\nkubeVersion: '>=1.30.0-0'\n";

pub const DEFINITION: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shelves.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: shelves, kind: Shelf}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {label: {type: string}}}
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
    subresources: {status: {}}
";

const TEMPLATES: &str = r#"
{{- define "pod" }}
      serviceAccountName: shop
      containers:
      - name: web
        image: busybox:1
        command: [sh, -c, "trap 'exit 0' TERM; echo {{ .Values.text }} >/tmp/index.html; httpd -p 80 -h /tmp; sleep 600 & wait"]
        readinessProbe: {httpGet: {port: 80}, periodSeconds: 1}
{{- end }}
{apiVersion: v1, kind: ServiceAccount, metadata: {name: shop}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: shop, namespace: "{{ .Release.Namespace }}"}]
---
{apiVersion: example.com/v1, kind: Shelf, metadata: {name: first}, spec: {label: "{{ .Values.text }}"}}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web}, spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {{ template "pod" . }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {{ template "pod" . }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate-{{ .Release.Revision }}
  annotations: {helm.sh/hook: "pre-install,pre-upgrade,post-delete"}
spec:
  template:
    spec: {restartPolicy: Never, containers: [{name: c, image: "busybox:1", command: ["true"]}]}
---
apiVersion: v1
kind: Pod
metadata:
  name: check
  annotations: {helm.sh/hook: test}
spec: {restartPolicy: Never, containers: [{name: c, image: "busybox:1", command: [echo, "checked {{ .Values.text }}"]}]}
"#;

#[test]
fn helm_takes_a_chart_through_its_life() {
    if !is_root() || !have(&["busybox", "helm"]) {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    let Some(kubectl) = Clients::of(&cluster) else { return };
    cluster.load_busybox("busybox:1");
    for (path, text) in [
        ("shop/Chart.yaml", CHART),
        ("shop/crds/shelves.yaml", DEFINITION),
        ("shop/templates/all.yaml", TEMPLATES),
    ] {
        let path = kubectl.dir.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let helm = |args: &str| {
        let done = finish(kubectl.command("helm").args(args.split(' ')).args(["-n", "shop"]), b"");
        assert_eq!(done.code, 0, "helm {args}: {done:?}");
        done.out
    };
    let served = || {
        let pages = ["deploy/web", "db-0"].map(|pod| kubectl.ok(&format!("-n shop exec {pod} -- cat /tmp/index.html")));
        pages.concat() + &kubectl.ok("-n shop get shelf first -o jsonpath={.spec.label}")
    };
    helm("install shop ./shop --create-namespace --set text=one --wait --timeout 60s");
    assert_eq!(served(), "one\none\none");
    helm("upgrade shop ./shop --set text=two --wait --timeout 60s");
    assert_eq!(served(), "two\ntwo\ntwo");
    helm("rollback shop 1 --wait --timeout 60s");
    assert_eq!(served(), "one\none\none");
    assert!(helm("test shop --logs --timeout 60s").contains("checked one"));
    assert!(helm("history shop").contains("Rollback to 1"));
    assert_eq!(kubectl.ok("-n shop delete jobs --all").lines().count(), 2);
    helm("uninstall shop --wait --timeout 60s");
    assert_eq!(
        kubectl.ok("-n shop get deploy,sts,pdb,shelves,rolebindings,secrets -o name"),
        ""
    );
    assert_eq!(kubectl.ok("-n shop get jobs -o name"), "job.batch/migrate-1\n");
    cluster.finish();
}
