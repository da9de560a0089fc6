//! Long-lived streams to backends that speak HTTP/2.
use crate::ingress::fixtures::{Backend, TableBuilder, TestClient, config, full, start};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::StreamBody;
use hyper::{body::Frame, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::convert::Infallible;

#[tokio::test]
async fn streams_beyond_a_backends_limit_get_further_connections() {
    for (limit, streams, connections) in [(100, 101, 2), (3, 12, 4)] {
        let backend = Backend::raw(move |stream| async move {
            let endless = service_fn(|_| async {
                let frames = futures::stream::pending::<Result<Frame<Bytes>, Infallible>>();
                Ok::<_, Infallible>(Response::new(StreamBody::new(frames)))
            });
            let mut server = http2::Builder::new(TokioExecutor::new());
            server.max_concurrent_streams(limit);
            let _ = server.serve_connection(TokioIo::new(stream), endless).await;
        })
        .await;
        let table = TableBuilder::default().h2c("grpc", &[(backend.address, 1)]);
        let ingress = start(config(), table.host("", &[("/", "grpc")]).done());
        let open = || async {
            let mut client = TestClient::connect(ingress.http_addresses()[0]).await;
            let request = Request::get("/").header("host", "a").body(full("")).unwrap();
            let response = client.send(request).await.unwrap();
            assert_eq!(response.status(), 200);
            (client, response)
        };
        // All but one at once, and the last when the others only have their bodies left.
        let _first = futures::future::join_all((1..streams).map(|_| open())).await;
        let _last = open().await;
        assert_eq!(backend.connections(), connections);
    }
}
