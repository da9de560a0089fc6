//! Test of a follower's connection to the leader, which is reused until the follower's certificate changes.
use cluster::group::Group;
use sampan_api::rpc::{
    MetricsRequest, RotateRequest, StatusRequest, certificates_client::CertificatesClient,
    cluster_client::ClusterClient,
};
use std::{env, process::Command};
use tonic::transport::Channel;

/// The variable that is set in the process that runs only this test.
const ALONE: &str = "SAMPAN_TEST_ALONE";

/// Returns the number of connections that all servers of this process have accepted.
async fn connections(client: &mut ClusterClient<Channel>) -> f64 {
    let text = client
        .metrics(MetricsRequest {})
        .await
        .expect("figures")
        .into_inner()
        .text;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("sampan_connections_total "));
    line.and_then(|number| number.trim().parse().ok()).expect("a number")
}

/// Metrics are those of the process, so the test starts itself in one without the servers of other tests.
#[tokio::test(flavor = "multi_thread")]
async fn the_connection_to_the_leader_is_reused() {
    if env::var_os(ALONE).is_none() {
        let mut alone = Command::new(env::current_exe().unwrap());
        alone.args([
            "--exact",
            "groups::leader_connection::the_connection_to_the_leader_is_reused",
        ]);
        let done = alone.env(ALONE, "1").output().unwrap();
        let printed = String::from_utf8_lossy(&done.stdout);
        assert!(printed.contains("test result: ok. 1 passed"), "{printed}");
        return;
    }
    let group = Group::of(3).await;
    let follower = (group.leader().await + 1) % 3;
    let channel = group.channel(follower);
    let mut client = ClusterClient::new(channel.clone());
    let ask = StatusRequest::default;
    client.status(ask()).await.expect("an answer");
    let before = connections(&mut client).await;
    for _ in 0..20 {
        client.status(ask()).await.expect("an answer");
    }
    let more = connections(&mut client).await - before;
    // Connections between members may break on a busy machine.
    assert!(more < 5.0, "20 requests took {more} connections");

    let rotate = RotateRequest {
        role: "server".to_owned(),
        name: format!("s{follower}"),
    };
    let before = connections(&mut client).await;
    CertificatesClient::new(channel)
        .rotate(rotate)
        .await
        .expect("it is renewed");
    let status = client.status(ask()).await.expect("an answer").into_inner();
    assert_eq!(status.members.len(), 3);
    assert!(
        connections(&mut client).await > before,
        "a new certificate needs a new connection"
    );
    group.end().await;
}
