//! Tests of nodes that stop sending heartbeats, and of calls forwarded to nodes.
use crate::test_server::{TestServer, config, pod_on};
use sampan_api::{
    ApiError, Reason,
    rpc::{self, nodes_client::NodesClient, runtime_client::RuntimeClient, runtime_server::RuntimeServer},
};
use sampan_server::ServerConfig;
use serde_json::{Value, json};
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};
use tokio::sync::watch;
use tokio_stream::StreamExt;
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Certificate, Identity, ServerTlsConfig, server::TcpIncoming},
};

/// Returns the status of a node's condition `Ready`.
fn ready(node: &Value) -> Option<&str> {
    let conditions = node["status"]["conditions"].as_array()?;
    conditions.iter().find(|condition| condition["type"] == "Ready")?["status"].as_str()
}

/// Creates a ready node without an agent.
pub async fn register(bench: &TestServer, name: &str) {
    register_at(bench, name, 1).await;
}

async fn register_at(bench: &TestServer, name: &str, port: u16) {
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "status": {
        "conditions": [{"type": "Ready", "status": "True"}], "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}}});
    let operation = Some(rpc::write::Operation::Create(node.to_string().into()));
    let write = rpc::Write {
        key: Some(crate::test_server::key("nodes", name)),
        operation,
        expect: 0,
    };
    bench
        .objects()
        .commit(vec![rpc::Plan { writes: vec![write] }], "")
        .await
        .unwrap()
        .remove(0)
        .unwrap();
}

/// Sends a heartbeat, and waits until the server has recorded it.
async fn send_heartbeat(bench: &TestServer, node: &str) {
    let beat = tokio_stream::once(rpc::HeartbeatRequest { node: node.to_owned() });
    let answers = NodesClient::new(bench.agent(node)).heartbeat(beat).await;
    answers.unwrap().into_inner().message().await.unwrap().unwrap();
}

/// The clock on which the grace period of nodes passes.
pub struct NodeClock(watch::Sender<Instant>);

impl NodeClock {
    const GRACE: Duration = Duration::from_millis(600);

    /// Starts a server whose clock stands still until the test advances it.
    pub async fn start_server() -> (TestServer, Self) {
        let (clock, node_clock) = watch::channel(Instant::now());
        let bench = TestServer::start_as(|dir| ServerConfig {
            node_grace: Self::GRACE,
            node_clock: Some(node_clock),
            ..config(dir)
        });
        (bench.await, NodeClock(clock))
    }

    /// Advances the clock until the node `silent` is lost, and returns it. The nodes `alive` send a heartbeat before
    /// each step.
    pub async fn advance_until_lost(&self, bench: &TestServer, silent: &str, alive: &[&str]) -> Value {
        let (begun, mut client) = (*self.0.borrow(), bench.objects());
        let mut step = async || {
            for node in alive {
                send_heartbeat(bench, node).await;
            }
            self.0.send_modify(|now| *now += Self::GRACE / 2);
            client.get("nodes", silent).await.unwrap()
        };
        let node = test_support::until_async!(let node = step().await; ready(&node) == Some("Unknown"),
            within Duration::from_secs(120), every 50 ms, "the status is not Unknown: {node}");
        assert!(*self.0.borrow() - begun > Self::GRACE, "lost within its grace period");
        node
    }
}

#[tokio::test]
async fn silence_is_written_down_and_heartbeats_are_not() {
    let (bench, clock) = NodeClock::start_server().await;
    register(&bench, "quiet").await;
    register(&bench, "loud").await;
    let before = bench.server().replica().snapshot().revision();
    let mut client = bench.objects();
    let quiet = clock.advance_until_lost(&bench, "quiet", &["loud"]).await;
    assert_eq!(quiet["status"]["conditions"][0]["reason"], "NodeStatusUnknown");
    // The loss of a further node proves that the server has checked the first two again.
    register(&bench, "sentinel").await;
    clock.advance_until_lost(&bench, "sentinel", &["loud"]).await;
    assert_eq!(ready(&client.get("nodes", "loud").await.unwrap()), Some("True"));
    assert_eq!(
        bench.server().replica().snapshot().revision(),
        before + 4,
        "the status of one node, the Lease of the other, and the sentinel with its status"
    );
    let mut lease = async || {
        let request = rpc::ListRequest {
            selection: crate::test_server::selection("leases"),
            ..Default::default()
        };
        crate::test_server::json_of(&client.list(request).await.unwrap().objects[0])
    };
    let first = lease().await;
    assert_eq!(first["metadata"]["namespace"], "kube-node-lease");
    assert_eq!(first["spec"]["holderIdentity"], "loud");
    send_heartbeat(&bench, "loud").await;
    assert_ne!(lease().await["spec"]["renewTime"], first["spec"]["renewTime"]);
    assert_eq!(lease().await["metadata"], first["metadata"], "a renewal is no write");
    bench.stop().await;
}

#[tokio::test]
async fn a_request_that_cannot_be_forwarded_says_why() {
    let bench = TestServer::start().await;
    let mut runtime = RuntimeClient::new(bench.admin());
    let mut client = bench.objects();
    let logs = |pod: &str| rpc::LogsRequest {
        pod: pod.to_owned(),
        ..Default::default()
    };
    let error = ApiError::from(
        runtime
            .list_images(rpc::ListImagesRequest::default())
            .await
            .unwrap_err(),
    );
    assert!(error.message.contains("no node yet"), "{error}");
    let error = ApiError::from(runtime.logs(logs("none")).await.unwrap_err());
    assert_eq!(error.reason, Reason::NotFound);
    client.create(pod_on("waiting", "")).await.unwrap();
    let error = ApiError::from(runtime.logs(logs("waiting")).await.unwrap_err());
    assert!(error.message.contains("not bound to a node yet"), "{error}");
    register(&bench, "away").await;
    client.create(pod_on("there", "away")).await.unwrap();
    let error = ApiError::from(runtime.logs(logs("there")).await.unwrap_err());
    assert_eq!(error.reason, Reason::Unavailable);
    assert!(
        error.message.contains("node \"away\" cannot be reached at 127.0.0.1:1"),
        "{error}"
    );
    bench.stop().await;
}

/// A node that responds with its name.
struct Echo(&'static str);

type Chunks<T> = futures::stream::Iter<std::vec::IntoIter<Result<T, tonic::Status>>>;

impl rpc::runtime_server::Runtime for Echo {
    type LogsStream = Chunks<rpc::LogsResponse>;
    async fn logs(&self, request: Request<rpc::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        let user = request.peer_certs().map_or(0, |certificates| certificates.len());
        let text = format!("{}: {} for {user}", self.0, request.into_inner().pod);
        Ok(Response::new(futures::stream::iter(vec![Ok(rpc::LogsResponse {
            data: text.into(),
        })])))
    }
    type PullImageStream = Chunks<rpc::ImageProgress>;
    async fn pull_image(&self, _: Request<rpc::PullImageRequest>) -> Result<Response<Self::PullImageStream>, Status> {
        let done = rpc::ImageProgress {
            what: "done".to_owned(),
            ..Default::default()
        };
        Ok(Response::new(futures::stream::iter(vec![Ok(done)])))
    }
    async fn load_image(
        &self,
        request: Request<Streaming<rpc::LoadImageRequest>>,
    ) -> Result<Response<rpc::LoadImageResponse>, Status> {
        let (mut chunks, mut bytes) = (request.into_inner(), 0);
        while let Some(chunk) = chunks.message().await? {
            bytes += chunk.data.len();
        }
        Ok(Response::new(rpc::LoadImageResponse {
            loaded: Vec::new(),
            images: vec![format!("{}-{bytes}", self.0)],
        }))
    }
    async fn list_images(
        &self,
        _: Request<rpc::ListImagesRequest>,
    ) -> Result<Response<rpc::ListImagesResponse>, Status> {
        Ok(Response::new(rpc::ListImagesResponse {
            images: vec![rpc::Image {
                name: "i".to_owned(),
                ..Default::default()
            }],
            problems: Vec::new(),
        }))
    }
    type PortForwardStream = Chunks<rpc::PortForwardResponse>;
    /// Returns for each message the pod, the port and the length of its data.
    async fn port_forward(
        &self,
        request: Request<Streaming<rpc::PortForwardRequest>>,
    ) -> Result<Response<Self::PortForwardStream>, Status> {
        let (mut chunks, mut answers) = (request.into_inner(), Vec::new());
        while let Some(chunk) = chunks.message().await? {
            let text = format!("{} {}:{} {}", self.0, chunk.pod, chunk.port, chunk.data.len());
            answers.push(Ok(rpc::PortForwardResponse { data: text.into() }));
        }
        Ok(Response::new(futures::stream::iter(answers)))
    }
    type ExecStream = futures::stream::Empty<Result<rpc::ExecResponse, Status>>;

    async fn exec(&self, _: Request<Streaming<rpc::ExecRequest>>) -> Result<Response<Self::ExecStream>, Status> {
        Err(Status::unimplemented("an older agent"))
    }

    async fn list_peers(&self, _: Request<rpc::ListPeersRequest>) -> Result<Response<rpc::ListPeersResponse>, Status> {
        let peer = rpc::Peer {
            node: self.0.to_owned(),
            ..Default::default()
        };
        Ok(Response::new(rpc::ListPeersResponse {
            peers: vec![peer],
            problems: Vec::new(),
        }))
    }
    async fn list_dormant_pods(
        &self,
        _: Request<rpc::ListDormantPodsRequest>,
    ) -> Result<Response<rpc::ListDormantPodsResponse>, Status> {
        Ok(Response::new(rpc::ListDormantPodsResponse {
            asleep: [(self.0.to_owned(), true)].into(),
            problems: Vec::new(),
        }))
    }
    async fn usage(&self, _: Request<rpc::UsageRequest>) -> Result<Response<rpc::UsageResponse>, Status> {
        let node = rpc::NodeUsage {
            node: self.0.to_owned(),
            ..Default::default()
        };
        Ok(Response::new(rpc::UsageResponse {
            nodes: vec![node],
            problems: Vec::new(),
        }))
    }
    /// The first node forwards the packet to the second on two paths; the second path ends at once.
    async fn trace(&self, request: Request<rpc::TraceRequest>) -> Result<Response<rpc::TraceResponse>, Status> {
        let request = request.into_inner();
        let step = |way, next_node: &str| rpc::TraceStep {
            node: self.0.to_owned(),
            text: if request.on_host {
                "as the node".to_owned()
            } else {
                format!("{} from {} of {}", request.address, request.source, request.from_node)
            },
            way,
            next_node: next_node.to_owned(),
            source: "10.0.0.1".to_owned(),
            address: "10.0.0.2".to_owned(),
            ..Default::default()
        };
        let steps = match self.0 {
            "n1" => vec![step(1, "n2"), step(2, "")],
            _ => vec![step(0, "")],
        };
        Ok(Response::new(rpc::TraceResponse { steps }))
    }
    async fn remove_image(
        &self,
        _: Request<rpc::RemoveImageRequest>,
    ) -> Result<Response<rpc::RemoveImageResponse>, Status> {
        match self.0 {
            "n1" => Err(ApiError::new(Reason::NotFound, "no such image").into()),
            _ => Ok(Response::new(rpc::RemoveImageResponse {
                removed: vec!["i".to_owned()],
                freed_bytes: 7,
            })),
        }
    }
}

/// Serves as a node, with the certificate of the node `certified`.
pub async fn serve_node(bench: &TestServer, name: &'static str, certified: &str) {
    register_at(bench, name, listen_as(bench, name, certified).port()).await;
}

/// Like [`serve_node`], without a Node object. Returns the address.
pub fn listen_as(bench: &TestServer, name: &'static str, certified: &str) -> SocketAddr {
    let pair = bench
        .server()
        .authority()
        .issue_node(certified, &["127.0.0.1".to_owned()])
        .unwrap();
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(pair.cert_pem, pair.key_pem))
        .client_ca_root(Certificate::from_pem(bench.server().authority().ca_pem()));
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = incoming.local_addr().unwrap();
    let router = tonic::transport::Server::builder()
        .tls_config(tls)
        .unwrap()
        .add_service(RuntimeServer::new(Echo(name)));
    tokio::spawn(router.serve_with_incoming(incoming));
    address
}

#[tokio::test]
async fn the_network_is_asked_of_nodes() {
    let bench = TestServer::start().await;
    for name in ["n1", "n2"] {
        serve_node(&bench, name, name).await;
        bench
            .objects()
            .create(pod_on(&format!("on-{name}"), name))
            .await
            .unwrap();
    }
    let mut runtime = RuntimeClient::new(bench.admin());
    // A registered node without a running agent: nothing listens on its port.
    register_at(&bench, "n3", test_support::ports::reserve().unwrap().port()).await;
    let peers = runtime.list_peers(rpc::ListPeersRequest::default()).await.unwrap();
    let answer = peers.into_inner();
    assert_eq!(
        answer.peers.iter().map(|peer| &*peer.node).collect::<Vec<_>>(),
        ["n1", "n2"]
    );
    assert!(
        matches!(&*answer.problems, [problem] if problem.node == "n3"),
        "{answer:?}"
    );
    let request = rpc::ListPeersRequest { node: "n3".to_owned() };
    let error = ApiError::from(runtime.list_peers(request).await.unwrap_err());
    assert_eq!(error.reason, Reason::Unavailable, "{error}");
    let first = rpc::PortForwardRequest {
        pod: "on-n1".to_owned(),
        port: 80,
        ..Default::default()
    };
    let next = rpc::PortForwardRequest {
        data: vec![0; 9].into(),
        ..Default::default()
    };
    let answers = runtime
        .port_forward(futures::stream::iter([first, next]))
        .await
        .unwrap();
    let mut answers = answers.into_inner();
    for line in ["n1 on-n1:80 0", "n1 :0 9"] {
        assert_eq!(answers.message().await.unwrap().unwrap().data, line);
    }
    assert_eq!(answers.message().await.unwrap(), None);
    let request = rpc::TraceRequest {
        pod: "on-n1".to_owned(),
        address: "10.96.0.1".to_owned(),
        ..Default::default()
    };
    let steps = runtime.trace(request.clone()).await.unwrap().into_inner().steps;
    let line = |step: &rpc::TraceStep| format!("{} {} {}", step.way, step.node, step.text);
    assert_eq!(
        steps.iter().map(line).collect::<Vec<_>>(),
        [
            "1 n1 10.96.0.1 from  of ",
            "1 n2 10.0.0.2 from 10.0.0.1 of n1",
            "2 n1 10.96.0.1 from  of "
        ]
    );
    let mut on_host = pod_on("on-host", "n2");
    on_host["spec"]["hostNetwork"] = true.into();
    bench.objects().create(on_host).await.unwrap();
    let request = rpc::TraceRequest {
        pod: "on-host".to_owned(),
        ..request
    };
    let steps = runtime.trace(request).await.unwrap().into_inner().steps;
    assert_eq!(steps.iter().map(line).collect::<Vec<_>>(), ["0 n2 as the node"]);
    bench.stop().await;
}

#[tokio::test]
async fn sleepers_are_asked_of_the_named_nodes() {
    let bench = TestServer::start().await;
    for name in ["n1", "n2"] {
        serve_node(&bench, name, name).await;
    }
    register_at(&bench, "n3", test_support::ports::reserve().unwrap().port()).await;
    let mut runtime = RuntimeClient::new(bench.admin());
    let request = rpc::ListDormantPodsRequest {
        namespace: "default".to_owned(),
        nodes: vec!["n1".to_owned(), "n3".to_owned()],
    };
    let dormant = runtime.list_dormant_pods(request).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(dormant.asleep.into_keys()), ["n1"]);
    assert_eq!(dormant.problems[0].node, "n3");
    bench.stop().await;
}

