//! Tests pulls and pushes with registries that are away or busy for a while.

use std::{
    collections::HashSet,
    fs,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
};

use sampan_images::{Digest, PullOptions, Reference, Store, artifact};

use crate::{
    fake_registry::{FakeServer, Reply, Request},
    registry_failures::Artifact,
    support::{TempStore, name, quiet, unused},
};

fn image(server: &FakeServer) -> Reference {
    name(&format!("{}/app:1", server.address))
}

fn busy(seconds: &str) -> Reply {
    Reply::new("503 Service Unavailable", "").with("Retry-After", seconds)
}

/// Serves the artifact, and of its module at most 15,000 bytes for each request.
fn in_pieces(request: &Request) -> Reply {
    let mut reply = Artifact::new().answer(request);
    if let Some(range) = request.header("range") {
        let start: usize = range.trim_matches(|c: char| !c.is_ascii_digit()).parse().unwrap();
        let range = format!("bytes {start}-{}/*", reply.body.len() - 1);
        reply = Reply::new("206 Partial Content", &reply.body[start..]).with("Content-Range", range);
    }
    reply.claims = Some(reply.body.len());
    reply.body.truncate(15_000);
    reply
}

#[tokio::test(flavor = "multi_thread")]
async fn each_pull_continues_the_last_one_also_after_a_restart() {
    let is_down = Arc::new(AtomicBool::new(false));
    let link = is_down.clone();
    let server = FakeServer::start(move |request| {
        let reply = in_pieces(request);
        let breaks = reply.claims > Some(reply.body.len());
        if link.fetch_or(breaks, SeqCst) {
            busy("0")
        } else {
            reply
        }
    });
    let TempStore { dir, mut store } = TempStore::new();
    let (root, options) = (dir.path().join("store"), PullOptions::default());
    for _ in 0..2 {
        store.pull(&image(&server), &options, quiet).await.unwrap_err();
        is_down.store(false, SeqCst);
        drop(store);
        // A child process of another test has the lock until it executes its program.
        let opened = test_support::until!(let opened = Store::open(&root); opened.is_ok(),
            within std::time::Duration::from_secs(10), every 10 ms, "the store stays locked");
        store = opened.unwrap();
        store.collect_unless_pulling(&unused()).await.unwrap();
    }
    store.pull(&image(&server), &options, quiet).await.unwrap();
    assert_eq!(fs::read_dir(root.join("partial")).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_remains_of_a_download_fail_the_next_pull() {
    let module = Artifact::new().module;
    let without_ranges = |request: &Request| match request.header("range") {
        Some(_) => Reply::new("416 Range Not Satisfiable", ""),
        None => Artifact::new().answer(request),
    };
    for server in [FakeServer::start(in_pieces), FakeServer::start(without_ranges)] {
        for remains in [&[1; 30_000][..], &[1; 50_000], &module] {
            let scratch = TempStore::new();
            fs::write(scratch.path("partial").join(Digest::of(&module).hex()), remains).unwrap();
            scratch
                .store
                .pull(&image(&server), &PullOptions::default(), quiet)
                .await
                .unwrap();
            assert_eq!(scratch.count("partial"), 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_retry_after_holds_for_later_pulls() {
    let requests = Arc::new(AtomicUsize::new(0));
    let count = requests.clone();
    let server = FakeServer::start(move |request| {
        count.fetch_add(usize::from(request.path != "/v2/"), SeqCst);
        busy("300")
    });
    let (scratch, options) = (TempStore::new(), PullOptions::default());
    for words in ["try again in 300 s", "has asked for a delay"] {
        let error = scratch.store.pull(&image(&server), &options, quiet).await.unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
    assert_eq!(requests.load(SeqCst), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plugin_is_pushed_and_pulled_although_each_request_fails_once() {
    let seen = Mutex::new(HashSet::new());
    let server = FakeServer::start(move |request| match request.method.as_str() {
        method if seen.lock().unwrap().insert(format!("{method} {}", request.path)) => busy("0"),
        "GET" => in_pieces(request),
        _ => Reply::new("202 Accepted", "").with("Location", "/upload"),
    });
    let (image, options) = (image(&server), PullOptions::default());
    artifact::push(&image, b"\0asm\x0d\0\x01\0".to_vec(), Path::new("a.wasm"), &options)
        .await
        .unwrap();
    let pulled = artifact::pull(&image, &options, &[]).await.unwrap();
    assert_eq!(pulled.component, Artifact::new().module);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pull_of_an_unchanged_image_leaves_the_index_alone() {
    use std::os::unix::fs::MetadataExt;
    let server = FakeServer::start(|request| Artifact::new().answer(request));
    let (scratch, options) = (TempStore::new(), PullOptions::default());
    let inode = || fs::metadata(scratch.path("index.json")).unwrap().ino();
    scratch.store.pull(&image(&server), &options, quiet).await.unwrap();
    let before = inode();
    scratch.store.pull(&image(&server), &options, quiet).await.unwrap();
    assert_eq!(inode(), before);
}
