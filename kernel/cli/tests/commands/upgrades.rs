//! Tests of the client with servers of earlier versions, which servers of this build stand in for.
use harness::test_server::{Done, sampan};
use sampan_server::{Server, ServerConfig, cluster_object::Build};
use sampan_session::contexts::{Access, Contexts};
use std::path::Path;

/// Starts a server that reports a version and a level, and writes the context for it.
async fn start(dir: &Path, version: &str, level: u32) -> Server {
    let mut config = ServerConfig::new(dir.join("server"), harness::paths::cache(), ([127, 0, 0, 1], 0).into());
    config.build = Build {
        version: version.to_owned(),
        level,
    };
    let server = Server::start(config).await.unwrap();

    let admin = server.authority().issue_admin().unwrap();
    let access = Access {
        context: "old".to_owned(),
        server: format!("https://{}", server.local_addr()),
        tls_server_name: String::new(),
        namespace: "default".to_owned(),
        ca_pem: server.authority().ca_pem(),
        cert_pem: admin.cert_pem,
        key_pem: admin.key_pem,
    };
    let mut contexts = Contexts::default();
    contexts.put_as(&access, "admin");
    std::fs::write(dir.join("config"), contexts.to_text().unwrap()).unwrap();
    server
}

fn run(dir: &Path, args: &str) -> Done {
    let output = tokio::task::block_in_place(|| sampan(dir).args(args.split(' ')).output().unwrap());
    Done {
        code: output.status.code().unwrap(),
        out: String::from_utf8(output.stdout).unwrap(),
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_before_0_5_gets_no_request() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(dir.path(), "0.4.0+4675d269", 13).await;

    for args in ["get pods", "create namespace shop --as=admin --as-group=system:masters"] {
        let done = run(dir.path(), args);
        assert!(
            done.err.contains("0.4.0+4675d269, and this sampan needs 0.5"),
            "{done:?}"
        );
        assert_eq!(done.code, 1);
    }
    let shop = sampan_api::Key::new("namespaces", "", "shop");
    assert!(server.replica().snapshot().get(&shop).is_none());
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plan_of_an_upgrade_changes_nothing_and_exits_by_its_harm() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(dir.path(), "0.5.0+a2bab912", 13).await;
    let keep = async |version: &str| {
        let status = sampan_api::Operation::MergeStatus(serde_json::json!({"status": {"defaultsVersion": version}}));
        let write = sampan_api::Write::new(sampan_state::features::key(), status);
        server.replica().commit_one(write.into()).await.unwrap();
    };
    assert!(run(dir.path(), "upgrade").err.contains("must specify the package"));

    keep("0.5").await;
    let done = run(dir.path(), "upgrade --plan");
    assert!(done.out.contains("not checked: the flags of the server"), "{done:?}");
    assert_eq!(done.code, 0, "{done:?}");

    keep("0.4").await;
    let revision = server.replica().snapshot().revision();
    let done = run(
        dir.path(),
        "upgrade --plan -o jsonpath={.changes[?(@.harmful==true)].type}",
    );
    assert_eq!((done.code, done.out.trim()), (2, "KeptAuditExecCommands"), "{done:?}");
    assert_eq!(server.replica().snapshot().revision(), revision);
    server.shutdown().await;
}
