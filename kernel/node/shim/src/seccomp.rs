//! The default system call filter, equivalent to Docker's: calls that ordinary programs need are allowed, others fail
//! with `EPERM`, and calls that are newer than the filter fail with `ENOSYS`, so that programs fall back as on an older
//! kernel.
//!
//! The filter program finds the verdict by a binary search over ranges of call numbers. This needs a tenth of the
//! instructions of one comparison per call, and the kernel compiles the program at every start of a container.
//!
//! `profile` reads the profiles that replace this filter, and `compile` makes their programs.
mod arch;
mod compile;
mod profile;
#[cfg(test)]
mod profile_tests;
mod table;

pub use profile::ProfileError;

use crate::sys;
use arch::Arch;
use std::collections::BTreeMap;

/// An instruction of a seccomp BPF program.
type Step = libc::sock_filter;

/// First call number that the table does not cover.
const UNKNOWN_FROM: u32 = 467;

/// All `CLONE_NEW…` flags: Docker forbids new namespaces.
const NEW_NAMESPACES: u32 = 0x7e02_0000;

/// Allowed personalities: Linux and 32-bit Linux, each with or without `UNAME26`, and the query of the current one.
const PERSONALITIES: [u32; 5] = [0, 8, 0x2_0000, 0x2_0008, 0xffff_ffff];

/// Offsets in `struct seccomp_data` of the call's number, the architecture, and the lower half of the first argument,
/// the only half that the kernel reads of the arguments that are tested.
const NUMBER: u32 = 0;
const ARCH: u32 = 4;
const ARGUMENT: u32 = 16;

/// Decision about a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Allow,
    Deny,
    Unknown,
    /// Allowed unless the socket leads to the kernel's ciphers or to the hypervisor.
    Socket,
    /// Allowed if the first argument has none of these bits.
    Without(u32),
    /// Allowed if the first argument is one of [`PERSONALITIES`].
    Personality,
}

/// A filter, ready to be installed.
pub struct Filter(Vec<Step>);

impl Filter {
    /// Creates the filter of a container with these capabilities, some of which allow more calls.
    pub fn new(capabilities: u64) -> Filter {
        Filter::of([arch::NATIVE, arch::COMPAT], capabilities)
    }

    fn of(arches: [Arch; 2], capabilities: u64) -> Filter {
        let mut steps = vec![load(ARCH)];
        for arch in arches {
            let mut calls = vec![load(NUMBER)];
            calls.extend(search(&ranges(&verdicts(&arch, capabilities)), &|verdict| {
                verdict_program(*verdict)
            }));
            steps.extend([equals(arch.audit, 1, 0), skip(&calls)]);
            steps.extend(calls);
        }
        steps.push(answer(libc::SECCOMP_RET_KILL_PROCESS));
        Filter(steps)
    }

    /// Installs the filter for the calling process and its descendants. Needs `no_new_privs` or CAP_SYS_ADMIN.
    pub fn install(&self) -> rustix::io::Result<()> {
        sys::install_filter(&self.0, 0)
    }
}

/// Returns the verdicts of all calls that are not denied.
fn verdicts(arch: &Arch, capabilities: u64) -> BTreeMap<u32, Verdict> {
    let mut verdicts = BTreeMap::new();
    let mut set = |names: &str, verdict| {
        let calls = names.split_ascii_whitespace().filter_map(arch.number);
        verdicts.extend(calls.map(|call| (call, verdict)));
    };
    table::ALLOWED.iter().for_each(|names| set(names, Verdict::Allow));
    set("socket", Verdict::Socket);
    set("personality", Verdict::Personality);
    set("clone", Verdict::Without(NEW_NAMESPACES));
    // Its flags are in memory, which a filter cannot read. The C library falls back to `clone`.
    set("clone3", Verdict::Unknown);
    for (capability, names) in table::WITH_CAPABILITY {
        if capabilities & 1 << capability != 0 {
            set(names, Verdict::Allow);
        }
    }
    verdicts
}

/// Returns the start and the verdict of each range of calls, beginning at 0.
fn ranges(verdicts: &BTreeMap<u32, Verdict>) -> Vec<(u32, Verdict)> {
    let private = verdicts.range(UNKNOWN_FROM..).flat_map(|(call, _)| [*call, call + 1]);
    let calls = (0..=UNKNOWN_FROM).chain(private).map(|call| {
        let unlisted = if call < UNKNOWN_FROM {
            Verdict::Deny
        } else {
            Verdict::Unknown
        };
        (call, verdicts.get(&call).copied().unwrap_or(unlisted))
    });
    let mut ranges: Vec<_> = calls.collect();
    ranges.dedup_by_key(|(_, verdict)| *verdict);
    ranges
}

