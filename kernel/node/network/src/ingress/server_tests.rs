//! Tests of opening and closing the ingress.
use super::*;
use sampan_node_plugins::ingress::{Backend, Entry, HostName, Pool, VirtualHost};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::oneshot::error::TryRecvError,
};

#[tokio::test]
async fn where_one_family_cannot_be_had_the_other_is_served() {
    let places = |texts: &[&str]| IngressAddresses {
        http: texts.iter().map(|text| text.parse().unwrap()).collect(),
        https: Vec::new(),
    };
    let config = IngressConfig::new(Vec::new(), Vec::new());
    // This machine does not have the address.
    let (few, all) = (places(&["127.0.0.1:0"]), places(&["127.0.0.1:0", "[2001:db8::1]:0"]));
    let ingress = start(&few, &all, &config).unwrap();
    assert_eq!(ingress.http_addresses().len(), 1);
    assert!(ingress.http_addresses()[0].is_ipv4());
    let taken = IngressAddresses {
        http: ingress.http_addresses().to_vec(),
        https: Vec::new(),
    };
    assert!(start(&taken, &all, &config).is_err());
    let error = start(&taken, &taken, &config).err().unwrap().to_string();
    assert!(error.contains("cannot listen on 127.0.0.1"), "{error}");
    ingress.shutdown().await;
}

#[tokio::test]
async fn shutdown_waits_for_current_requests() {
    let backend = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let to = backend.local_addr().unwrap();
    let mut server = IngressServer {
        places: IngressAddresses {
            http: vec!["127.0.0.1:0".parse().unwrap()],
            https: Vec::new(),
        },
        node_address: NodeAddress::new(to.ip(), to.ip(), false, None),
        config: IngressConfig::new(Vec::new(), Vec::new()),
        runtime: Handle::current(),
        ingress: Arc::default(),
        secrets: watch::channel(BTreeSet::new()).0,
        open_error: None,
        lacks_family: false,
        end: CancellationToken::new(),
    };
    let pool = Pool {
        name: "web".to_owned(),
        protocol: sampan_node_plugins::ingress::Protocol::Http1,
        backends: vec![Backend {
            address: to.ip().into(),
            port: to.port(),
            weight: 1,
        }],
    };
    let host = VirtualHost {
        host: HostName::Any,
        routes: Vec::new(),
        otherwise: Some("web".to_owned()),
    };
    let routing = Routing::with([Entry::Pool(pool), Entry::Host(host)]);
    server.set(&routing, &IngressOptions::default());
    let at = server.ingress.lock().as_ref().unwrap().http_addresses()[0];
    let mut client = TcpStream::connect(at).await.unwrap();
    client.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    let (mut request, _) = backend.accept().await.unwrap();
    let (done, mut closed) = oneshot::channel();
    server.shutdown(done);
    server.set(&routing, &IngressOptions::default());
    assert!(server.ingress.lock().is_none(), "it does not open again");
    // Once it refuses connections, the shutdown has begun.
    while TcpStream::connect(at).await.is_ok() {
        tokio::task::yield_now().await;
    }
    assert_eq!(closed.try_recv(), Err(TryRecvError::Empty));
    let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ndone";
    request.write_all(answer).await.unwrap();
    let mut answered = String::new();
    client.read_to_string(&mut answered).await.unwrap();
    assert!(answered.ends_with("\r\n\r\ndone"), "{answered}");
    closed.await.unwrap();
}

#[test]
fn it_is_at_the_nodes_addresses_of_both_families() {
    let places = |http: &[&str], https: &[&str]| {
        let read = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
        IngressAddresses {
            http: read(http),
            https: read(https),
        }
    };
    let addresses: [IpAddr; 2] = ["192.0.2.1", "2001:db8::1"].map(|text| text.parse().unwrap());
    let v4 = places(&["192.0.2.1:80"], &["192.0.2.1:443"]);
    let both = places(
        &["192.0.2.1:80", "[2001:db8::1]:80"],
        &["192.0.2.1:443", "[2001:db8::1]:443"],
    );
    assert_eq!(v4.with_both_families(&addresses), both);
    assert_eq!(v4.with_both_families(&addresses[..1]), v4);
    let none = places(&[], &["192.0.2.1:443"]);
    assert_eq!(none.with_both_families(&addresses).http, []);
    for own in ["127.0.0.1:80", "0.0.0.0:80", "[::]:80"] {
        let own = places(&[own], &[]);
        assert_eq!(own.with_both_families(&addresses), own);
    }
}
