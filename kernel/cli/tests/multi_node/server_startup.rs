//! Test of servers that start long after each other, as after a power failure.
use crate::multi_node::group::{Group, SERVERS, with_group};
use std::{os::unix::net::UnixDatagram, time::Duration};

/// Returns the next message to systemd that contains a text.
fn notification(socket: &UnixDatagram, expected: &str) -> String {
    let mut bytes = [0; 4096];
    loop {
        let length = socket
            .recv(&mut bytes)
            .unwrap_or_else(|error| panic!("no {expected}: {error}"));
        let message = String::from_utf8_lossy(&bytes[..length]);
        if message.contains(expected) {
            return message.into_owned();
        }
    }
}

/// Starts a server alone, and checks that it names the servers that it waits for.
async fn start_without_majority(group: &mut Group, host: usize) {
    let before = group.output(host).len();
    group.launch(host, true);
    group
        .wait_for_output(host, before, "waiting for a majority of the servers")
        .await;
    let output = group.output_since(host, before);
    println!("{output}");
    for other in (0..SERVERS).filter(|other| *other != host) {
        let server = format!("\"s{other}\" at {}", group.addresses[other]);
        assert!(output.contains(&server), "no {server}: {output}");
    }
    assert!(!output.contains("is ready on"), "{output}");
}

#[test]
fn a_server_waits_for_a_majority_and_names_the_missing_servers() {
    with_group(None, async |group| {
        (0..SERVERS).for_each(|host| group.kill(host));
        let systemd = UnixDatagram::bind(group.notify_socket(0)).unwrap();
        systemd.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        start_without_majority(group, 0).await;
        let message = notification(&systemd, "STATUS=waiting");
        assert!(
            message.contains("EXTEND_TIMEOUT_USEC=") && !message.contains("READY"),
            "{message}"
        );
        assert_eq!(group.interrupt(0).await, Some(0), "{}", group.output(0));
        notification(&systemd, "STOPPING=1");

        start_without_majority(group, 0).await;
        let status = group.ok(0, "status");
        assert!(status.contains("none, term") && status.contains("away"), "{status}");
        let before = group.output(0).len();
        group.start(1).await;
        group.wait_for_output(0, before, "is ready on").await;
        notification(&systemd, "READY=1");
        group.start(2).await;
        group.settled().await;
        group.stop(0).await;

        // Servers of another cluster now have the addresses of the others, so there can never be a majority.
        for host in [1, 2] {
            group.kill(host);
            group.move_data_away(host);
            // With its context the machine would learn that it is a member, and create no cluster.
            std::fs::remove_file(group.home(host).join("config")).unwrap();
            group.start(host).await;
        }
        let before = group.output(0).len();
        group.launch(0, false);
        assert_eq!(group.wait_for_exit(0).await, Some(1));
        let output = group.output_since(0, before);
        assert!(output.contains("belong to another cluster"), "{output}");
    });
}
