//! Tests that a revocation holds at a server that has missed it while it hung.
use crate::multi_node::group::{TIMEOUT, with_group};
use std::{process::Stdio, time::Duration};

#[test]
fn a_leader_that_wakes_from_a_hang_refuses_a_user_who_was_revoked_meanwhile() {
    with_group(None, async |group| {
        let config = group.home(1).join("gil.yaml");
        let (config, server) = (config.display(), &group.addresses[1]);
        group.ok(
            0,
            &format!("certificate issue gil -o {config} --server https://{server}"),
        );
        group.ok(0, &format!("--config {config} get configmaps"));
        group.ok(0, "member lead s1");
        group.pause(1);
        test_support::until_async!(group.run(0, "certificate revoke gil").code == Some(0),
            within TIMEOUT, every 100 ms, "the other servers elect no leader");
        group.ok(0, "create secret generic after --from-literal=a=new");
        let calls = ["get secret after -o name", "create configmap by-gil"].map(|call| {
            let mut command = group.command(0, &format!("--config {config} {call}"));
            command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
        });
        // A revocation may take two seconds to reach a server. Meanwhile the calls wait in the server's socket.
        tokio::time::sleep(Duration::from_secs(2)).await;
        group.resume(1);
        for call in calls {
            let output = call.wait_with_output().unwrap();
            assert!(!output.status.success(), "{output:?}");
        }
        assert!(!group.ok(0, "get configmaps").contains("by-gil"));
        let refused = group.run(0, &format!("--config {config} get configmaps"));
        assert!(refused.err.contains("was revoked"), "{refused:?}");
    });
}
