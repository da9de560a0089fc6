//! Tests that layers are unpacked while their blobs arrive, and are used only once these are verified.

use crate::{
    fake_registry::{FakeServer, Reply},
    support::{TempStore, is_root, name, quiet},
};
use sampan_images::{Digest, ImageError, NodeOptions, Prepared, PullOptions};
use serde_json::json;
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::{Mutex, mpsc},
    time::Duration,
};

/// Returns a tar. A path that ends with a slash is a directory of the user 33.
fn tar(entries: &[(&str, usize)]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (path, size) in entries {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(if path.ends_with('/') {
            tar::EntryType::Directory
        } else {
            tar::EntryType::Regular
        });
        header.set_size(*size as u64);
        header.set_mode(0o750);
        header.set_uid(33);
        tar.append_data(&mut header, path, &vec![7; *size][..]).unwrap();
    }
    tar.into_inner().unwrap()
}

fn has_unfinished(store: &Path, file: &str) -> bool {
    let mut asides = fs::read_dir(store.join("tmp")).unwrap().flatten();
    asides.any(|aside| aside.path().join("it").join(file).exists())
}

/// Serves an image of two layers. The lower one breaks off in the middle, and its rest waits for the sender.
fn registry(is_rest_corrupt: bool) -> (FakeServer, mpsc::Sender<()>) {
    let layers = [
        tar(&[("srv/", 0), ("srv/first", 1), ("srv/large", 2 << 20)]),
        tar(&[("srv/upper", 1)]),
    ];
    let architecture = if cfg!(target_arch = "aarch64") {
        "arm64"
    } else {
        "amd64"
    };
    let diff_ids = layers.each_ref().map(|layer| Digest::of(layer));
    let config = json!({"os": "linux", "architecture": architecture, "config": {"Cmd": ["sh"]},
        "rootfs": {"type": "layers", "diff_ids": diff_ids}});
    let config = config.to_string().into_bytes();
    let describe = |kind: &str, bytes: &[u8]| json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": Digest::of(bytes), "size": bytes.len()});
    let manifest = json!({"schemaVersion": 2, "config": describe("config.v1+json", &config),
        "layers": layers.each_ref().map(|layer| describe("layer.v1.tar", layer))});
    let (release, released) = mpsc::channel();
    let released = Mutex::new(released);
    let server = FakeServer::start(move |request| {
        let mut blobs = [&config, &layers[0], &layers[1]].into_iter();
        let Some(blob) = blobs.find(|blob| request.path.ends_with(&Digest::of(blob).hex())) else {
            return Reply::new("200 OK", manifest.to_string());
        };
        let middle = blob.len() / 2;
        if *blob != layers[0] {
            return Reply::new("200 OK", blob.clone());
        }
        if request.header("range").is_none() {
            return Reply {
                claims: Some(blob.len()),
                ..Reply::new("200 OK", &blob[..middle])
            };
        }
        let _ = released.lock().unwrap().recv();
        let mut rest = blob[middle..].to_vec();
        rest[0] ^= u8::from(is_rest_corrupt);
        Reply::new("206 Partial Content", rest).with("Content-Range", format!("bytes {middle}-{}/*", blob.len() - 1))
    });
    (server, release)
}

async fn pull(temp: &TempStore, is_rest_corrupt: bool) -> Result<Prepared, ImageError> {
    let (server, release) = registry(is_rest_corrupt);
    let (image, options) = (name(&format!("{}/app:1", server.address)), PullOptions::default());
    let node = NodeOptions {
        unpacks: true,
        peers: None,
    };
    let observe = async move {
        test_support::until_async!(["srv/first", "srv/upper"].iter().all(|file| has_unfinished(&temp.path(""), file)),
            within Duration::from_secs(20), every 10 ms, "the layers are not unpacked during the download");
        assert_eq!(temp.count("layers"), 0);
        release.send(()).unwrap();
    };
    tokio::join!(temp.store.pull_on_node(&image, &options, node, &quiet), observe).0?;
    assert_eq!(temp.count("layers"), 2);
    temp.store.prepare(&image).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upper_layer_that_is_written_first_still_gets_the_owners_from_below() {
    if !is_root() {
        return;
    }
    let temp = TempStore::new();
    let Prepared::Container { lowers, .. } = pull(&temp, false).await.unwrap() else {
        panic!("it is no container");
    };
    let implied = fs::metadata(lowers[0].join("srv")).unwrap();
    assert_eq!((implied.uid(), implied.mode() & 0o7777), (33, 0o750));
    assert_eq!(fs::read(lowers[1].join("srv/large")).unwrap(), vec![7; 2 << 20]);
    temp.assert_tidy();
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_of_a_corrupt_download_stays_unpacked() {
    if !is_root() {
        return;
    }
    let temp = TempStore::new();
    assert!(matches!(
        pull(&temp, true).await,
        Err(ImageError::DigestMismatch { .. })
    ));
    test_support::until_async!(temp.count("tmp") == 0, within Duration::from_secs(20), every 10 ms, "files are left");
    assert_eq!(temp.count("layers"), 0);
}