/// Returns a program that looks up the loaded number's range and returns its verdict.
fn search<V>(ranges: &[(u32, V)], program: &dyn Fn(&V) -> Vec<Step>) -> Vec<Step> {
    match ranges {
        [] => verdict_program(Verdict::Deny),
        [(_, verdict)] => program(verdict),
        _ => {
            let (lower, upper) = ranges.split_at(ranges.len() / 2);
            let below = search(lower, program);
            let above = search(upper, program);
            let is_upper = |yes, no| step(libc::BPF_JMP | libc::BPF_JGE | libc::BPF_K, upper[0].0, yes, no);
            // A conditional jump reaches only 255 instructions.
            let mut steps = match u8::try_from(below.len()) {
                Ok(distance) => vec![is_upper(distance, 0)],
                Err(_) => vec![is_upper(0, 1), skip(&below)],
            };
            steps.extend(below);
            steps.extend(above);
            steps
        }
    }
}

fn verdict_program(verdict: Verdict) -> Vec<Step> {
    let allow = answer(libc::SECCOMP_RET_ALLOW);
    let deny = refuse(libc::EPERM);
    let load = load(ARGUMENT);
    match verdict {
        Verdict::Allow => vec![allow],
        Verdict::Deny => vec![deny],
        Verdict::Unknown => vec![refuse(libc::ENOSYS)],
        Verdict::Socket => {
            let [ciphers, hypervisor] = [libc::AF_ALG, libc::AF_VSOCK].map(i32::cast_unsigned);
            vec![load, equals(ciphers, 1, 0), equals(hypervisor, 0, 1), deny, allow]
        }
        Verdict::Without(bits) => {
            vec![
                load,
                step(libc::BPF_JMP | libc::BPF_JSET | libc::BPF_K, bits, 0, 1),
                deny,
                allow,
            ]
        }
        Verdict::Personality => {
            let tests = PERSONALITIES
                .iter()
                .zip((0..=4u8).rev())
                .map(|(value, left)| equals(*value, left + 1, 0));
            [load].into_iter().chain(tests).chain([deny, allow]).collect()
        }
    }
}

fn load(offset: u32) -> Step {
    step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset, 0, 0)
}

fn equals(value: u32, yes: u8, no: u8) -> Step {
    step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value, yes, no)
}

fn skip(steps: &[Step]) -> Step {
    step(
        libc::BPF_JMP | libc::BPF_JA,
        u32::try_from(steps.len()).unwrap_or(u32::MAX),
        0,
        0,
    )
}

fn answer(value: u32) -> Step {
    step(libc::BPF_RET | libc::BPF_K, value, 0, 0)
}

fn refuse(errno: i32) -> Step {
    answer(libc::SECCOMP_RET_ERRNO | errno.cast_unsigned())
}

