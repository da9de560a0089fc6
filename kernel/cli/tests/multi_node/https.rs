//! Tests of certificates by ACME against Pebble. `tests/release/https/cases.py` has the cases.
use harness::{network::possible, permit::Permit, tools::have};
use std::process::Command;

const RUN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/release/https/run");

fn run(case: &str) {
    if !possible() || !have(&["pebble", "python3", "openssl", "setpriv", "mkfs.ext4", "losetup"]) {
        return;
    }
    let _permit = Permit::acquire();
    let arguments = [case, "--binary", env!("CARGO_BIN_EXE_sampan")];
    let output = Command::new(RUN).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn an_ingress_gets_its_certificate_through_all_restrictions() {
    run("first");
}

mod trials {
    use super::run;

    #[test]
    fn gateways_get_their_certificates() {
        run("gateway");
    }

    #[test]
    fn the_next_leader_resumes_an_order() {
        run("failover");
    }

    #[test]
    fn a_failed_renewal_keeps_the_certificate() {
        run("renewal");
    }

    #[test]
    fn a_certificate_is_renewed_before_its_end() {
        run("lifetime");
    }

    #[test]
    fn a_delay_of_the_authority_outlasts_a_restart() {
        run("delay");
    }
}
