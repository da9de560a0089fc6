//! Tests of pods with a user namespace.
use crate::test_pod::{Pod, pod_with};
use sampan_shim::{Mount, MountSource, Propagation, UserNamespaceSpec};
use std::{fs, os::unix::fs::MetadataExt, path::Path};

const FIRST_ID: u32 = 7 << 16;

fn start_pod() -> Option<Pod> {
    pod_with(|spec| {
        spec.user_namespace = Some(UserNamespaceSpec {
            first_id: FIRST_ID,
            count: sampan_shim::IDS_PER_POD,
            ..UserNamespaceSpec::default()
        });
    })
}

fn at_data(source: &Path) -> Mount {
    Mount {
        target: "/data".to_owned(),
        source: MountSource::Bind(source.to_owned()),
        readonly: false,
        writable_submounts: false,
        within: None,
        propagation: Propagation::default(),
    }
}

#[test]
fn capabilities_count_for_the_pods_namespaces_only() {
    let Some(mut pod) = start_pod() else { return };
    let tried = "'hostname other' 'ip link set lo mtu 1400' 'mount -t mqueue none /tmp' \
                 'mknod /null c 1 3' 'umount /proc/sys' 'mount -o remount,bind,rw /sys'";
    let mut spec = pod.script(
        "admin",
        &format!("for c in {tried}; do $c 2>/dev/null && echo yes || echo no; done"),
    );
    spec.capabilities
        .extend(["CAP_SYS_ADMIN", "CAP_NET_ADMIN"].map(str::to_owned));
    assert_eq!(pod.run(&spec).1, "yes\nyes\nyes\nno\nno\nno\n");
}

#[test]
fn only_an_unmasked_container_mounts_proc_for_a_nested_one() {
    let Some(mut pod) = start_pod() else { return };
    for unmasked in [false, true] {
        let mut spec = pod.script("nested", "unshare -Urmpf --mount-proc true");
        (spec.unconfined, spec.unmasked) = (true, unmasked);
        let (state, printed) = pod.run(&spec);
        assert_eq!(state.exit_code == Some(0), unmasked, "{printed}");
    }
}

#[test]
fn files_and_streams_have_the_ids_of_the_container() {
    let Some(mut pod) = start_pod() else { return };
    let volume = pod.home.path().join("volume");
    fs::create_dir(&volume).unwrap();
    std::os::unix::fs::chown(&volume, Some(1000), None).unwrap();
    for (name, tty) in [("pipes", false), ("terminal", true)] {
        let script = "touch /data/new; echo `stat -Lc %u / /bin/sh /dev /sys/class/net/lo /dev/stdin /dev/stderr`";
        let mut spec = pod.script(name, script);
        (spec.user.uid, spec.stdin, spec.tty) = (1000, true, tty);
        spec.mounts.push(at_data(&volume));
        assert_eq!(pod.run(&spec).1.trim(), "0 0 0 0 1000 1000");
    }
    assert_eq!(volume.join("new").metadata().unwrap().uid(), 1000);
    let (state, _) = pod.start(&pod.script("root", "sleep 1000")).unwrap();
    let status = fs::read_to_string(format!("/proc/{}/status", state.pid)).unwrap();
    assert!(
        status.contains(&format!("Uid:{}", format!("\t{FIRST_ID}").repeat(4))),
        "{status}"
    );
}

#[test]
fn ids_and_file_systems_that_cannot_be_mapped_are_named() {
    let Some(mut pod) = start_pod() else { return };
    let mut spec = pod.script("refused", "true");
    spec.mounts.push(at_data(Path::new("/proc")));
    let error = pod.start(&spec).unwrap_err().to_string();
    assert!(
        error.contains("/proc with hostUsers: false: its file system has no idmapped"),
        "{error}"
    );
    spec.user.additional_gids.push(65_536);
    let error = pod.start(&spec).unwrap_err().to_string();
    assert!(error.contains("group 65536 does not exist"), "{error}");
}
