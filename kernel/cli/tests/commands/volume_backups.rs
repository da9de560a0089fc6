//! Tests of what `volume backup` checks before it runs anything.
use harness::test_server::TestServer;
use std::fs;

const CLAIM: &str = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, \
                     spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}";

#[test]
fn a_login_to_the_bucket_of_the_snapshots_gets_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let credentials = dir.path().join("credentials");
    fs::write(
        &credentials,
        "[default]\naws_access_key_id = a\naws_secret_access_key = b\n",
    )
    .unwrap();
    let endpoint = format!("http://{}", test_support::ports::reserve().unwrap());
    let flags = format!(
        "--no-agent --snapshot-every=1h --snapshot-s3=s3://backups/lab --s3-endpoint={endpoint} --s3-credentials={}",
        credentials.display()
    );
    let stage = TestServer::with(dir, &Vec::from_iter(flags.split(' ')));
    stage.ok("create namespace shop");
    for namespace in ["default", "shop"] {
        assert_eq!(stage.feed(&format!("apply -n {namespace} -f -"), CLAIM).code, 0);
    }
    let (key, login) = (stage.file("key", &"k".repeat(32)), stage.file("login", "A=b\n"));
    let schedule =
        |rest: &str| format!("volume backup schedule nightly --all --key-file {key} --env-file {login} {rest}");

    let all = stage
        .run(&schedule(&format!("-A --no-wait -r s3:{endpoint}/backups/volumes")))
        .err;
    assert!(all.contains("2 namespaces get the login"), "{all}");
    assert!(
        all.contains("delete the cluster's snapshots in s3://backups/lab"),
        "{all}"
    );

    let one = stage.run(&schedule(&format!("--no-wait -r s3:{endpoint}/volumes")));
    assert!(one.code == 0 && !one.err.contains("login"), "{one:?}");
}
