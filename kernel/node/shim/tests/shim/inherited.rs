//! Tests of what a container would inherit from the thread that starts its shim.
#![allow(unsafe_code)] // No library wraps these system calls.
use crate::test_pod::start_pod;
use sampan_shim::User;

#[test]
fn a_container_has_neither_the_keys_nor_the_memory_policy_of_its_node() {
    let first_node: libc::c_ulong = 1;
    // SAFETY: the name and the mask live across their calls, which change only this thread.
    unsafe {
        libc::syscall(
            libc::SYS_keyctl,
            libc::KEYCTL_JOIN_SESSION_KEYRING,
            c"sampan-test-login".as_ptr(),
        );
        libc::syscall(
            libc::SYS_set_mempolicy,
            libc::MPOL_INTERLEAVE,
            &raw const first_node,
            2_u64,
        );
    }
    let Some(mut pod) = start_pod() else { return };
    let script = "cat /proc/keys /proc/self/numa_maps | grep -o -e sampan-test-login -e interleave | uniq; echo end";
    let mut spec = pod.script("web", &format!("exec 2>/dev/null; {script}"));
    // Another user sees root's keys only through a keyring of its own process.
    spec.user = User {
        uid: 1000,
        gid: 1000,
        additional_gids: vec![],
    };
    spec.privileged = true;
    assert_eq!(pod.run(&spec).1, "end\n");
}
