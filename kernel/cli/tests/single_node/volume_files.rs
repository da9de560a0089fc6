//! Test of `sampan volume`, of the ways in which pods mount volumes, and of what goes wrong around claims, on a real node.
use crate::single_node::{
    deleted_volumes::erase_all,
    volumes::{apply, claim, loop_devices, output, pod_in_volume, until, volume_of},
};
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    registry::run,
    tools::have,
};
use serde_json::{Value, json};
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::symlink,
    path::Path,
};

#[test]
fn users_reach_the_files_of_volumes() {
    if !is_root() || !have(&["busybox", "mkfs.ext4", "tar", "mount", "clang", "wasm-ld"]) {
        return;
    }
    if !Path::new("/dev/loop-control").exists() {
        return test_support::skip!("needs loop devices");
    }
    harness::network::isolate();
    let metrics = test_support::ports::reserve().unwrap().to_string();
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &["--metrics", &metrics]);
    cluster.load_busybox("busybox:1");
    full_backing_disk(&cluster);
    std::thread::scope(|scope| {
        for case in [archives, images, mounts, wasm, attributes, stateful_set, two_drivers] {
            let cluster = &cluster;
            scope.spawn(move || case(cluster));
        }
        scope.spawn(|| neighbours(&cluster, &metrics));
    });
    cluster.ok("delete sts,pods,pvc --all");
    cluster.until("get pv -o name", str::is_empty);
    erase_all(&cluster);
    cluster.until("get pods", |_| loop_devices(&cluster.data()) == 0);
    cluster.finish();
}

#[track_caller]
fn refused(cluster: &Cluster, command: &str, words: &str) {
    let output = cluster.refused(command);
    assert!(output.contains(words), "{output}");
}

fn full_backing_disk(cluster: &Cluster) {
    let disk = cluster.data().join("node/volumes");
    fs::create_dir_all(&disk).unwrap();
    run(
        "mount",
        &["-t", "tmpfs", "-o", "size=4m,mode=700", "tmpfs", disk.to_str().unwrap()],
    );
    let immediate = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "now"},
        "provisioner": "local"});
    apply(cluster, immediate);
    apply(cluster, claim("first", "now", "1Mi"));
    let printed = output(
        cluster,
        &pod_in_volume("first", "echo kept > file; dd if=/dev/zero of=big 2>&1"),
    );
    assert!(printed.contains("No space left"), "{printed}");
    apply(cluster, claim("second", "now", "1Mi"));
    until(cluster, "describe pvc second", "ProvisioningFailed");
    assert_eq!(output(cluster, &pod_in_volume("first", "rm big; cat file")), "kept");
    until(cluster, "get pvc second", "Bound");
    cluster.ok("delete pvc first second");
    cluster.until("get pv -o name", str::is_empty);
    erase_all(cluster);
    run("umount", &[disk.to_str().unwrap()]);
}

/// Files go from GNU tar into an image, on into a directory, and back to GNU tar.
fn archives(cluster: &Cluster) {
    let home = cluster.dir.path().join("archives");
    let path = |name: &str| home.join(name).display().to_string();
    fs::create_dir_all(path("site/conf")).unwrap();
    fs::write(path("site/conf/app.ini"), "port = 80\n").unwrap();
    fs::write(path(&format!("site/{}", "long".repeat(40))), vec![7; 3 << 20]).unwrap();
    fs::write(path("secret"), "of the node").unwrap();
    symlink("/conf/app.ini", path("site/inside")).unwrap();
    symlink(path("secret"), path("site/outside")).unwrap();
    std::os::unix::fs::chown(path("site/conf/app.ini"), Some(70), Some(71)).unwrap();
    rustix::fs::setxattr(path("site/conf"), "user.note", b"kept", rustix::fs::XattrFlags::empty()).unwrap();
    run("tar", &["-C", &path("site"), "--xattrs", "-cf", &path("site.tar"), "."]);
    for (name, class, from, to) in [
        ("one", "image", "site.tar", "one.tar"),
        ("two", "local", "one.tar", "two.tar"),
    ] {
        apply(cluster, claim(name, class, "16Mi"));
        assert!(
            cluster
                .ok(&format!("volume import {name} {}", path(from)))
                .contains("imported 5 entries")
        );
        cluster.ok(&format!("volume export {name} {}", path(to)));
        assert_eq!(run("tar", &["-C", &path("site"), "--compare", "-f", &path(to)]), "");
    }
    assert_eq!(run("tar", &["-tf", &path("two.tar")]).lines().count(), 6);
    assert!(run("tar", &["--xattrs", "-tvvf", &path("two.tar")]).contains("user.note"));
    assert_eq!(output(cluster, &pod_in_volume("one", "cat conf/app.ini")), "port = 80");
    assert!(cluster.ok("volume browse one conf").contains("-rw-r--r--   70:71"));
    assert!(
        cluster
            .ok("volume browse one ../..")
            .contains("inside -> /conf/app.ini")
    );
    assert_eq!(cluster.ok("volume browse one inside"), "port = 80\n");
    refused(cluster, "volume browse one outside", "No such file");
    refused(cluster, "volume browse two ../layout.json", "No such file");
    refused(cluster, "volume browse none", "not found");
    replacing(cluster, &home);
}

