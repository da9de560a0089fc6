//! `sampan maintain` and `sampan upgrade`, on the simulated machines of the tours. Each file of `patching/` has the form of a tour.
use crate::authors::tours::follow;
use harness::{network::possible, paths::root, permit::Permit};
use std::fs;

fn scenario(name: &str) {
    if !possible() {
        return;
    }
    let _permit = Permit::acquire();
    let path = root().join(format!("kernel/cli/tests/authors/patching/{name}.txt"));
    follow(&fs::read_to_string(path).unwrap());
}

#[test]
fn a_command_runs_once_and_a_failure_waits_for_the_operator() {
    scenario("one_machine");
}

#[test]
fn three_servers_reboot_without_a_failed_request() {
    scenario("reboots");
}

#[test]
fn three_servers_are_upgraded_or_get_their_old_binary_back() {
    scenario("upgrades");
}
