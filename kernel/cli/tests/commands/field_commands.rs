//! Tests of commands that create objects from flags or change single fields, with kubectl's words: `expose`, `set`,
//! `taint`, `create`.
use harness::test_server::{NGINX, TestServer};

#[test]
fn a_deployment_is_exposed_as_a_service() {
    let stage = TestServer::new();
    stage.feed("apply -f -", NGINX);
    let deploy = "deploy/nginx-deployment";
    assert_eq!(
        stage.ok(&format!("expose {deploy} --name=web --target-port=8080")),
        "service/web exposed\n"
    );
    assert_eq!(stage.ok("get svc web -o jsonpath={.spec.selector.app}"), "nginx");
    let ports = "get svc web -o jsonpath={.spec.ports[0].port}:{.spec.ports[0].targetPort}";
    assert_eq!(stage.ok(ports), "80:8080");
    assert_eq!(
        stage.refused(&format!("expose {deploy} --name=web")),
        "Error from server (AlreadyExists): services \"web\" already exists\n"
    );
    for (how, suffix) in [("client", "(dry run)"), ("server", "(server dry run)")] {
        let output = stage.ok(&format!("expose svc web --name=other --port=81 --dry-run={how}"));
        assert_eq!(output, format!("service/other exposed {suffix}\n"));
    }
    assert_eq!(stage.ok("get svc -o name"), "service/kubernetes\nservice/web\n");
    let refused = stage.refused("expose deploy/none --port=80");
    assert!(refused.contains("deployments.apps \"none\" not found"), "{refused}");
}

#[test]
fn images_variables_and_resources_are_set() {
    let stage = TestServer::new();
    stage.feed("apply -f -", NGINX);
    let deploy = "deploy/nginx-deployment";
    let set = |what: &str, args: &str| stage.ok(&format!("set {what} {deploy} {args}"));
    let container = |field: &str| {
        stage.ok(&format!(
            "get {deploy} -o jsonpath={{.spec.template.spec.containers[0].{field}}}"
        ))
    };
    let done = |what: &str| format!("deployment.apps/nginx-deployment {what}\n");
    assert_eq!(set("image", "nginx=nginx:1.16.1"), done("image updated"));
    assert_eq!(container("image"), "nginx:1.16.1");
    assert_eq!(set("image", "nginx=nginx:1.16.1"), "", "nothing has changed");
    let refused = stage.refused(&format!("set image {deploy} other=x"));
    assert!(refused.contains("has no container named \"other\""), "{refused}");

    stage.ok("create configmap settings --from-literal=site.mode=fast --from-literal=level=3");
    assert_eq!(set("env", "A=1 B=2"), done("env updated"));
    assert_eq!(
        set("env", "B- --from=configmap/settings --keys=site.mode --prefix=APP_"),
        done("env updated")
    );
    assert_eq!(
        set("env", "--list"),
        "# Deployment nginx-deployment, container nginx\nA=1\n\
         # APP_SITE_MODE from configmap settings, key site.mode\n"
    );
    // A reference is replaced by a value, and not kept beside it.
    assert_eq!(set("env", "APP_SITE_MODE=slow"), done("env updated"));
    assert_eq!(container("env[*].value"), "1 slow");
    let refused = stage.refused(&format!("set env {deploy} A=2 --overwrite=false"));
    assert!(refused.contains("'A' already has a value (1)"), "{refused}");

    let limits = "--limits=cpu=200m,memory=64Mi --requests=cpu=100m";
    assert_eq!(set("resources", limits), done("resource requirements updated"));
    assert_eq!(
        set("resources", "--limits=cpu=300m"),
        done("resource requirements updated")
    );
    assert_eq!(container("resources.limits.cpu"), "300m");
    assert_eq!(container("resources.limits.memory"), "64Mi");
    assert_eq!(set("serviceaccount", "builder"), done("serviceaccount updated"));
    assert_eq!(
        stage.ok(&format!(
            "get {deploy} -o jsonpath={{.spec.template.spec.serviceAccountName}}"
        )),
        "builder"
    );
}

#[test]
fn a_services_selector_is_replaced() {
    let stage = TestServer::new();
    assert_eq!(
        stage.ok("create service clusterip web --tcp=80:8080"),
        "service/web created\n"
    );
    assert_eq!(
        stage.ok("set selector svc/web tier=front"),
        "service/web selector updated\n"
    );
    assert_eq!(
        stage.ok("get svc web -o wide --no-headers").split_whitespace().last(),
        Some("tier=front")
    );
    stage.ok("create configmap m --from-literal=a=1");
    assert!(stage.refused("set selector cm/m a=b").contains("only services"));
}

#[test]
fn nodes_are_tainted() {
    let stage = TestServer::new();
    stage.feed(
        "create -f -",
        "{apiVersion: v1, kind: Node, metadata: {name: n1, labels: {disk: old}}}",
    );
    assert_eq!(
        stage.ok("taint nodes n1 a=1:NoSchedule b:NoExecute"),
        "node/n1 tainted\n"
    );
    assert_eq!(
        stage.refused("taint nodes n1 a=2:NoSchedule"),
        "error: node n1 already has a taint(s) with same effect(s) and --overwrite is false\n"
    );
    assert_eq!(
        stage.ok("taint node -l disk=old a=2:NoSchedule --overwrite"),
        "node/n1 modified\n"
    );
    assert_eq!(stage.ok("taint nodes --all b:NoExecute-"), "node/n1 untainted\n");
    assert_eq!(
        stage.ok("get node n1 -o jsonpath={.spec.taints[?(@.key==\"a\")].value}"),
        "2"
    );
    assert_eq!(stage.ok("taint nodes n1 a-"), "node/n1 untainted\n");
    assert!(stage.refused("taint nodes n1 a-").contains("taint \"a\" not found"));
    assert!(stage.refused("taint pods x a-").contains("only nodes have taints"));
}

#[test]
fn objects_are_created_from_flags() {
    let stage = TestServer::new();
    for (what, name) in [
        ("service nodeport web --tcp=80 --node-port=30080", "service/web"),
        ("service loadbalancer balanced --tcp=80", "service/balanced"),
        ("service externalname db --external-name=db.example.com", "service/db"),
        ("service clusterip headless --clusterip=None", "service/headless"),
        ("serviceaccount builder", "serviceaccount/builder"),
        (
            "ingress shop --rule=shop.example/*=web:80,tls=shop",
            "ingress.networking.k8s.io/shop",
        ),
        (
            "secret docker-registry pull --docker-username=a --docker-password=b",
            "secret/pull",
        ),
        (
            "priorityclass high --value=1000",
            "priorityclass.scheduling.k8s.io/high",
        ),
        (
            "poddisruptionbudget web --selector=app=web --min-available=1",
            "poddisruptionbudget.policy/web",
        ),
    ] {
        assert_eq!(stage.ok(&format!("create {what}")), format!("{name} created\n"));
    }
    assert_eq!(stage.ok("get svc web -o jsonpath={.spec.ports[0].nodePort}"), "30080");
    let refused = stage.refused("create job again --from=cronjob/nightly");
    assert!(refused.contains("not found"), "{refused}");
}