/// Imports into the volumes that [`archives`] has filled. A refused one changes nothing.
fn replacing(cluster: &Cluster, home: &Path) {
    let path = |name: &str| home.join(name).display().to_string();
    run("tar", &["-C", &path("site"), "-Pcf", &path("up.tar"), "../secret"]);
    fs::write(path("cut.tar"), &fs::read(path("one.tar")).unwrap()[..1 << 20]).unwrap();
    fs::write(path("large"), vec![1; 20 << 20]).unwrap();
    run("tar", &["-C", &path(""), "-cf", &path("large.tar"), "large"]);
    for (file, flag, words) in [
        ("site.tar", "", "not empty"),
        ("up.tar", "--replace", "leads outside"),
        ("cut.tar", "--replace", "before its end marker"),
        ("large.tar", "--replace", "No space left"),
        ("secret", "--replace", "end marker"),
    ] {
        refused(cluster, &format!("volume import one {} {flag}", path(file)), words);
    }
    cluster.ok(&format!("volume export one {} --force", path("one.tar")));
    assert_eq!(
        run("tar", &["-tf", &path("one.tar")]),
        run("tar", &["-tf", &path("two.tar")])
    );
    assert_eq!(loop_devices(&volume_of(cluster, "one").1), 0);

    cluster.ok(&format!("volume import two {} --replace", path("large.tar")));
    apply(cluster, pod_in_volume("two", SLEEP));
    until(cluster, "get pod two", "Running");
    assert_eq!(cluster.ok("volume browse two").lines().count(), 2);
    refused(
        cluster,
        &format!("volume import two {} --replace", path("site.tar")),
        "in use",
    );
    let listed = cluster.ok("volume ls");
    assert!(
        listed
            .lines()
            .any(|line| line.starts_with("two") && line.contains("20.0MiB") && line.contains("125%")),
        "{listed}"
    );
}

fn images(cluster: &Cluster) {
    let root = cluster.dir.path().join("model");
    fs::create_dir_all(root.join("v1")).unwrap();
    fs::write(root.join("v1/weights"), "42\n").unwrap();
    cluster.ok(&format!("image build {} -t model:1 --cmd none", root.display()));
    let mut reader = pod_in_volume("model", "cat v1/weights /part/weights; rm v1/weights");
    reader["spec"]["volumes"] = json!([{"name": "v", "image": {"reference": "model:1"}}]);
    let mounts = reader["spec"]["containers"][0]["volumeMounts"].as_array_mut().unwrap();
    mounts.push(json!({"name": "v", "mountPath": "/part", "subPath": "v1"}));
    let printed = output(cluster, &reader);
    assert!(
        printed.contains("42\n42") && printed.contains("Read-only file system"),
        "{printed}"
    );
    reader["spec"]["volumes"][0]["image"] = json!({"reference": "model:2", "pullPolicy": "Never"});
    apply(cluster, reader);
    until(cluster, "describe pod model", "ErrImageNeverPull");
}

