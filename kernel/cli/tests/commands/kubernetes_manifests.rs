//! Test of manifests that were written for Kubernetes: fields without an effect here are refused by name, and a
//! manifest that says the same in other words replaces nothing.
use harness::test_server::TestServer;
use serde_json::Value;

/// A Deployment that leaves out what has a default.
const DEPLOYMENT: &str = "\
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata:
      labels: {app: NAME}
    spec:
      containers:
      - name: c
        image: web:1
        resources: {limits: {cpu: 1000m}}
---
";

/// Changes of that text which mean nothing: the name of a Deployment, and the texts before and after.
const REWORDED: [(&str, &str, &str); 4] = [
    ("selector", "    spec:\n", "    spec:\n      nodeSelector:\n"),
    (
        "timestamp",
        "    metadata:\n",
        "    metadata:\n      creationTimestamp: null\n",
    ),
    ("policy", "web:1\n", "web:1\n        imagePullPolicy: IfNotPresent\n"),
    ("quantity", "1000m", "1"),
];

/// A Secret and a Job, whose type and template cannot change.
const FIXED: &str = "\
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {user: anna}
---
apiVersion: batch/v1
kind: Job
metadata: {name: once}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: c, image: 'once:1'}]
";

/// An Ingress whose class does not exist.
const INGRESS: &str = "\
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  ingressClassName: traefik
  defaultBackend: {service: {name: shop, port: {number: 80}}}
";

#[test]
fn manifests_for_kubernetes_have_their_effect_or_a_reason() {
    let server = TestServer::new();
    let ingress = server.feed("apply -f -", INGRESS);
    assert_eq!(ingress.code, 0, "{ingress:?}");
    unsupported_fields_are_refused_by_name(&server);
    equal_templates_replace_no_pods(&server);
    defaults_can_be_written_out(&server);
    // Nothing serves the Ingress, which would otherwise only show in the answers to requests.
    server.until("describe ingress shop", |page| {
        page.contains("ClassMissing") && page.contains("IngressClass \"traefik\" not found: set ingressClassName to ")
    });
}

fn unsupported_fields_are_refused_by_name(server: &TestServer) {
    let fields = [
        ("resourceClaims", "resourceClaims: [{name: gpu}]"),
        ("schedulingGroup", "schedulingGroup: {podGroupName: a}"),
        (
            "securityContext.seccompProfile.type",
            "securityContext: {seccompProfile: {type: Strict}}",
        ),
        ("volumes[0].iscsi", "volumes: [{name: v, iscsi: {lun: 1}}]"),
    ];
    let pod = |(number, (_, text)): (usize, &(&str, &str))| {
        format!(
            "apiVersion: v1\nkind: Pod\nmetadata: {{name: p{number}}}\nspec:\n  \
             containers: [{{name: c, image: i}}]\n  {text}\n---\n"
        )
    };
    let pods: String = fields.iter().enumerate().map(pod).collect();
    let done = server.feed("apply -f -", &pods);
    assert_eq!((done.code, done.out.as_str()), (1, ""), "{done:?}");
    assert_eq!(done.err.lines().count(), fields.len(), "{done:?}");
    for (number, (line, (field, _))) in done.err.lines().zip(&fields).enumerate() {
        assert!(
            line.contains(&format!("Pod \"p{number}\" is invalid: "))
                && line.contains(&format!(": spec.{field}: "))
                && line.contains("is not supported: "),
            "{field}: {line}"
        );
    }
    assert_eq!(server.ok("get pods -o name"), "");
}

/// Waits until the controller has seen the last change of each Deployment.
fn until_observed(server: &TestServer) {
    server.until("get deployments -o json", |text| {
        let list: Value = serde_json::from_str(text).unwrap();
        let mut deployments = list["items"].as_array().unwrap().iter();
        deployments.all(|one| one["status"]["observedGeneration"] == one["metadata"]["generation"])
    });
}

fn equal_templates_replace_no_pods(server: &TestServer) {
    let short = |(name, ..): &(&str, &str, &str)| DEPLOYMENT.replace("NAME", name);
    let long = |(name, from, to): &(&str, &str, &str)| {
        assert!(DEPLOYMENT.contains(*from), "{name}");
        DEPLOYMENT.replace("NAME", name).replace(*from, to)
    };
    let short: String = REWORDED.iter().map(short).collect();
    let long: String = REWORDED.iter().map(long).collect();
    let created = server.feed("apply -f -", &short);
    assert_eq!(created.out.matches(" created\n").count(), REWORDED.len(), "{created:?}");
    assert_eq!(server.ok("get deployment policy -o jsonpath={.spec.replicas}"), "1");
    // Each has a ReplicaSet and a pod.
    let names = server.until("get replicasets,pods -o name", |names| {
        names.lines().count() == 2 * REWORDED.len()
    });
    for text in [&long, &short] {
        let applied = server.feed("apply -f -", text);
        assert_eq!((applied.code, applied.err.as_str()), (0, ""), "{applied:?}");
        until_observed(server);
        assert_eq!(server.ok("get replicasets,pods -o name"), names, "{text}");
    }
    // Another template would have been noticed.
    server.ok("set image deployment/policy c=web:2");
    until_observed(server);
    assert_eq!(server.ok("get replicasets -o name").lines().count(), REWORDED.len() + 1);
}

fn defaults_can_be_written_out(server: &TestServer) {
    let long = FIXED
        .replace("stringData", "type: Opaque\nstringData")
        .replace("  template:", "  backoffLimit: 6\n  template:")
        .replace("Never\n", "Never\n      terminationGracePeriodSeconds: 30\n");
    for (text, outcome) in [
        (FIXED, "created"),
        (FIXED, "unchanged"),
        (long.as_str(), "configured"),
        (long.as_str(), "unchanged"),
    ] {
        let done = server.feed("apply -f -", text);
        let expected = format!("secret/login {outcome}\njob.batch/once {outcome}\n");
        assert_eq!((done.code, done.out), (0, expected), "{}", done.err);
    }
}
