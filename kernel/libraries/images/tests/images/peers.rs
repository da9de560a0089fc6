//! Tests the fetching of blobs from other nodes, which may be slow or wrong, and what a store offers them.

use crate::{
    fake_registry::{FakeServer, Reply},
    registry_failures::Artifact,
    support::{TempStore, name, options, quiet},
};
use futures::{FutureExt, StreamExt, stream};
use sampan_images::{Auth, BuildSource, Chunks, Digest, NodeOptions, Origin, Peer, PullOptions, Reference, Store};
use std::{
    io::Read,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

/// Returns a registry, the name of its image, and the number of blobs that it has sent.
fn registry() -> (FakeServer, Reference, Arc<AtomicUsize>) {
    let sent = Arc::new(AtomicUsize::new(0));
    let counted = sent.clone();
    let server = FakeServer::start(move |request| {
        counted.fetch_add(request.path.contains("/blobs/").into(), SeqCst);
        Artifact::new().answer(request)
    });
    let image = name(&format!("{}/app:1", server.address));
    (server, image, sent)
}

/// Returns a peer that passes the blobs of a store through `send`.
fn peer(node: &str, store: &Store, image: &Reference, send: fn(Vec<u8>) -> Chunks) -> Peer {
    let (store, image) = (store.clone(), image.clone());
    let open = move |digest, offset| {
        let Some(mut reader) = store.offer(&image, digest) else {
            return stream::iter([Err("it has no such blob".to_owned())]).boxed();
        };
        let mut bytes = Vec::new();
        reader.offset = offset;
        reader.read_to_end(&mut bytes).unwrap();
        send(bytes)
    };
    Peer {
        name: node.to_owned(),
        open: Box::new(open),
    }
}

fn whole(bytes: Vec<u8>) -> Chunks {
    stream::iter([Ok(bytes.into())]).boxed()
}

fn wrong(bytes: Vec<u8>) -> Chunks {
    whole(vec![1; bytes.len()])
}

fn half(bytes: Vec<u8>) -> Chunks {
    whole(bytes[..bytes.len() / 2].to_vec())
}

/// Returns the number of blobs that the registry sends to a node with these peers.
async fn blobs_from_registry(ways: &[fn(Vec<u8>) -> Chunks]) -> usize {
    let ((_server, image, sent), first, second) = (registry(), TempStore::new(), TempStore::new());
    let (options, holder) = (PullOptions::default(), first.store.clone());
    let pulled = holder.pull(&image, &options, quiet).await.unwrap();
    sent.store(0, SeqCst);
    let find = |manifest| {
        assert_eq!(manifest, pulled.manifest);
        let peers = ways
            .iter()
            .enumerate()
            .map(|(at, send)| peer(&at.to_string(), &holder, &image, *send));
        std::future::ready(peers.collect()).boxed()
    };
    let node = NodeOptions {
        unpacks: false,
        peers: Some(&find),
    };
    assert_eq!(
        second.store.pull_on_node(&image, &options, node, &quiet).await.unwrap(),
        pulled
    );
    let module = Artifact::new().module;
    let stored = second.path("blobs/sha256").join(Digest::of(&module).hex());
    assert_eq!(std::fs::read(stored).unwrap(), module);
    sent.load(SeqCst)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_registry_sends_only_what_no_peer_does() {
    assert_eq!(blobs_from_registry(&[whole]).await, 0);
    assert_eq!(blobs_from_registry(&[wrong, whole]).await, 0);
    assert_eq!(blobs_from_registry(&[half, whole]).await, 0, "the second continues");
    assert_eq!(blobs_from_registry(&[wrong]).await, 2);
    assert_eq!(
        blobs_from_registry(&[|bytes| whole([bytes, vec![0]].concat())]).await,
        2
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_stalls_leads_to_the_registry() {
    let stalls = |bytes| half(bytes).chain(stream::pending()).boxed();
    assert_eq!(blobs_from_registry(&[stalls]).await, 2);
}

/// Serves a blob of 1 MiB in eight pieces, one each second, and returns whether the peer has been used to its end.
async fn outlasts_slow_peer(says_it_waits: bool) -> bool {
    let blob = vec![7; 1 << 20];
    let config = br#"{"architecture":"wasm","os":"wasip2"}"#;
    let manifest = serde_json::json!({"schemaVersion": 2,
        "config": {"mediaType": "application/vnd.wasm.config.v0+json", "digest": Digest::of(config), "size": config.len()},
        "layers": [{"mediaType": "application/wasm", "digest": Digest::of(&blob), "size": blob.len()}]});
    let server = FakeServer::start(move |request| {
        let status = if request.path.contains("/blobs/") {
            "404 Not Found"
        } else {
            "200 OK"
        };
        Reply::new(status, manifest.to_string())
    });
    let open = move |digest, _| {
        let slowly = stream::iter(0..8).then(move |_| async move {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            whole(vec![7; 128 << 10]).chain(stream::iter(says_it_waits.then(|| Ok(Vec::new().into()))))
        });
        if digest == Digest::of(config) {
            whole(config.to_vec())
        } else {
            slowly.flatten().boxed()
        }
    };
    let find = |_| {
        std::future::ready(vec![Peer {
            name: "n1".to_owned(),
            open: Box::new(open),
        }])
        .boxed()
    };
    let (temp, image) = (TempStore::new(), name(&format!("{}/app:1", server.address)));
    let node = NodeOptions {
        unpacks: false,
        peers: Some(&find),
    };
    temp.store
        .pull_on_node(&image, &PullOptions::default(), node, &quiet)
        .await
        .is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_peer_is_kept_only_while_it_waits_for_the_registry_itself() {
    assert_eq!(
        tokio::join!(outlasts_slow_peer(true), outlasts_slow_peer(false)),
        (true, false)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pulled_image_is_offered_only_within_its_repository() {
    let ((server, image, _), holder) = (registry(), TempStore::new());
    holder.store.pull(&image, &PullOptions::default(), quiet).await.unwrap();
    let layer = Digest::of(&Artifact::new().module);
    assert!(holder.store.offer(&image, layer).is_some());
    assert!(
        holder
            .store
            .offer(&name(&format!("{}/ap:1", server.address)), layer)
            .is_none()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loaded_image_is_copied_only_with_the_digest_that_the_caller_names() {
    let (holder, copier, image) = (TempStore::new(), TempStore::new(), name("tool:1"));
    let path = holder.dir.path().join("tool.wasm");
    std::fs::write(&path, b"\0asm\x0d\0\x01\0").unwrap();
    let built = holder.store.build(&image, BuildSource::Wasm { path }).await.unwrap();
    let copy = |send| {
        let peers = vec![peer("n1", &holder.store, &image, send)];
        copier
            .store
            .copy_from_peers(&image, [built.digest, built.manifest], peers, Origin::Loaded, false)
    };
    let refusal = copy(wrong).await.unwrap_err().to_string();
    assert!(refusal.contains("node n1: it has sent another manifest"), "{refusal}");
    assert_eq!(copy(whole).await.unwrap(), built);
    let path = copier.dir.path().join("other.wasm");
    std::fs::write(&path, b"\0asm\x0d\0\x01\0\0\x02\x01a").unwrap();
    let other = copier.store.build(&image, BuildSource::Wasm { path }).await.unwrap();
    assert_ne!(other, built);
    assert_eq!(copy(whole).await.unwrap(), built, "a copy replaces an outdated image");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pulled_image_is_copied_only_if_it_was_pulled_without_any_credentials() {
    let (server, image, _) = registry();
    let copy_after_pull_with = async |auth| {
        let (holder, copier) = (TempStore::new(), TempStore::new());
        let pulled = holder.store.pull(&image, &options(auth), quiet).await.unwrap();
        let peers = vec![peer("n1", &holder.store, &image, whole)];
        let digests = [pulled.digest, pulled.manifest];
        let copy = copier
            .store
            .copy_from_peers(&image, digests, peers, Origin::Public, false);
        (pulled, copy.await)
    };

    let (pulled, copy) = copy_after_pull_with(Auth::Anonymous).await;
    assert!(pulled.public);
    assert_eq!(copy.unwrap(), pulled);

    let logins = format!(
        r#"{{"auths": {{"{}": {{"username": "a", "password": "b"}}}}}}"#,
        server.address
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, &logins).unwrap();
    let of_pod = Auth::Config(logins.into_bytes());
    let of_node = Auth::ConfigFile(file.path().to_owned());
    for auth in [of_pod, of_node] {
        let (pulled, copy) = copy_after_pull_with(auth).await;
        assert!(!pulled.public && copy.is_err(), "{copy:?}");
    }
}
