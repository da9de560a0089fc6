//! Tests of profiles, whose programs an interpreter runs.
use super::{
    ProfileError,
    arch::{Arch, COMPAT, NATIVE},
    tests::interpret,
};
use crate::SeccompProgram;
use libc::{SECCOMP_RET_ALLOW as ALLOW, SECCOMP_RET_ERRNO as ERRNO, SECCOMP_RET_KILL_PROCESS as KILL};
use serde_json::{Value, json};
use std::fs;

fn load(profile: &Value) -> Result<SeccompProgram, ProfileError> {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("p"), format!("\u{feff}{profile}\r\n")).unwrap();
    SeccompProgram::load(dir.path(), "p", &["CAP_KILL".to_owned()])
}

fn denying(name: &str, args: Value) -> Value {
    json!({"defaultAction": "SCMP_ACT_ALLOW", "architectures": ["SCMP_ARCH_X86", "SCMP_ARCH_ARM"],
        "syscalls": [{"names": [name], "action": "SCMP_ACT_ERRNO", "args": args}]})
}

fn run(program: &SeccompProgram, arch: &Arch, name: &str, arguments: [u64; 2]) -> u32 {
    let mut data = vec![(arch.number)(name).unwrap(), arch.audit, 0, 0];
    data.extend(arguments.iter().flat_map(|both| [*both as u32, (both >> 32) as u32]));
    interpret(&program.instructions(), &data)
}

#[test]
fn operators_compare_all_bits_that_an_argument_has() {
    let numbers = [0, 4, 5, 1 << 32, (1 << 32) + 4, (2 << 32) + 3, u64::MAX];
    let results = |a: u64, b: u64| [a != b, a < b, a <= b, a == b, a >= b, a > b, a & b == 4 & b];
    for (at, op) in ["NE", "LT", "LE", "EQ", "GE", "GT", "MASKED_EQ"].iter().enumerate() {
        for value in numbers {
            let args = json!([{"index": 1, "op": format!("SCMP_CMP_{op}"), "value": value, "valueTwo": 4}]);
            let program = load(&denying("kill", args)).unwrap();
            for (arch, bits) in [(NATIVE, u64::MAX), (COMPAT, 0xffff_ffff)] {
                let denied = numbers.map(|given| run(&program, &arch, "kill", [0, given]) != ALLOW);
                assert_eq!(
                    denied,
                    numbers.map(|given| results(given & bits, value & bits)[at]),
                    "{op} {value}"
                );
            }
        }
    }
}

#[test]
fn comparisons_of_the_same_argument_are_alternatives() {
    for (index, expected) in [(1, [true, false, false]), (0, [true, true, true])] {
        let args =
            json!([{"index": 0, "op": "SCMP_CMP_EQ", "value": 1}, {"index": index, "op": "SCMP_CMP_EQ", "value": 2}]);
        let program = load(&denying("kill", args)).unwrap();
        assert_eq!(
            [[1, 2], [1, 0], [2, 2]].map(|given| run(&program, &NATIVE, "kill", given) != ALLOW),
            expected
        );
    }
}

#[test]
fn conditions_select_rules_and_the_strictest_decides() {
    let profile = json!({"defaultAction": "SCMP_ACT_ERRNO", "defaultErrnoRet": 13, "syscalls": [
        {"names": ["execve", "exit_group", "close", "openat2", "s390_runtime_instr"], "action": "SCMP_ACT_ALLOW"},
        {"name": "close", "action": "SCMP_ACT_KILL_PROCESS", "comment": ""},
        {"name": "kill", "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_KILL"], "minKernel": "4.8"}},
        {"name": "read", "action": "SCMP_ACT_ALLOW", "excludes": {"caps": ["CAP_KILL"]}},
        {"name": "write", "action": "SCMP_ACT_ALLOW", "includes": {"arches": ["s390"]}}]});
    let program = load(&profile).unwrap();
    let found = ["close", "kill", "read", "write", "faccessat2"].map(|name| run(&program, &NATIVE, name, [0; 2]));
    assert_eq!(found, [KILL, ALLOW, ERRNO | 13, ERRNO | 13, ERRNO | 38]);
    assert_eq!(run(&program, &COMPAT, "kill", [0; 2]), KILL);
}

#[test]
#[cfg(target_arch = "x86_64")]
fn a_call_is_denied_under_its_other_numbers() {
    let program = load(&denying("bind", Value::Null)).unwrap();
    assert_eq!(
        [1, 2].map(|call| run(&program, &COMPAT, "socketcall", [call, 0])),
        [ALLOW, ERRNO | 1]
    );
    assert_eq!(
        interpret(&program.instructions(), &[0x4000_0031, NATIVE.audit]),
        ERRNO | 38
    );
}

#[test]
fn errors_name_their_cause() {
    let compared = |index: u8| json!({"index": index, "op": "SCMP_CMP_EQ"});
    for (profile, words) in [
        (json!({"defaultAction": "SCMP_ACT_NOTIFY"}), "SCMP_ACT_NOTIFY"),
        (json!({"defaultAction": "SCMP_ACT_ERRNO"}), "must allow execve"),
        (json!({"listenerPath": "/a"}), "listenerPath"),
        (denying("mkdri", Value::Null), "mkdri"),
        (denying("kill", json!([compared(6)])), "index 6"),
        (denying("kill", vec![compared(0); 500].into()), "too many"),
    ] {
        assert!(load(&profile).unwrap_err().to_string().contains(words), "{words}");
    }
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("seccomp");
    fs::create_dir(&dir).unwrap();
    std::os::unix::fs::symlink("../p", dir.join("link")).unwrap();
    for (name, words) in [
        ("link", "leaves"),
        ("../p", "leaves"),
        (".", "regular"),
        ("p", "each node"),
    ] {
        assert!(
            SeccompProgram::load(&dir, name, &[])
                .unwrap_err()
                .to_string()
                .contains(words),
            "{name}"
        );
    }
}
