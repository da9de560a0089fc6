//! Redirects to HTTPS, timeouts of routes, and trusted proxies.
use crate::ingress::fixtures::{
    Backend, Table, TableBuilder, TestIngress, config, full, get, prefix_route, raw, start,
};
use http::Response;
use sampan_node_plugins::ingress::{Action, Route};
use std::time::Duration;

/// Returns a table in which the route of `shop.example/cart` is changed, and that of `shop.example/` is not.
fn table(backend: &Backend, change: impl FnOnce(&mut Route)) -> Table {
    let mut cart = prefix_route("/cart", "web");
    change(&mut cart);
    TableBuilder::default()
        .pool("web", &[(backend.address, 1)])
        .routes("shop.example", vec![cart, prefix_route("/", "web")])
        .done()
}

async fn cart(ingress: &TestIngress, headers: &str) -> String {
    let request = format!("GET /cart/1?a=b HTTP/1.1\r\nconnection: close\r\n{headers}\r\n\r\n");
    raw(ingress.http_addresses()[0], &request).await
}

#[tokio::test]
async fn http_is_redirected_unless_a_trusted_proxy_had_https() {
    let backend = Backend::named("web").await;
    let trusting = |range: &str| {
        let mut config = config();
        config.settings.trusted_proxies = vec![range.parse().unwrap()];
        start(config, table(&backend, |route| route.access.https_only = true))
    };
    let proxied = "host: shop.example\r\nx-forwarded-proto: https\r\nx-forwarded-for: 192.0.2.7\r\nx_real_ip: 1";
    let ingress = trusting("192.0.2.0/24");
    let answer = cart(&ingress, proxied).await;
    assert!(
        answer.starts_with("HTTP/1.1 308") && answer.contains("location: https://shop.example/cart/1?a=b\r\n"),
        "{answer}"
    );
    assert_eq!(get(&ingress, "shop.example", "/").await.0, 200);

    let ingress = trusting("127.0.0.0/8");
    assert!(cart(&ingress, "host: shop.example").await.starts_with("HTTP/1.1 308"));
    let answer = cart(&ingress, proxied).await;
    assert!(
        answer.contains("x-forwarded-for: 192.0.2.7, 127.0.0.1\n") && answer.contains("x-forwarded-proto: https\n"),
        "{answer}"
    );
    assert!(
        !answer.contains("x_real_ip") && !answer.contains("proto: http\n"),
        "{answer}"
    );
}

#[tokio::test]
async fn a_route_may_wait_longer_than_the_proxy_and_its_idle_connections() {
    let backend = Backend::answering(false, |_| async {
        tokio::time::sleep(Duration::from_millis(2500)).await;
        Response::new(full("late"))
    })
    .await;
    let mut config = config();
    (config.timeouts.answer, config.timeouts.idle) = (Duration::from_millis(100), Duration::from_secs(1));
    let ingress = start(
        config,
        table(&backend, |route| {
            if let Action::Forward(forward) = &mut route.action {
                forward.timeouts.idle_ms = Some(30_000);
            }
        }),
    );
    assert_eq!(get(&ingress, "shop.example", "/").await.0, 504);
    assert_eq!(get(&ingress, "shop.example", "/cart").await, (200, "late".to_owned()));
}
