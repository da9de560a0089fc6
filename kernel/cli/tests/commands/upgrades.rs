//! Tests of the client with servers of earlier versions, which servers of this build stand in for.
use futures::StreamExt;
use harness::test_server::{Done, sampan};
use sampan_server::{Server, ServerConfig, cluster_object::Build};
use sampan_session::contexts::{Access, Contexts};
use sampan_tls::{Clients, Credentials, TlsIncoming};
use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tokio_stream::wrappers::TcpListenerStream;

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

/// Misspells the resources that 0.5 lacks in the bytes of requests, and returns their number.
fn misspell_new_kinds(bytes: &mut [u8]) -> usize {
    let mut count = 0;
    for kind in sampan_api::kinds::all().iter().filter(|kind| kind.level > 13) {
        let name = kind.resource.as_bytes();
        while let Some(at) = bytes.windows(name.len()).position(|window| window == name) {
            bytes[at] = b'x';
            count += 1;
        }
    }
    count
}

/// Points the context at a proxy, behind which the server knows only the kinds of 0.5. Counts the requests for others.
async fn hide_new_kinds(dir: &Path, server: &Server) -> Arc<AtomicUsize> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (front, back) = (listener.local_addr().unwrap(), server.local_addr());
    let config = std::fs::read_to_string(dir.join("config")).unwrap();
    let config = config.replace(&back.to_string(), &front.to_string());
    std::fs::write(dir.join("config"), config).unwrap();

    let authority = server.authority();
    let own = authority.issue_server("proxy", &["127.0.0.1".to_owned()].into());
    let own = Credentials::new(&authority.ca_pem(), &own.unwrap()).unwrap();
    let admin = Credentials::new(&authority.ca_pem(), &authority.issue_admin().unwrap()).unwrap();
    let dialer = admin.dialer((), "127.0.0.1").unwrap();
    let connections = TcpListenerStream::new(listener).map(Result::unwrap);
    let clients = TlsIncoming::new(connections, &own, Clients::Known).unwrap();

    let asked = Arc::new(AtomicUsize::new(0));
    let count = asked.clone();
    tokio::spawn(clients.for_each_concurrent(None, move |client| {
        let (dialer, count) = (dialer.clone(), count.clone());
        async move {
            let server = dialer.handshake(TcpStream::connect(back).await.unwrap()).await;
            let (mut answers, mut to_server) = tokio::io::split(server.unwrap());
            let (mut requests, mut to_client) = tokio::io::split(client);
            let forward = async {
                let mut bytes = vec![0; 1 << 16];
                while let Ok(length @ 1..) = requests.read(&mut bytes).await {
                    count.fetch_add(misspell_new_kinds(&mut bytes[..length]), Ordering::SeqCst);
                    to_server.write_all(&bytes[..length]).await?;
                    to_server.flush().await?;
                }
                std::io::Result::Ok(())
            };
            tokio::select! {
                _ = forward => {}
                _ = tokio::io::copy(&mut answers, &mut to_client) => {}
            }
        }
    }));
    asked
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
async fn commands_work_without_the_kinds_that_a_server_of_0_5_lacks() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(dir.path(), "0.5.0+a2bab912", 13).await;
    let asked = hide_new_kinds(dir.path(), &server).await;

    // Such a request would wait for a leader, and this command is for a cluster without one.
    let done = run(dir.path(), "status --servers-only");
    assert_eq!((done.code, asked.load(Ordering::SeqCst)), (0, 0), "{done:?}");

    // The plan is complete, and finds the older defaults that this cluster keeps.
    let codes = [
        ("status", 0),
        ("upgrade --plan", 2),
        ("acme status", 0),
        ("get maintenances", 0),
    ];
    for (args, code) in codes {
        let done = run(dir.path(), args);
        assert_eq!(done.code, code, "{args}: {done:?}");
        assert!(!format!("{done:?}").contains("no resource type"), "{args}: {done:?}");
        assert!(asked.swap(0, Ordering::SeqCst) > 0, "{args}");
    }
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
