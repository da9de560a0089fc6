//! Redirects to HTTPS, timeouts of routes, and trusted proxies.
use crate::ingress::fixtures::{Backend, Table, TableBuilder, TestIngress, config, full, get, raw, start};
use http::Response;
use sampan_api::Object;
use serde_json::{Value, json};
use std::time::Duration;

/// Returns a table in which `shop.example/cart` has these annotations, and `shop.example/` none.
fn table(backend: &Backend, annotations: Value) -> Table {
    let path = json!({"path": "/cart/", "pathType": "Prefix", "backend": {}});
    let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"name": "cart", "namespace": "default", "annotations": annotations},
        "spec": {"rules": [{"host": "shop.example", "http": {"paths": [path]}}]}});
    let ingress = Object::from_value(&ingress).unwrap();
    TableBuilder::default()
        .pool("web", &[(backend.address, 1)])
        .host("shop.example", &[("/cart", "web"), ("/", "web")])
        .with_objects(&[ingress])
}

async fn cart(ingress: &TestIngress, headers: &str) -> String {
    let request = format!("GET /cart/1?a=b HTTP/1.1\r\nconnection: close\r\n{headers}\r\n\r\n");
    raw(ingress.http_addresses()[0], &request).await
}

#[tokio::test]
async fn http_is_redirected_unless_a_trusted_proxy_had_https() {
    let backend = Backend::named("web").await;
    let trusting = |range: &str, annotation: &str| {
        let mut config = config();
        config.trusted_proxies = vec![range.parse().unwrap()];
        start(config, table(&backend, json!({annotation: "true"})))
    };
    let proxied = "host: shop.example\r\nx-forwarded-proto: https\r\nx-forwarded-for: 192.0.2.7\r\nx_real_ip: 1";
    let ingress = trusting("192.0.2.0/24", "ingress.sampan.dev/ssl-redirect");
    let answer = cart(&ingress, proxied).await;
    assert!(
        answer.starts_with("HTTP/1.1 308") && answer.contains("location: https://shop.example/cart/1?a=b\r\n"),
        "{answer}"
    );
    assert_eq!(get(&ingress, "shop.example", "/").await.0, 200);

    let ingress = trusting("127.0.0.0/8", "nginx.ingress.kubernetes.io/force-ssl-redirect");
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
        table(&backend, json!({"ingress.sampan.dev/timeout-seconds": "30"})),
    );
    assert_eq!(get(&ingress, "shop.example", "/").await.0, 504);
    assert_eq!(get(&ingress, "shop.example", "/cart").await, (200, "late".to_owned()));
}

#[tokio::test]
async fn restrictions_for_other_controllers_are_enforced_or_close_the_route() {
    let backend = Backend::named("web").await;
    for (key, value, status) in [
        ("nginx.ingress.kubernetes.io/auth-type", "basic", 403),
        ("ingress.sampan.dev/filters", "gate", 403),
        ("traefik.ingress.kubernetes.io/router.entrypoints", "websecure", 308),
        ("kubernetes.io/ingress.allow-http", "false", 308),
        ("nginx.ingress.kubernetes.io/proxy-body-size", "1m", 200),
    ] {
        let ingress = start(config(), table(&backend, json!({key: value})));
        assert_eq!(get(&ingress, "shop.example", "/cart").await.0, status, "{key}");
        assert_eq!(get(&ingress, "shop.example", "/").await.0, 200);
    }
}
