//! Tests of `diff`.
use harness::test_server::{NGINX, TestServer};

#[test]
fn diff_shows_what_apply_would_change() {
    let stage = TestServer::new();
    let new = stage.feed("diff -f -", NGINX);
    assert_eq!(new.code, 1, "{new:?}");
    let head = "diff -u -N LIVE/apps.v1.Deployment.default.nginx-deployment \
                MERGED/apps.v1.Deployment.default.nginx-deployment\n--- LIVE/";
    assert!(
        new.out.starts_with(head) && new.out.contains("\n+kind: Deployment\n"),
        "{new:?}"
    );
    assert_eq!(stage.ok("get deploy -o name"), "", "nothing is created");

    stage.feed("apply -f -", NGINX);
    let same = stage.feed("diff -f -", NGINX);
    assert_eq!((same.code, same.out.as_str()), (0, ""), "{same:?}");

    let changed = NGINX.replace("nginx:1.14.2", "nginx:1.16.1");
    let other = stage.feed("diff -f -", &changed);
    assert_eq!(other.code, 1, "{other:?}");
    let lines = |mark: char| other.out.lines().filter(move |line| line.starts_with(mark)).skip(1);
    assert_eq!(
        lines('-').collect::<Vec<_>>(),
        ["-      - image: nginx:1.14.2"],
        "{other:?}"
    );
    assert_eq!(
        lines('+').collect::<Vec<_>>(),
        ["+      - image: nginx:1.16.1"],
        "{other:?}"
    );

    let program = [("KUBECTL_EXTERNAL_DIFF", "diff -r -q")];
    let external = stage.run_with(&["diff", "-f", "-"], &changed, &program);
    assert!(external.code == 1 && external.out.contains(" differ"), "{external:?}");
}

#[test]
fn diff_ends_with_2_after_an_error() {
    let stage = TestServer::new();
    for (args, manifest) in [
        ("diff -f -", NGINX.replace("replicas: 3", "replicas: -3")),
        ("diff -f none.yaml", String::new()),
        ("diff", String::new()),
        ("diff --bogus", String::new()),
        ("diff -f - --context none", String::new()),
    ] {
        let done = stage.feed(args, &manifest);
        assert!(done.code == 2 && !done.err.is_empty(), "{args}: {done:?}");
    }
}

#[test]
fn secrets_are_not_printed() {
    let stage = TestServer::new();
    stage.ok("create secret generic login --from-literal=password=old");
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {password: new}\n";
    let done = stage.feed("diff -f -", secret);
    assert_eq!(done.code, 1, "{done:?}");
    assert!(
        done.out.contains("-  password: '*** (before)'") || done.out.contains("-  password: \"*** (before)\""),
        "{done:?}"
    );
    assert!(!done.out.contains("bmV3") && !done.out.contains("b2xk"), "{done:?}");
}
