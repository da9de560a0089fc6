//! The conformance suite of storage drivers, and arguments for tests of their own.
use crate::storage::{AccessMode, Backing, Driver, Layout, MIB, Node, Volume};
use std::fmt::Debug;

/// Returns a node with root, ext4 and xfs, 100 GiB of free space and 16 GiB of memory.
pub fn node() -> Node {
    Node {
        name: "n1".to_owned(),
        can_mount: true,
        file_systems: vec!["ext4".to_owned(), "xfs".to_owned()],
        free_bytes: 100 << 30,
        memory_bytes: 16 << 30,
    }
}

/// Returns a ReadWriteOnce volume.
pub fn volume(bytes: u64, parameters: &[(&str, &str)]) -> Volume {
    Volume {
        name: "pvc-1".to_owned(),
        bytes,
        access_modes: vec![AccessMode::ReadWriteOnce],
        parameters: parameters
            .iter()
            .map(|&(key, value)| (key.into(), value.into()))
            .collect(),
        mount_options: Vec::new(),
    }
}

/// Tests a driver with the parameters of one class. It must serve 1 GiB on [`node`], and refuse what it cannot honour. For
/// any size on any node it must refuse or give an answer that nodes accept, and the same one when a call is repeated.
///
/// # Panics
/// With the rule that the driver breaks.
pub fn conformance<D: Driver>(parameters: &[(&str, &str)]) {
    let (driver, usual) = (D::default(), volume(1 << 30, parameters));
    let layout = driver.create(&usual, &node()).expect("a volume of 1 GiB is created");
    let mut odd = [usual.clone(), usual.clone(), usual];
    odd[0].parameters.push(("unknown".to_owned(), "1".to_owned()));
    assert!(
        driver.create(&odd[0], &node()).is_err(),
        "an unknown parameter is ignored"
    );
    odd[1].access_modes = vec![AccessMode::ReadWriteMany];
    assert!(driver.create(&odd[1], &node()).is_err(), "ReadWriteMany is accepted");
    odd[2].mount_options.push("unknown".to_owned());
    assert!(
        driver.mount(&odd[2], &layout).is_err(),
        "an unknown mount option is ignored"
    );

    let mut nodes = [node(), node(), node(), node()];
    nodes[1].can_mount = false;
    nodes[2].file_systems.clear();
    nodes[3].free_bytes = 0;
    for node in &nodes {
        for bytes in [1, MIB + 1, 1_000_000_000, 1 << 30, 1 << 40, 1 << 61] {
            life_cycle(&driver, &volume(bytes, parameters), node);
        }
    }
}

fn life_cycle<D: Driver>(driver: &D, volume: &Volume, node: &Node) {
    let Some(layout) = repeated(driver, |driver| driver.create(volume, node)) else {
        return;
    };
    let (chosen, is_directory) = (file_system(&layout), layout.backing == Backing::Directory);
    assert!(node.can_mount || is_directory, "{layout:?} on a node that cannot mount");
    assert!(
        chosen.is_none_or(|name| node.file_systems.contains(name)),
        "the node lacks {chosen:?}"
    );
    let check_size = |bytes: u64, least: u64| {
        assert!(bytes >= least, "{bytes} bytes for a volume that needs {least}");
        assert!(
            chosen.is_none() || bytes.is_multiple_of(MIB),
            "an image of {bytes} bytes: expected whole MiB"
        );
    };
    check_size(layout.bytes, volume.bytes);
    let flags = repeated(driver, |driver| driver.mount(volume, &layout)).expect("a created volume is mounted");
    assert!(flags.is_empty() || !is_directory, "a directory has mount flags");
    let agrees = repeated(driver, |driver| driver.snapshot(volume, &layout, node)).is_some();
    assert!(
        !agrees || chosen.is_some(),
        "a snapshot of {layout:?}: expected an image"
    );
    let [smaller, larger] = [1, layout.bytes + 1].map(|bytes| Volume {
        bytes,
        ..volume.clone()
    });
    if let Some(bytes) = repeated(driver, |driver| driver.expand(&larger, &layout, node)) {
        check_size(bytes, larger.bytes);
    }
    for target in [&smaller, &larger] {
        if let Some(copy) = repeated(driver, |driver| driver.create_from(target, &layout, node)) {
            assert!(
                chosen.is_some() && file_system(&copy) == chosen,
                "{copy:?} as a copy of {layout:?}"
            );
            check_size(copy.bytes, target.bytes.max(layout.bytes));
        }
    }
}

/// Makes a call, and again with a fresh driver, as after a crash.
fn repeated<D: Driver, T: PartialEq + Debug>(driver: &D, call: impl Fn(&D) -> Result<T, String>) -> Option<T> {
    let answer = call(driver);
    assert_eq!(answer, call(&D::default()), "a repeated call has another answer");
    assert_ne!(answer, Err(String::new()), "a refusal has no message");
    answer.ok()
}

fn file_system(layout: &Layout) -> Option<&String> {
    match &layout.backing {
        Backing::Image(image) => Some(&image.file_system),
        Backing::Directory | Backing::Memory => None,
    }
}
