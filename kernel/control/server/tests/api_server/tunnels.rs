//! Tests of calls to nodes that the server cannot dial.
use crate::{
    nodes::{listen_as, register, serve_node},
    test_server::TestServer,
};
use futures::stream;
use sampan_api::{
    ApiError, Key, Operation, Write,
    rpc::{self, runtime_client::RuntimeClient, tunnels_client::TunnelsClient},
};
use std::net::SocketAddr;
use tokio::{sync::mpsc, task::JoinHandle};
use tonic::{Code, Status, Streaming};

async fn follow(bench: &TestServer, node: &str) -> Streaming<rpc::TunnelRequest> {
    let mut client = TunnelsClient::new(bench.agent(node));
    client.follow(rpc::FollowTunnelsRequest {}).await.unwrap().into_inner()
}

/// Opens a tunnel to `agent` for each request, as the node. Returns a task for each tunnel.
async fn offer(
    bench: &TestServer,
    node: &str,
    agent: SocketAddr,
) -> mpsc::UnboundedReceiver<JoinHandle<Result<(), Status>>> {
    let (mut requests, server) = (follow(bench, node).await, bench.agent(node));
    let (opened, tunnels) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok(Some(_)) = requests.message().await {
            let _ = opened.send(tokio::spawn(sampan_tunnel::carry(server.clone(), agent)));
        }
    });
    tunnels
}

async fn list_images(bench: &TestServer, node: &str) -> Result<(), ApiError> {
    let request = rpc::ListImagesRequest { node: node.to_owned() };
    RuntimeClient::new(bench.admin()).list_images(request).await?;
    Ok(())
}

#[tokio::test]
async fn calls_reach_a_node_through_its_tunnel() {
    let bench = TestServer::start().await;
    // Another node has the same private address.
    serve_node(&bench, "n1", "n2").await;
    let mut tunnels = offer(&bench, "n1", listen_as(&bench, "n1", "n1")).await;
    // More than the windows of flow control hold.
    let chunks = (0..6).map(|_| rpc::LoadImageRequest {
        data: vec![7; 1_000_000].into(),
        node: String::new(),
    });
    let chunks = stream::iter(Vec::from_iter(chunks));
    let loaded = RuntimeClient::new(bench.admin()).load_image(chunks).await.unwrap();
    assert_eq!(loaded.into_inner().images, ["n1-6000000"]);
    list_images(&bench, "n1").await.unwrap();
    let first = tunnels.try_recv().unwrap();
    assert!(tunnels.is_empty(), "all calls share one tunnel");

    first.abort();
    assert!(first.await.unwrap_err().is_cancelled());
    // A call may still use the lost tunnel.
    test_support::until_async!(list_images(&bench, "n1").await.is_ok() && !tunnels.is_empty(),
        within std::time::Duration::from_secs(60), every 20 ms, "the server gets no new tunnel");
    let second = tunnels.try_recv().unwrap();
    bench.stop().await;
    let _ends_with_the_server = second.await.unwrap();
}

#[tokio::test]
async fn a_node_that_has_booted_gets_a_new_connection() {
    let bench = TestServer::start().await;
    serve_node(&bench, "n1", "n2").await;
    let mut tunnels = offer(&bench, "n1", listen_as(&bench, "n1", "n1")).await;
    for boot in ["first", "second"] {
        let status = Operation::MergeStatus(serde_json::json!({"status": {"nodeInfo": {"bootID": boot}}}));
        let write = Write::new(Key::new("nodes", "", "n1"), status);
        bench.server().replica().commit_one(write.into()).await.unwrap();
        list_images(&bench, "n1").await.unwrap();
        tunnels.try_recv().expect(boot);
    }
    bench.stop().await;
}

#[tokio::test]
async fn a_node_offers_a_tunnel_only_to_itself() {
    let bench = TestServer::start().await;
    register(&bench, "n1").await;
    let error = list_images(&bench, "n1").await.unwrap_err();
    assert!(error.message.contains("its agent offers none: check that"), "{error}");

    let mut requests = follow(&bench, "n1").await;
    let other = listen_as(&bench, "n2", "n2");
    let answer_wrongly = async {
        let request = requests.message().await.unwrap().unwrap();
        assert_eq!(request.server, bench.server().advertised());
        let refused = sampan_tunnel::carry(bench.agent("n2"), other).await.unwrap_err();
        assert_eq!(refused.code(), Code::NotFound);
        let refused = sampan_tunnel::carry(bench.admin(), other).await.unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied);
        let refused = TunnelsClient::new(bench.agent("n2")).relay(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied);
        // The right node, with a tunnel to another one.
        let _ = sampan_tunnel::carry(bench.agent("n1"), other).await;
    };
    let (listed, ()) = tokio::join!(list_images(&bench, "n1"), answer_wrongly);
    let error = listed.unwrap_err();
    assert!(error.message.contains("is not valid for \"n1\""), "{error}");

    // A node that can be dialled is not asked for a tunnel.
    serve_node(&bench, "n3", "n3").await;
    let mut requests = follow(&bench, "n3").await;
    list_images(&bench, "n3").await.unwrap();
    bench.stop().await;
    assert!(!matches!(requests.message().await, Ok(Some(_))));
}
