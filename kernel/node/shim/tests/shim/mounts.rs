//! Mounts of a container, and images with malicious links.
use crate::test_pod::{pod_with_shared_mount, start_pod, wait_for};
use sampan_shim::{Device, MAX_LAYERS, Mount, MountSource, Propagation, Rootfs};
use std::{fs, os::unix::fs::symlink, path::Path};

fn bind(source: &Path, target: &str, readonly: bool) -> Mount {
    Mount {
        target: target.to_owned(),
        source: MountSource::Bind(source.to_owned()),
        readonly,
        writable_submounts: false,
        within: None,
        propagation: Propagation::default(),
    }
}

#[test]
fn the_first_container_mounts_the_shared_memory_of_all() {
    let Some(mut pod) = start_pod() else { return };
    let shared = pod.dir.join(sampan_shim::SHARED_MEMORY_DIR);
    let table = fs::read_to_string(format!("/proc/{}/mountinfo", pod.launched.info.pid)).unwrap();
    assert!(shared.exists() && !table.contains(shared.to_str().unwrap()));
    for (name, expected) in [("first", "a\n"), ("second", "a\na\n")] {
        let mut spec = pod.script(name, "echo a >> /dev/shm/note; cat /dev/shm/note");
        spec.mounts = vec![bind(&shared, "/dev/shm", false)];
        assert_eq!(pod.run(&spec).1, expected);
    }
    assert!(!shared.join("note").exists(), "it is on the node's disk");
}

#[test]
fn files_and_directories_are_bound_where_they_are_wanted() {
    let Some(mut pod) = start_pod() else { return };
    let (data, hosts) = (pod.home.path().join("data"), pod.home.path().join("hosts"));
    fs::create_dir(&data).unwrap();
    fs::write(data.join("in"), "from outside\n").unwrap();
    fs::write(&hosts, "127.0.0.1 localhost\n").unwrap();
    let script =
        "cat /etc/hosts /var/data/in; echo from inside > /var/data/out; touch /etc/hosts 2>&1; rm /var/sealed/in 2>&1";
    let mut spec = pod.script("web", script);
    spec.mounts = vec![
        bind(&hosts, "/etc/hosts", true),
        bind(&data, "/var/data", false),
        bind(&data, "/var/sealed", true),
    ];
    let (_, printed) = pod.run(&spec);
    let lines: Vec<&str> = printed.lines().collect();
    assert_eq!(lines[..2], ["127.0.0.1 localhost", "from outside"]);
    assert_eq!(printed.matches("Read-only file system").count(), 2, "{printed}");
    assert_eq!(fs::read_to_string(data.join("out")).unwrap(), "from inside\n");
}

#[test]
fn links_in_an_image_lead_nowhere_outside() {
    let Some(mut pod) = start_pod() else { return };
    let image = pod.home.path().join("image");
    let (outside, secret) = (pod.home.path().join("outside"), pod.home.path().join("secret"));
    fs::create_dir(&outside).unwrap();
    fs::write(&secret, "bait\n").unwrap();
    // `outside` does not exist below the container's root. A runtime that follows the link outside would find the
    // node's.
    symlink(&outside, image.join("absolute")).unwrap();
    symlink("../../../../../../../../etc", image.join("climbing")).unwrap();
    let mut spec = pod.script("web", "cat /etc/bait/file; ls /");
    spec.mounts = vec![bind(&secret, "/climbing/bait/file", true)];
    let (_, printed) = pod.run(&spec);
    assert!(printed.starts_with("bait\n"), "{printed}");
    assert!(!Path::new("/etc/bait").exists());

    // As in images with systemd.
    symlink("../run/resolve/stub.conf", image.join("etc/resolv.conf")).unwrap();
    spec = pod.script(
        "other",
        &format!("cat {}/file /run/resolve/stub.conf", outside.display()),
    );
    spec.mounts = vec![
        bind(&secret, "/absolute/file", true),
        bind(&secret, "/etc/resolv.conf", true),
    ];
    assert_eq!(pod.run(&spec).1, "bait\nbait\n");
    assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
}

#[test]
fn links_in_a_volume_lead_nowhere_outside() {
    let Some(mut pod) = start_pod() else { return };
    let (volume, outside) = (pod.home.path().join("volume"), pod.home.path().join("outside"));
    fs::create_dir_all(volume.join("data")).unwrap();
    fs::create_dir(&outside).unwrap();
    fs::write(volume.join("data/file"), "inside\n").unwrap();
    fs::write(outside.join("file"), "secret\n").unwrap();
    symlink("data", volume.join("link")).unwrap();
    // As if another container had replaced a directory after the agent looked at it.
    symlink(&outside, volume.join("swapped")).unwrap();
    let part = |name: &str| Mount {
        within: Some(volume.clone()),
        propagation: Propagation::default(),
        ..bind(&volume.join(name), "/part", false)
    };
    let mut spec = pod.script("web", "cat /part/file");
    spec.mounts = vec![part("link")];
    assert_eq!(pod.run(&spec).1, "inside\n");
    spec = pod.script("other", "cat /part/file");
    spec.mounts = vec![part("swapped")];
    let error = pod.start(&spec).unwrap_err().to_string();
    assert!(error.ends_with("at /part: no such file or directory"), "{error}");
}

#[test]
fn an_image_whose_proc_is_a_link_is_refused() {
    let Some(mut pod) = start_pod() else { return };
    let image = pod.home.path().join("image");
    fs::remove_dir(image.join("proc")).unwrap();
    symlink("/tmp", image.join("proc")).unwrap();
    let spec = pod.script("web", "true");
    let error = pod.start(&spec).unwrap_err().to_string();
    assert_eq!(
        error,
        "cannot start container \"web\": /proc in the root filesystem is a symbolic link: expected a directory"
    );
}