fn step(code: u32, k: u32, jt: u8, jf: u8) -> Step {
    Step {
        code: code as u16,
        jt,
        jf,
        k,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AUDIT_ARCH: u32 = arch::NATIVE.audit;
    const CAP_SYS_ADMIN: u32 = 21;
    const DEFAULT: u64 = 0xa804_25fb;

    /// Interprets the instructions that this module uses.
    fn run(filter: &Filter, arch: u32, call: u32, argument: u32) -> u32 {
        interpret(&filter.0, &[call, arch, 0, 0, argument])
    }

    /// `data` has the words of `struct seccomp_data`.
    pub(super) fn interpret(steps: &[Step], data: &[u32]) -> u32 {
        let (mut at, mut loaded) = (0, 0);
        loop {
            let Step { code, jt, jf, k } = steps[at];
            at += 1;
            let mut branch = |taken: bool| at += usize::from(if taken { jt } else { jf });
            match u32::from(code) {
                0x20 => loaded = data[k as usize / 4],
                0x54 => loaded &= k,
                0x25 => branch(loaded > k),
                0x05 => at += k as usize,
                0x15 => branch(loaded == k),
                0x35 => branch(loaded >= k),
                0x45 => branch(loaded & k != 0),
                0x06 => return k,
                other => panic!("{other:#x}"),
            }
        }
    }

    fn on(capabilities: u64, call: i64, argument: u32) -> u32 {
        run(
            &Filter::new(capabilities),
            AUDIT_ARCH,
            u32::try_from(call).unwrap(),
            argument,
        )
    }

    const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
    const EPERM: u32 = libc::SECCOMP_RET_ERRNO | 1;
    const ENOSYS: u32 = libc::SECCOMP_RET_ERRNO | 38;

    #[test]
    fn every_call_gets_the_verdict_of_the_table() {
        let filter = Filter::new(DEFAULT);
        let verdicts = verdicts(&arch::NATIVE, DEFAULT);
        for call in 0..600 {
            let expected = match verdicts.get(&call) {
                _ if call >= UNKNOWN_FROM => ENOSYS,
                Some(Verdict::Allow | Verdict::Socket | Verdict::Without(_) | Verdict::Personality) => ALLOW,
                Some(Verdict::Unknown) => ENOSYS,
                Some(Verdict::Deny) | None => EPERM,
            };
            assert_eq!(run(&filter, AUDIT_ARCH, call, 0), expected, "call {call}");
        }
        // The x32 ABI, and an architecture that no node has.
        assert_eq!(run(&filter, AUDIT_ARCH, 0x4000_0001, 0), ENOSYS);
        assert_eq!(run(&filter, 8, 1, 0), libc::SECCOMP_RET_KILL_PROCESS);
        assert!(filter.0.len() < 500, "{} steps", filter.0.len());
    }

    #[test]
    fn programs_of_32_bits_have_the_same_rules_under_their_numbers() {
        let filter = Filter::of([arch::X86, arch::ARM], DEFAULT);
        // mmap2, mount, and socket with AF_INET and AF_ALG.
        for (arch, socket) in [(arch::X86, 359), (arch::ARM, 281)] {
            let calls = [(192, 0), (21, 0), (socket, 2), (socket, 38)];
            let found = calls.map(|(call, argument)| run(&filter, arch.audit, call, argument));
            assert_eq!(found, [ALLOW, EPERM, ALLOW, EPERM]);
        }
        let private = [0, 1, 2, 3, 5, 6].map(|call| run(&filter, arch::ARM.audit, 0xf_0000 + call, 0));
        assert_eq!(private, [ENOSYS, ALLOW, ALLOW, ENOSYS, ALLOW, ENOSYS]);
    }

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn every_name_is_a_call() {
        let lists = table::ALLOWED
            .iter()
            .chain(table::WITH_CAPABILITY.iter().map(|(_, names)| names));
        let mut names: Vec<_> = lists.flat_map(|names| names.split_ascii_whitespace()).collect();
        names.retain(|name| {
            [arch::NATIVE, arch::X86, arch::ARM]
                .iter()
                .all(|arch| (arch.number)(name).is_none())
        });
        assert_eq!(names, ["fstatat"], "only arm64 has this one");
    }

    #[test]
    fn arguments_and_capabilities_count() {
        assert_eq!(on(DEFAULT, libc::SYS_socket, 2), ALLOW);
        // fchmodat2, statmount, listmount, removexattrat
        assert_eq!([452, 457, 458, 466].map(|call| on(DEFAULT, call, 0)), [ALLOW; 4]);
        assert_eq!(on(DEFAULT, libc::SYS_socket, 38), EPERM);
        assert_eq!(on(DEFAULT, libc::SYS_socket, 40), EPERM);
        assert_eq!(on(DEFAULT, libc::SYS_clone, 0x003d_0f00), ALLOW);
        assert_eq!(on(DEFAULT, libc::SYS_clone, 0x1000_0000), EPERM);
        for (persona, expected) in [
            (8, ALLOW),
            (0xffff_ffff, ALLOW),
            (0x2_0008, ALLOW),
            (0x4_0000, EPERM),
            (1, EPERM),
        ] {
            assert_eq!(on(DEFAULT, libc::SYS_personality, persona), expected, "{persona:#x}");
        }
        for call in [
            libc::SYS_mount,
            libc::SYS_unshare,
            libc::SYS_bpf,
            libc::SYS_keyctl,
            libc::SYS_kexec_load,
        ] {
            assert_eq!(on(DEFAULT, call, 0), EPERM);
        }
        let admin = 1 << CAP_SYS_ADMIN;
        assert_eq!(
            (on(admin, libc::SYS_mount, 0), on(admin, libc::SYS_clone, 0x1000_0000)),
            (ALLOW, ALLOW)
        );
        assert_eq!(
            (on(admin, libc::SYS_clone3, 0), on(DEFAULT, libc::SYS_clone3, 0)),
            (ALLOW, ENOSYS)
        );
        assert_eq!(
            (on(admin, libc::SYS_chroot, 0), on(DEFAULT, libc::SYS_chroot, 0)),
            (EPERM, ALLOW)
        );
    }
}