#[tokio::test]
async fn usage_is_asked_of_one_node_or_of_all() {
    let bench = TestServer::start().await;
    for name in ["n1", "n2"] {
        serve_node(&bench, name, name).await;
    }
    register(&bench, "n3").await;
    let mut runtime = RuntimeClient::new(bench.admin());
    for (node, nodes, away) in [("", vec!["n1", "n2"], vec!["n3"]), ("n2", vec!["n2"], vec![])] {
        let request = rpc::UsageRequest {
            node: node.to_owned(),
            details: false,
        };
        let usage = runtime.usage(request).await.unwrap().into_inner();
        let found: Vec<_> = usage.nodes.iter().map(|node| &*node.node).collect();
        let problems: Vec<_> = usage.problems.iter().map(|problem| &*problem.node).collect();
        assert_eq!((found, problems), (nodes, away), "{usage:?}");
    }
    bench.stop().await;
}

#[tokio::test]
async fn calls_are_passed_on_to_the_right_node() {
    let bench = TestServer::start().await;
    for name in ["n1", "n2"] {
        serve_node(&bench, name, name).await;
        bench
            .objects()
            .create(pod_on(&format!("on-{name}"), name))
            .await
            .unwrap();
    }
    let mut runtime = RuntimeClient::new(bench.admin());
    let request = rpc::LogsRequest {
        pod: "on-n2".to_owned(),
        ..Default::default()
    };
    let mut logs = runtime.logs(request).await.unwrap().into_inner();
    assert_eq!(logs.message().await.unwrap().unwrap().data, "n2: on-n2 for 1");
    let images = runtime
        .list_images(rpc::ListImagesRequest::default())
        .await
        .unwrap()
        .into_inner()
        .images;
    assert_eq!(
        images.iter().map(|image| image.node.as_str()).collect::<Vec<_>>(),
        ["n1", "n2"]
    );
    let chunks = [vec![1; 1000], vec![2; 500]].map(|data| rpc::LoadImageRequest {
        data: data.into(),
        node: String::new(),
    });
    let loaded = runtime
        .load_image(futures::stream::iter(chunks))
        .await
        .unwrap()
        .into_inner()
        .images;
    assert_eq!(loaded, ["n1-1500", "n2-1500"]);
    let pulling = runtime
        .pull_image(rpc::PullImageRequest::default())
        .await
        .unwrap()
        .into_inner();
    let mut done: Vec<_> = pulling.map(|chunk| chunk.unwrap().node).collect().await;
    done.sort();
    assert_eq!(done, ["n1", "n2"]);
    let removed = runtime
        .remove_image(rpc::RemoveImageRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        (removed.removed.len(), removed.freed_bytes),
        (1, 7),
        "it need not be everywhere"
    );
    bench.stop().await;
}

