//! Runs a program on `@kubernetes/client-node` against a cluster with a container.
use crate::kubernetes_api::clients::{Clients, finish};
use harness::{
    cluster::{Cluster, is_root},
    tools::{find, have},
};
use std::os::unix::fs::symlink;

#[test]
fn the_client_for_node_js_writes_informs_and_executes() {
    let Some(library) = find("@kubernetes/client-node") else {
        return;
    };
    if !have(&["busybox", "node"]) || !is_root() {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    let Some(clients) = Clients::of(&cluster) else { return };
    cluster.load_busybox("busybox:1");
    symlink(library.join("../.."), cluster.dir.path().join("node_modules")).unwrap();
    let script = cluster.file(
        "client.mjs",
        &std::fs::read_to_string("tests/kubernetes_api/node_client.mjs").unwrap(),
    );
    let done = finish(clients.command("node").arg(script), b"");
    assert_eq!((done.code, &*done.out), (0, "done\n"), "{}", done.err);
    cluster.finish();
}
