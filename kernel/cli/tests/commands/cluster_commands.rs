//! Tests of commands about the cluster and the user: `cluster-info`, `api-versions`, `auth`, `top`, and of kubectl's
//! commands that are missing.
use harness::test_server::{TestServer, sampan};

#[test]
fn the_addresses_of_servers_and_cluster_services_are_listed() {
    let stage = TestServer::new();
    let info = stage.ok("cluster-info");
    assert!(
        info.starts_with("Sampan control plane is running at https://127.0.0.1:"),
        "{info}"
    );
    assert!(!info.contains("metrics"), "{info}");
    stage.ok("create service clusterip metrics --tcp=80");
    stage.ok("label svc metrics kubernetes.io/cluster-service=true");
    assert!(stage.ok("cluster-info").contains("\nmetrics is running at 10."));
    let versions = stage.ok("api-versions");
    assert!(
        versions.contains("\napps/v1\n") && versions.ends_with("\nv1\n"),
        "{versions}"
    );
}

#[test]
fn users_see_their_identity_and_their_permissions() {
    let stage = TestServer::new();
    assert_eq!(
        stage.ok("auth whoami"),
        "ATTRIBUTE   VALUE\nUsername    admin\nGroups      [system:masters system:authenticated]\n"
    );
    assert_eq!(stage.ok("auth whoami -o jsonpath={.status.userInfo.username}"), "admin");
    for action in [
        "create deployments",
        "update pods",
        "patch pod/web",
        "delete nodes",
        "list secrets -A",
        "* pods",
        "* *",
    ] {
        assert_eq!(stage.ok(&format!("auth can-i {action}")), "yes\n", "{action}");
    }
    assert_eq!(stage.ok("get deploy,pods -A -o name"), "", "nothing is created");
    for verb in ["create", "update", "patch", "delete", "*"] {
        let done = stage.run(&format!("auth can-i {verb} clusters"));
        assert_eq!(done.code, 1, "{done:?}");
        assert!(done.out.contains("only the servers write it"), "{done:?}");
    }
    let quiet = stage.run("auth can-i delete clusters -q");
    assert_eq!((quiet.code, quiet.out.as_str(), quiet.err.as_str()), (1, "", ""));
}

#[test]
fn top_says_which_nodes_do_not_answer() {
    let stage = TestServer::new();
    assert_eq!(stage.run("top nodes").err, "No resources found\n");
    assert_eq!(stage.run("top pods").err, "No resources found in default namespace.\n");
    stage.feed("create -f -", "{apiVersion: v1, kind: Node, metadata: {name: n1}}");
    let nodes = stage.run("top nodes --no-headers");
    assert_eq!(
        (nodes.code, nodes.out.as_str()),
        (0, "n1   <unknown>   <unknown>   <unknown>   <unknown>\n"),
        "{nodes:?}"
    );
    assert!(nodes.err.contains("no response from node \"n1\""), "{nodes:?}");
    let pod = "{apiVersion: v1, kind: Pod, metadata: {name: a}, \
               spec: {schedulerName: none, containers: [{name: c, image: i}]}}";
    stage.feed("create -f -", pod);
    assert!(stage.refused("top pod a").contains("pod/a is not bound to a node"));
    assert!(stage.refused("top pod none").contains("pods \"none\" not found"));
}

#[test]
fn manifests_are_printed_without_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let args = "create deployment web --image=web:1 --dry-run=client -o name";
    let printed = sampan(dir.path()).args(args.split(' ')).output().unwrap();
    assert!(
        printed.status.success() && printed.stdout == b"deployment.apps/web\n",
        "{printed:?}"
    );
}

#[test]
fn output_that_cannot_be_written_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    // The output of the second has no line break at its end, and is buffered.
    for args in ["explain pods", "version --client -o jsonpath={.clientVersion.version}"] {
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        let done = sampan(dir.path()).args(args.split(' ')).stdout(full).output().unwrap();
        let err = String::from_utf8(done.stderr).unwrap();
        assert_eq!(done.status.code(), Some(1), "{args}: {err}");
        assert!(
            err.starts_with("error: cannot write to stdout: ") && err.lines().count() == 1,
            "{err}"
        );
    }
}

#[test]
fn missing_commands_name_what_to_use_instead() {
    let stage = TestServer::new();
    for (command, instead) in [
        ("proxy -p 8001", "sampan port-forward"),
        (
            "auth reconcile -f roles.yaml",
            "write the roles and bindings in a manifest",
        ),
    ] {
        let refused = stage.refused(command);
        assert!(
            refused.starts_with("error: there is no `sampan ") && refused.contains(instead),
            "{refused}"
        );
        assert_eq!(refused.lines().count(), 1, "{refused}");
    }
    assert!(stage.refused("aply -f x").contains("apply"));
}