/// `subPathExpr`, links in a `subPath`, recursive read-only mounts, and mounts that the node makes later.
fn mounts(cluster: &Cluster) {
    apply(cluster, claim("parts", "local", "1Mi"));
    let mut writer = pod_in_volume(
        "parts",
        "echo mine > /own/file; cat pods/parts/file; busybox ln -s / root",
    );
    let container = &mut writer["spec"]["containers"][0];
    container["env"] = json!([{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]);
    let own = json!({"name": "v", "mountPath": "/own", "subPathExpr": "pods/$(POD)"});
    container["volumeMounts"].as_array_mut().unwrap().push(own);
    assert_eq!(output(cluster, &writer), "mine");
    writer["spec"]["containers"][0]["volumeMounts"][1]["subPathExpr"] = "root/etc".into();
    apply(cluster, writer);
    until(cluster, "describe pod parts", "it contains a symbolic link");

    // A file that arrives after the group has changed keeps its owner only if the root is trusted.
    apply(cluster, claim("group", "local", "1Mi"));
    for (policy, expected) in [("Always", ""), ("OnRootMismatch", "0"), ("Always", "2000")] {
        let mut member = pod_in_volume(
            "group",
            "busybox stat -c %g file 2>/dev/null; echo > file; busybox chgrp 0 file",
        );
        member["spec"]["securityContext"] = json!({"fsGroup": 2000, "fsGroupChangePolicy": policy});
        assert_eq!(output(cluster, &member), expected);
    }

    // Below the node's directory, where a failed test's mounts are removed.
    let host = cluster.data().join("node/host");
    let mount = |dir: &Path| {
        fs::create_dir(dir).unwrap();
        run(
            "mount",
            &["-t", "tmpfs", "--make-shared", "tmpfs", dir.to_str().unwrap()],
        );
    };
    mount(&host);
    mount(&host.join("early"));
    let mut watcher = pod_in_volume(
        "host",
        "echo > /top/early/open; echo > /top/new; echo > /sealed/early/file; until cat late/file; do sleep 0.1; done 2>/dev/null",
    );
    watcher["spec"]["volumes"] = json!([{"name": "v", "hostPath": {"path": host}}]);
    watcher["spec"]["containers"][0]["volumeMounts"] = json!([
        {"name": "v", "mountPath": "/data", "mountPropagation": "HostToContainer"},
        {"name": "v", "mountPath": "/top", "readOnly": true, "recursiveReadOnly": "Disabled"},
        {"name": "v", "mountPath": "/sealed", "readOnly": true, "recursiveReadOnly": "Enabled"}]);
    apply(cluster, watcher);
    until(cluster, "logs host", "/sealed/early/file: Read-only file system");
    assert!(host.join("early/open").exists() && !host.join("new").exists());
    mount(&host.join("late"));
    fs::write(host.join("late/file"), "propagated\n").unwrap();
    until(cluster, "logs host", "propagated");
    cluster.ok("delete pod host");
    run("umount", &["--lazy", host.to_str().unwrap()]);
}

/// A Wasm workload gets an image, a part of an ephemeral volume, and the whole of it read-only.
fn wasm(cluster: &Cluster) {
    let program = r#"#include <stdio.h>
        void try(char *path, char *mode) { FILE *file = fopen(path, mode); printf(file && !fclose(file) ? "yes " : "no "); }
        int main() {
            try("/image/bin/busybox", "r"); try("/image/new", "w");
            try("/own/file", "w"); try("/all/wasm/file", "r"); try("/all/new", "w"); try("/own/../new", "w");
        }"#;
    let (source, module) = (cluster.file("try.c", program), cluster.file("try.wasm", ""));
    run("clang", &["--target=wasm32-wasi", "-o", &module, &source]);
    cluster.ok(&format!("image build {module} -t try:1"));
    let mut workload = pod_in_volume("wasm", "");
    workload["spec"]["volumes"] = json!([{"name": "image", "image": {"reference": "busybox:1"}},
        {"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": claim("", "image", "16Mi")["spec"]}}}]);
    workload["spec"]["containers"] = json!([{"name": "c", "image": "try:1", "env": [{"name": "PART", "value": "wasm"}],
        "volumeMounts": [{"name": "image", "mountPath": "/image"}, {"name": "v", "mountPath": "/own", "subPathExpr": "$(PART)"},
            {"name": "v", "mountPath": "/all", "readOnly": true, "recursiveReadOnly": "Enabled"}]}]);
    assert_eq!(output(cluster, &workload), "yes no yes yes no no");
}

/// A second driver does not take the name of the first.
fn two_drivers(cluster: &Cluster) {
    let load = |name: &str| {
        let file = cluster.file(&format!("{name}.wasm"), "");
        fs::write(&file, sampan_builtin::component(sampan_builtin::PLUGINS, name).unwrap()).unwrap();
        format!("plugin load {file} --name twin --slot twin")
    };
    cluster.ok(&load("volume-local"));
    refused(cluster, &load("volume-memory"), "with other bytes");
}

