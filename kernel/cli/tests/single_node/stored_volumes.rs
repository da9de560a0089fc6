//! Test that the pods of a data directory of format 2, 3 or 5 start again and find the data of their volumes. volumes.txt has the
//! line that each pod wrote at its first start; a pod with an empty volume writes another.
use harness::{
    cluster::Cluster,
    network::{Network, possible},
    test_server::TestServer,
    tools::have,
};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::{fs, os::fd::AsFd, path::Path, thread};

#[test]
fn volumes_of_format_2_keep_their_data() {
    keep_their_data("format-2", "busybox:1.37");
}

#[test]
fn volumes_of_format_3_keep_their_data() {
    keep_their_data("format-3", "bb:1");
}

#[test]
fn volumes_of_format_5_keep_their_data() {
    keep_their_data("format-5", "busybox:1.37");
}

fn keep_their_data(format: &'static str, image: &'static str) {
    if !have(&["busybox"]) || !possible() {
        return;
    }
    // Starting the network moves a thread to another namespace for good, so this uses a new one.
    let ended = thread::spawn(|| start_and_read(format, image)).join();
    ended.unwrap_or_else(|cause| std::panic::resume_unwind(cause));
}

fn start_and_read(format: &str, image: &str) {
    let network = Network::new(1);
    move_into_link_name_space(network.of(0).as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/commands")
        .join(format);
    let dir = tempfile::tempdir().unwrap();
    let packed = fs::File::open(fixture.join("data.tar.zst")).unwrap();
    let mut unpacked = tar::Archive::new(zstd::Decoder::new(packed).unwrap());
    unpacked.unpack(dir.path()).unwrap();
    add_image(&dir.path().join("data"), image);

    let mut cluster = Cluster::from(TestServer::with(dir, &["--stop-pods", "--name", "h-1"]));
    cluster.note();
    let lines = fs::read_to_string(fixture.join("volumes.txt")).unwrap();
    assert_eq!(lines.lines().count(), 2);
    for (ordinal, line) in lines.lines().enumerate() {
        let read = cluster.until(&format!("exec -n shop db-{ordinal} -- cat /data/born"), |read| {
            !read.is_empty()
        });
        assert_eq!(read.trim(), line);
    }
    cluster.finish();
}

/// Gives the node the image of its pods, which the fixture lacks, before the start: the node would pull it otherwise.
fn add_image(data: &Path, image: &str) {
    let mut other = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    other.load_busybox(image);
    assert_eq!(other.stop(), 0);
    fs::rename(other.data().join("node/images"), data.join("node/images")).unwrap();
}
