//! The conformance suite of storage drivers, and arguments for tests of their own.
//!
//! | case | demand |
//! |---|---|
//! | errors | an unknown parameter or mount option is refused, and each refusal has a message |
//! | answers | for any size and access mode on any node, the driver refuses or gives an answer that nodes accept |
//! | idempotency | a call that is repeated has the same answer |
//! | crashes | a new instance between any two calls changes no answer |
//! | concurrency | the calls of several volumes, interleaved and on several threads, have the answers that they have alone |
//!
//! ```
//! use sampan_sdk::testing::storage::{node, request};
//!
//! // The example of `sampan_sdk::storage` runs the suite. A driver's own test varies the request.
//! let mut request = request(1 << 30, &[("fsType", "xfs")]);
//! assert_eq!(request.node, node());
//! request.node.can_mount = false;
//! ```
mod lifecycle;

use crate::storage::{AccessMode, Backing, Driver, MIB, Node, Request, Volume};
use std::cell::RefCell;

/// Returns a node with root, ext4, xfs, btrfs and NFS, 100 GiB of free space without quotas, and 16 GiB of memory.
pub fn node() -> Node {
    Node {
        name: "n1".to_owned(),
        can_mount: true,
        file_systems: ["ext4", "xfs", "btrfs"].map(str::to_owned).to_vec(),
        has_quotas: false,
        has_nfs: true,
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

/// Returns a request about [`volume`] on [`node`].
pub fn request(bytes: u64, parameters: &[(&str, &str)]) -> Request {
    Request {
        token: "pvc-1/create".to_owned(),
        volume: volume(bytes, parameters),
        node: node(),
    }
}

/// Tests a driver with the parameters of one class. It must serve 1 GiB on [`node`].
///
/// # Panics
/// With the rule that the driver breaks.
pub fn conformance<D: Driver>(parameters: &[(&str, &str)]) {
    conformance_with::<D>(&crate::Value::Null, parameters);
}

/// As [`conformance`], for a driver with a configuration.
///
/// # Panics
/// With the rule that the driver breaks.
pub fn conformance_with<D: Driver>(config: &crate::Value, parameters: &[(&str, &str)]) {
    let start = || {
        let mut driver = D::default();
        driver.configure(config).expect("the configuration is accepted");
        driver
    };
    errors(&start(), &request(1 << 30, parameters));

    let requests = requests(parameters);
    let alone = |request| lifecycle::answers(request, &|call| call(&start()));
    let expected: Vec<_> = requests.iter().map(alone).collect();

    for (request, expected) in requests.iter().zip(&expected) {
        let driver = start();
        let repeated = lifecycle::answers(request, &|call| {
            (0..10).for_each(|_| call(&driver));
        });
        assert_eq!(repeated, *expected, "a repeated call has another answer");

        for crash in 0..expected.len() {
            let state = RefCell::new((0, start()));
            let answers = lifecycle::answers(request, &|call| {
                let (calls, driver) = &mut *state.borrow_mut();
                if *calls == crash {
                    *driver = start();
                }
                *calls += 1;
                call(driver);
            });
            assert_eq!(answers, *expected, "a crash before call {crash} changes an answer");
        }
    }

    std::thread::scope(|scope| {
        for other in requests.iter().step_by(requests.len() / 4) {
            let start = &start;
            let requests = &requests;
            let expected = &expected;
            scope.spawn(move || {
                let driver = start();
                for (request, expected) in requests.iter().zip(expected) {
                    let answers = lifecycle::answers(request, &|call| {
                        lifecycle::answers(other, &|call| call(&driver));
                        call(&driver);
                    });
                    assert_eq!(answers, *expected, "calls about another volume change an answer");
                }
            });
        }
    });
}

fn errors(driver: &impl Driver, usual: &Request) {
    let layout = driver.create(usual).expect("a volume of 1 GiB is created");
    let mut odd = [usual.clone(), usual.clone()];
    odd[0].volume.parameters.push(("unknown".to_owned(), "1".to_owned()));
    assert!(driver.create(&odd[0]).is_err(), "an unknown parameter is ignored");
    let modified = driver.modify(&odd[0], &layout, &usual.volume.parameters);
    assert!(modified.is_err(), "an unknown parameter is accepted as a change");
    odd[1].volume.mount_options.push("unknown".to_owned());
    // A driver may pass an option on to the kernel, which refuses it.
    let staged = driver.stage(&odd[1], &layout, u64::from(layout.backing == Backing::Remote));
    assert!(
        staged.is_err() || format!("{staged:?}").contains("unknown"),
        "an unknown mount option is ignored"
    );
}

/// Returns volumes of many sizes and all access modes, on nodes that lack one thing each.
fn requests(parameters: &[(&str, &str)]) -> Vec<Request> {
    let mut nodes = [(); 6].map(|()| node());
    nodes[1].can_mount = false;
    nodes[2].file_systems.clear();
    nodes[3].free_bytes = 0;
    nodes[4].has_nfs = false;
    nodes[5].has_quotas = true;
    let sizes = [1, MIB + 1, 1_000_000_000, 1 << 30, 1 << 40, 1 << 61].map(|bytes| (bytes, AccessMode::ReadWriteOnce));
    let modes = [
        AccessMode::ReadWriteOncePod,
        AccessMode::ReadOnlyMany,
        AccessMode::ReadWriteMany,
    ];
    let mut all = Vec::new();
    for node in nodes {
        for (bytes, mode) in sizes.into_iter().chain(modes.map(|mode| (1 << 30, mode))) {
            let mut request = request(bytes, parameters);
            request.volume.name = format!("pvc-{}", all.len());
            request.volume.access_modes = vec![mode];
            request.node = node.clone();
            all.push(request);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{Description, Layout, Room, check_parameters, check_request, description};
    use std::cell::Cell;

    /// A driver with one fault, or none for 0.
    #[derive(Default)]
    struct Faulty<const FAULT: u8> {
        calls: Cell<u64>,
    }

    impl<const FAULT: u8> Driver for Faulty<FAULT> {
        fn describe() -> Description {
            description("faulty", "1", "")
        }

        fn create(&self, request: &Request) -> Result<Layout, String> {
            let check = if FAULT == 1 { check_parameters } else { check_request };
            check(&request.volume, &[])?;
            let earlier = self.calls.replace(self.calls.get() + 1);
            Ok(Layout {
                backing: Backing::Directory,
                bytes: request.volume.bytes + if FAULT == 2 { earlier } else { 0 },
            })
        }

        fn expand(&self, request: &Request, current: &Layout) -> Result<u64, String> {
            Ok(if FAULT == 3 {
                current.bytes
            } else {
                request.volume.bytes
            })
        }

        fn capacity(&self, _: &Request) -> Result<Room, String> {
            Ok(Room {
                bytes: (FAULT == 4).then_some(MIB),
                volumes: None,
            })
        }
    }

    #[test]
    fn the_suite_finds_each_fault() {
        conformance::<Faulty<0>>(&[]);
        type Suite = fn(&[(&str, &str)]);
        let suites: [(Suite, &str); 4] = [
            (conformance::<Faulty<1>>, "must be remote"),
            (conformance::<Faulty<2>>, "a repeated call"),
            (conformance::<Faulty<3>>, "bytes for a volume that needs"),
            (conformance::<Faulty<4>>, "capacity"),
        ];
        for (suite, words) in suites {
            let panic = std::panic::catch_unwind(|| suite(&[])).unwrap_err();
            let message = panic.downcast_ref::<String>().unwrap();
            assert!(message.contains(words), "{message}");
        }
    }
}