fn attributes(cluster: &Cluster) {
    let with = |name: &str, class: &str| {
        let mut claim = claim(name, "images-now", "16Mi");
        claim["spec"]["volumeAttributesClassName"] = class.into();
        claim
    };
    let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "images-now"},
        "provisioner": "image", "parameters": {"preallocate": "false"}});
    apply(cluster, class);
    for (name, driver, parameters, words) in [
        (
            "reserved",
            "image",
            json!({"preallocate": "true"}),
            "ProvisioningSucceeded",
        ),
        ("fast", "image", json!({"iops": "9"}), "unknown parameter \"iops\""),
        ("other", "local", json!({"a": "b"}), "is for the driver \"local\""),
    ] {
        apply(cluster, with(name, name));
        until(
            cluster,
            &format!("describe pvc {name}"),
            "there is no VolumeAttributesClass",
        );
        let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttributesClass", "metadata": {"name": name},
            "driverName": driver, "parameters": parameters});
        apply(cluster, class);
        until(cluster, &format!("describe pvc {name}"), words);
    }
    let listed: Value = serde_json::from_str(&cluster.ok("volume ls -o json")).unwrap();
    let reserved = listed["items"]
        .as_array()
        .unwrap()
        .iter()
        .find(|item| item["claim"] == "reserved")
        .unwrap();
    assert!(reserved["diskBytes"].as_u64().unwrap() >= 16 << 20, "{reserved}");
    let changed = cluster.feed("apply -f -", &with("reserved", "").to_string());
    assert!(changed.err.contains("name another class"), "{changed:?}");
}

/// A set's claims grow with their template, which keeps its name.
fn stateful_set(cluster: &Cluster) {
    let set = |templates: &[(&str, &str)]| {
        let mounts: Vec<_> = templates
            .iter()
            .map(|(name, _)| json!({"name": name, "mountPath": format!("/{name}")}))
            .collect();
        let claims: Vec<_> = templates
            .iter()
            .map(|(name, size)| claim(name, "memory", size))
            .collect();
        let container =
            json!({"name": "c", "image": "busybox:1", "command": ["sh", "-c", SLEEP], "volumeMounts": mounts});
        json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "set"},
            "spec": {"selector": {"matchLabels": {"app": "set"}}, "volumeClaimTemplates": claims,
                "template": {"metadata": {"labels": {"app": "set"}}, "spec": {"containers": [container]}}}})
    };
    apply(cluster, set(&[("data", "8Mi")]));
    until(cluster, "get pod set-0", "Running");
    cluster.ok("exec set-0 -- busybox touch /data/kept");
    let renamed = cluster.feed("apply -f -", &set(&[("other", "8Mi")]).to_string());
    assert!(renamed.err.contains("--cascade=orphan"), "{renamed:?}");
    apply(cluster, set(&[("data", "24Mi")]));
    until(cluster, "get pvc data-set-0", "24Mi");
    until(cluster, "exec set-0 -- ls /data", "kept");
}

/// A full volume fails its owner alone, metrics show both, and a volume that is deleted under its claim stays.
fn neighbours(cluster: &Cluster, metrics: &str) {
    for (name, class, megabytes) in [("greedy", "image", 30), ("modest", "image", 4), ("folder", "local", 2)] {
        apply(cluster, claim(name, class, "16Mi"));
        apply(
            cluster,
            pod_in_volume(
                name,
                &format!("dd if=/dev/zero of=big bs=1M count={megabytes} conv=fsync 2>&1; {SLEEP}"),
            ),
        );
        let words = if name == "greedy" {
            "No space left".to_owned()
        } else {
            format!("{megabytes}+0 records out")
        };
        until(cluster, &format!("logs {name}"), &words);
    }
    let mebibytes = |gauge: &str, claim: &str| {
        let (mut stream, mut text) = (TcpStream::connect(metrics).unwrap(), String::new());
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        stream.read_to_string(&mut text).unwrap();
        let name =
            format!("kubelet_volume_stats_{gauge}_bytes{{namespace=\"default\",persistentvolumeclaim=\"{claim}\"}} ");
        text.lines()
            .find_map(|line| Some(line.strip_prefix(&name)?.parse::<u64>().ok()? >> 20))
    };
    assert_eq!(
        (mebibytes("available", "greedy"), mebibytes("used", "modest")),
        (Some(0), Some(4))
    );
    cluster.until("get pods", |_| mebibytes("used", "folder") == Some(2));
    assert_eq!(mebibytes("capacity", "folder"), Some(16));

    let (volume, dir) = volume_of(cluster, "modest");
    cluster.ok(&format!("delete pv {volume} --wait=false"));
    until(
        cluster,
        &format!("describe pv {volume}"),
        "stays until the claim modest is deleted",
    );
    cluster.ok("delete pod modest");
    assert_eq!(output(cluster, &pod_in_volume("modest", "ls")), "big");
    cluster.ok("delete pvc modest");
    cluster.until("get pv", |all| !all.contains(&volume));
    assert!(!dir.exists());
}
