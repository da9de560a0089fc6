//! The verbs of kubectl that need no running pod.
use crate::kubernetes_api::clients::control_plane;
use harness::test_server::NGINX;

#[test]
fn kubectl_manages_a_deployment() {
    let Some((_server, kubectl)) = control_plane() else {
        return;
    };
    let web = "deployment.apps/nginx-deployment";
    let version = kubectl.ok("version");
    let commit = env!("SAMPAN_COMMIT").get(..8).unwrap_or_default();
    assert!(
        version.contains("Server Version: v1.37.0+sampan") && version.contains(commit),
        "{version}"
    );
    assert!(
        kubectl
            .ok("api-resources --categories all -o name")
            .contains("cronjobs.batch")
    );
    assert_eq!(
        kubectl.ok_with("apply --validate=false -f -", NGINX),
        format!("{web} created\n")
    );
    assert_eq!(
        kubectl.ok_with("apply --validate=false -f -", NGINX),
        format!("{web} unchanged\n")
    );
    assert_eq!(
        kubectl.ok(&format!("scale {web} --replicas 2")),
        format!("{web} scaled\n")
    );
    kubectl.ok(&format!("wait {web} --for jsonpath={{.status.replicas}}=2"));
    let all = kubectl.ok("get all -o wide");
    for part in ["NOMINATED NODE", "UP-TO-DATE", "service/kubernetes", "app=nginx"] {
        assert!(all.contains(part), "{part}: {all}");
    }
    kubectl.ok(&format!("set image {web} nginx=nginx:2"));
    kubectl.until(&format!("rollout history {web}"), |out| out.contains("\n2 "));
    assert_eq!(
        kubectl.ok(&format!("rollout undo {web}")),
        format!("{web} rolled back\n")
    );
    assert!(kubectl.ok(&format!("describe {web}")).contains("ScalingReplicaSet"));
    kubectl.ok(&format!("label {web} tier=web"));
    kubectl.ok(&format!("expose {web} --port 80"));
    assert!(kubectl.ok("get svc -l app=nginx --show-labels").contains("tier=web"));
    kubectl.ok(&format!("delete {web} --cascade=foreground"));
    assert_eq!(kubectl.ok("get pods,rs -o name"), "");
    assert!(
        kubectl
            .refused(&format!("get {web}"), "")
            .contains("(NotFound): deployments.apps \"nginx-deployment\" not found")
    );
}