#[test]
fn many_layers_with_awkward_names_make_one_root() {
    let Some(mut pod) = start_pod() else { return };
    let mut spec = pod.script("web", "ls /layer | wc -l; cat /layer/top");
    let Rootfs::Overlay { lower, .. } = &mut spec.rootfs else {
        unreachable!()
    };
    // Together with the base layer this is the maximum.
    for number in 1..MAX_LAYERS {
        let layer = pod.home.path().join(format!("la:yer,{number}\\{}", "x".repeat(100)));
        fs::create_dir_all(layer.join("layer")).unwrap();
        fs::write(layer.join(format!("layer/{number}")), "").unwrap();
        fs::write(layer.join("layer/top"), format!("{number}\n")).unwrap();
        lower.insert(0, layer);
    }
    assert_eq!(pod.run(&spec).1, "200\n199\n");
}

#[test]
fn nothing_is_mounted_on_the_node() {
    let Some(mut pod) = start_pod() else { return };
    let before = fs::read_to_string("/proc/self/mountinfo").unwrap();
    let spec = pod.script("web", "sleep 100");
    pod.start(&spec).unwrap();
    let after = fs::read_to_string("/proc/self/mountinfo").unwrap();
    let ours = |table: &str| {
        table
            .lines()
            .filter(|line| line.contains(pod.home.path().to_str().unwrap()))
            .count()
    };
    assert_eq!((ours(&before), ours(&after)), (0, 0));
}

#[test]
fn volumes_of_the_image_are_writable_in_a_readonly_root() {
    let Some(mut pod) = start_pod() else { return };
    let home = pod.home.path().to_owned();
    fs::create_dir_all(home.join("claim/data")).unwrap();
    fs::create_dir(home.join("image/empty")).unwrap();
    std::os::unix::fs::chown(home.join("image/empty"), Some(7), Some(8)).unwrap();
    fs::write(home.join("image/etc/seed"), "image\n").unwrap();
    let script = "echo more >> /etc/seed; cat /etc/seed; stat -c %u:%g /empty; touch /empty/a /new/b /db/data/c d 2>&1; \
                  mknod /empty/null c 1 3; cat /empty/null 2>/dev/null || echo nodev";
    let mut spec = pod.script("web", script);
    spec.readonly_rootfs = true;
    spec.cwd = Some("/missing".to_owned());
    let volumes = ["db/data", "empty", "etc", "new"];
    spec.image_volumes = volumes.map(|name| (format!("/{name}"), home.join(name))).into();
    spec.mounts = vec![bind(&home.join("claim"), "/db", false)];
    assert_eq!(
        pod.run(&spec).1,
        "image\nmore\n7:8\ntouch: d: Read-only file system\nnodev\n"
    );
    for file in ["empty/a", "new/b", "claim/data/c"] {
        assert!(home.join(file).exists(), "{file}");
    }
    assert_eq!(fs::read_to_string(home.join("image/etc/seed")).unwrap(), "image\n");
}

#[test]
fn mounts_propagate_in_the_directions_that_were_asked_for() {
    let Some(mut pod) = pod_with_shared_mount() else { return };
    let (shared, private) = (pod.home.path().join("shared"), pod.home.path().join("image"));
    let with = |source: &Path, target: &str, propagation| Mount {
        propagation,
        ..bind(source, target, false)
    };
    let script =
        "echo ready; until [ -e /none/done ]; do sleep 0.02; done; cat /slave/below/file; ls /none/below; echo end";
    let mut reader = pod.script("reader", script);
    reader.mounts = vec![
        with(&shared, "/none", Propagation::Private),
        with(&shared, "/slave", Propagation::FromNode),
    ];
    pod.start(&reader).unwrap();
    wait_for("the reader's start", || pod.printed("reader") == "ready\n");

    let script = "cd /both; mkdir below; mount -t tmpfs none below; echo passed > below/file; touch done";
    let mut writer = pod.script("writer", script);
    writer.mounts = vec![with(&private, "/both", Propagation::Both)];
    assert!(
        pod.start(&writer)
            .unwrap_err()
            .to_string()
            .contains("only a privileged container")
    );
    (writer.privileged, writer.unconfined) = (true, true);
    writer.capabilities.push("CAP_SYS_ADMIN".to_owned());
    assert!(
        pod.start(&writer)
            .unwrap_err()
            .to_string()
            .contains("not on a shared mount")
    );
    writer.mounts = vec![with(&shared, "/both", Propagation::Both)];
    writer.attempt = 1;
    pod.start(&writer).unwrap();
    // The reader's mounts are slaves of the node's, so what arrives there has reached the node.
    wait_for("the reader's end", || pod.printed("reader").ends_with("end\n"));
    assert_eq!(pod.printed("reader"), "ready\npassed\nend\n");
}

#[test]
fn a_container_gets_devices_to_read_or_to_write() {
    let Some(mut pod) = start_pod() else { return };
    let device = |source: &str, target: &str, readonly| Device {
        source: source.into(),
        target: target.to_owned(),
        readonly,
    };
    let script =
        "head -qc 3 /dev/own/rw /ro | wc -c; echo > /dev/own/rw && echo written; (: > /ro) 2>/dev/null || echo denied";
    let mut spec = pod.script("web", script);
    spec.devices = vec![
        device("/dev/zero", "/dev/own/rw", false),
        device("/dev/full", "/ro", true),
    ];
    assert_eq!(pod.run(&spec).1, "6\nwritten\ndenied\n");
    let mut spec = pod.script("other", "true");
    spec.devices = vec![device("/etc/passwd", "/dev/file", false)];
    assert!(pod.start(&spec).unwrap_err().to_string().ends_with("it is no device"));
}