#[tokio::test]
async fn no_node_answers_in_place_of_another() {
    let bench = TestServer::start().await;
    serve_node(&bench, "n1", "n2").await;
    let mut runtime = RuntimeClient::new(bench.admin());
    let request = rpc::ListImagesRequest { node: "n1".to_owned() };
    let error = ApiError::from(runtime.list_images(request).await.unwrap_err());
    assert_eq!(error.reason, Reason::Unavailable, "{error}");
    assert!(error.message.contains("certificate"), "{error}");
    bench.stop().await;
}

#[tokio::test]
async fn the_ranges_of_nodes_pods_are_apart() {
    let bench = TestServer::start().await;
    let mut client = bench.objects();
    let node = |name: &str, range: &str| json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": {"podCIDR": range, "podCIDRs": [range]}});
    client.create(node("a", "10.42.4.0/23")).await.unwrap();
    for (range, words) in [
        ("10.42.5.0/24", "overlaps with 10.42.4.0/23, which node \"a\" has"),
        ("10.42.4.0/22", "overlaps with 10.42.4.0/23, which node \"a\" has"),
        ("10.40.0.0/13", "lies outside of 10.42.0.0/16"),
        ("10.43.0.0/24", "lies outside of 10.42.0.0/16"),
        ("10.100.0.0/24", "overlaps with 10.96.0.0/12"),
        ("10.42.6.9/24", "did you mean 10.42.6.0/24?"),
    ] {
        let error = client.create(node("b", range)).await.unwrap_err();
        assert_eq!(error.causes[0].field, "spec.podCIDR", "{error}");
        assert!(error.causes[0].message.contains(words), "{error}");
    }
    client.create(node("b", "10.42.6.0/24")).await.unwrap();
    let patch = json!({"spec": {"podCIDR": "10.42.4.0/24", "podCIDRs": ["10.42.4.0/24"]}});
    let error = client
        .patch("nodes", "b", rpc::PatchType::Merge, patch)
        .await
        .unwrap_err();
    assert!(error.causes[0].message.contains("immutable"), "{error}");
    // An unchanged range is not checked again.
    let label = json!({"metadata": {"labels": {"x": "y"}}});
    client.patch("nodes", "b", rpc::PatchType::Merge, label).await.unwrap();
    bench.stop().await;
}
