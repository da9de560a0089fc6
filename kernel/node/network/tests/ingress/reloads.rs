//! Changes of the table, the handover to a successor, and shutdown: current requests are completed.
use crate::ingress::fixtures::{
    Backend, TEST_TIMEOUT, TableBuilder, TestClient, all_streamed_to, all_to, config, full, get, start,
};
use http::{Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

/// A streamed body, and the sender of its pieces.
fn pieces() -> (
    mpsc::Sender<&'static str>,
    http_body_util::combinators::BoxBody<bytes::Bytes, hyper::Error>,
) {
    let (sender, receiver) = mpsc::channel(1);
    let frames = ReceiverStream::new(receiver).map(|piece: &str| Ok(Frame::data(piece.into())));
    (sender, BodyExt::boxed(StreamBody::new(frames)))
}

/// Sends requests over one connection until `done`. Each of them must succeed.
async fn ask(address: SocketAddr, done: Arc<AtomicBool>, asked: Arc<AtomicUsize>) {
    let mut client = TestClient::connect(address).await;
    while !done.load(Ordering::Relaxed) {
        let (status, body) = client.get("a.example", "/x").await.unwrap();
        assert_eq!(status, 200, "{body}");
        asked.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_tables_under_load_fail_no_request() {
    let (one, two, three) = (
        Backend::named("one").await,
        Backend::named("two").await,
        Backend::named("three").await,
    );
    let echo = Backend::answering(false, |request| async { Response::new(request.into_body().boxed()) }).await;
    let table = |which: usize| {
        // Two backends remain, and one is added and removed.
        let pools: &[_] = match which % 3 {
            0 => &[(one.address, 1), (two.address, 1)],
            1 => &[(two.address, 3), (three.address, 1), (one.address, 1)],
            _ => &[(one.address, 1), (two.address, 2)],
        };
        let making = TableBuilder::default()
            .pool("web", pools)
            .host("a.example", &[("/", "web")]);
        // The route of the long request is removed by the second table.
        match which {
            0 => making
                .pool("echo", &[(echo.address, 1)])
                .host("echo.example", &[("/", "echo")])
                .streaming(),
            _ => making,
        }
        .done()
    };
    let mut ingress = start(config(), table(0));
    let address = ingress.http_addresses()[0];
    let mut long = TestClient::connect(address).await;
    let (words, body) = pieces();
    words.send("begin").await.unwrap();
    let request = Request::post("/").header("host", "echo.example").body(body).unwrap();
    let mut answer = long.send(request).await.unwrap().into_body();
    assert_eq!(answer.frame().await.unwrap().unwrap().into_data().unwrap(), "begin");

    let (done, asked) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let load: Vec<_> = (0..8)
        .map(|_| tokio::spawn(ask(address, done.clone(), asked.clone())))
        .collect();
    for which in 1..=100 {
        let before = asked.load(Ordering::Relaxed);
        ingress.set_table(table(which));
        // Wait until each table was used.
        while asked.load(Ordering::Relaxed) < before + 8 && load.iter().all(|task| !task.is_finished()) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    done.store(true, Ordering::Relaxed);
    for task in load {
        timeout(TEST_TIMEOUT, task).await.unwrap().unwrap();
    }
    assert!(asked.load(Ordering::Relaxed) >= 800);
    // The long request continues, although its route was removed with the second table.
    words.send("end").await.unwrap();
    assert_eq!(answer.frame().await.unwrap().unwrap().into_data().unwrap(), "end");
    drop(words);
    assert!(answer.frame().await.is_none());
    assert_eq!(long.get("echo.example", "/").await.unwrap().0, 404);
    assert!(three.requests() > 0);
    // Remaining backends keep their connections.
    let kept = one.connections() + two.connections();
    assert!(
        kept <= 32,
        "{kept} connections for {} requests",
        asked.load(Ordering::Relaxed)
    );
    ingress.shutdown().await;
}

#[tokio::test]
async fn the_end_waits_for_what_is_under_way() {
    let echo = Backend::answering(false, |request| async { Response::new(request.into_body().boxed()) }).await;
    let mut patient = config();
    patient.timeouts.header = 2 * TEST_TIMEOUT;
    let ingress = start(patient, all_streamed_to(&echo));
    let address = ingress.http_addresses()[0];
    let (mut busy, mut idle) = (TestClient::connect(address).await, TestClient::connect(address).await);
    assert_eq!(idle.get("a", "/").await.unwrap().0, 200);
    let (words, body) = pieces();
    words.send("begin").await.unwrap();
    let request = Request::post("/").header("host", "a").body(body).unwrap();
    let mut answer = busy.send(request).await.unwrap().into_body();
    let ending = tokio::spawn(ingress.shutdown());
    // No new connections and requests are accepted.
    test_support::until_async!(tokio::net::TcpStream::connect(address).await.is_err(),
        within TEST_TIMEOUT, every 10 ms, "connections are still accepted");
    test_support::until_async!(idle.get("a", "/").await.is_err(), within TEST_TIMEOUT, every 5 ms, "the idle connection stays");
    assert!(!ending.is_finished());
    assert_eq!(answer.frame().await.unwrap().unwrap().into_data().unwrap(), "begin");
    words.send("end").await.unwrap();
    assert_eq!(answer.frame().await.unwrap().unwrap().into_data().unwrap(), "end");
    drop(words);
    assert!(answer.frame().await.is_none());
    timeout(TEST_TIMEOUT, ending).await.unwrap().unwrap();
}

#[tokio::test]
async fn the_end_does_not_wait_for_ever() {
    let never = Backend::answering(false, |_| async {
        std::future::pending::<()>().await;
        Response::new(full(""))
    })
    .await;
    let mut own = config();
    own.timeouts.drain = Duration::from_millis(300);
    let ingress = start(own, all_to(&[&never]));
    let mut client = TestClient::connect(ingress.http_addresses()[0]).await;
    let waiting = tokio::spawn(async move { client.get("a", "/").await });
    test_support::until_async!(never.requests() > 0, within TEST_TIMEOUT, every 5 ms, "no request arrives");
    timeout(TEST_TIMEOUT, ingress.shutdown()).await.unwrap();
    assert!(timeout(TEST_TIMEOUT, waiting).await.unwrap().unwrap().is_err());
}

#[tokio::test]
async fn a_connection_stays_after_a_handover_and_gets_later_routes() {
    let (first, second, third) = (
        Backend::named("first").await,
        Backend::named("second").await,
        Backend::named("third").await,
    );
    let mut old = start(config(), all_to(&[&first]));
    let mut client = TestClient::connect(old.http_addresses()[0]).await;
    assert!(client.get("a", "/").await.unwrap().1.starts_with("first"));
    let new = old.hand_over(all_to(&[&second]));
    let finished = tokio::spawn(old.proxy.finished(2 * TEST_TIMEOUT));
    for _ in 0..10 {
        assert!(get(&new, "a", "/").await.1.starts_with("second"));
    }
    assert!(client.get("a", "/").await.unwrap().1.starts_with("first"));
    old.set_table(all_to(&[&third]));
    assert!(client.get("a", "/").await.unwrap().1.starts_with("third"));
    assert!(!finished.is_finished());
    drop(client);
    timeout(TEST_TIMEOUT, finished).await.unwrap().unwrap();
}

#[tokio::test]
async fn an_unused_connection_does_not_stay_for_ever_after_a_handover() {
    let backend = Backend::named("web").await;
    let mut config = config();
    config.timeouts.header = 2 * TEST_TIMEOUT;
    let mut old = start(config, all_to(&[&backend]));
    let mut client = TestClient::connect(old.http_addresses()[0]).await;
    assert_eq!(client.get("a", "/").await.unwrap().0, 200);
    let new = old.hand_over(all_to(&[&backend]));
    timeout(TEST_TIMEOUT, old.proxy.finished(Duration::ZERO)).await.unwrap();
    assert!(client.get("a", "/").await.is_err());
    assert_eq!(get(&new, "a", "/").await.0, 200);
}
