//! The subresource `proxy` of pods, Services and nodes, and the rights that streams need.
use super::POD;
use crate::kubernetes_api::clients::Clients;
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
};

pub fn check(clients: &Clients) {
    pods_and_services(clients);
    nodes(clients);
    rights(clients);
}

fn pods_and_services(clients: &Clients) {
    clients.ok("expose pod web --port 80 --target-port http");
    let service = "/api/v1/namespaces/default/services/web:80/proxy";
    let page = clients.until(&format!("get --raw {service}/"), |page| !page.is_empty());
    assert_eq!(page, format!("<a href=\"{service}/next\">next</a>\n"));
    for name in ["web", "web:8080", "http:web:http"] {
        assert!(
            clients.get(&format!("{POD}/{name}/proxy/")).body.contains("next"),
            "{name}"
        );
    }
    let redirect = |path: &str, code, to: &str| {
        let reply = clients.get(&format!("{service}{path}"));
        assert!(
            reply.code == code && reply.head.contains(&format!("location: {service}{to}")),
            "{reply:?}"
        );
    };
    redirect("?a=b", 301, "/?a=b");
    redirect("/dir", 302, "/dir/");
    assert_eq!(clients.get(&format!("{service}/missing")).code, 404);
    let seen = clients
        .http(
            "POST",
            &format!("{service}/cgi-bin/env?a=%2F"),
            &["X-Remote-User: root", "X-Own: 1"],
            "sent",
        )
        .body;
    for part in ["REQUEST_METHOD=POST", "QUERY_STRING=a=%2F", "HTTP_X_OWN=1", "\nsent"] {
        assert!(seen.contains(part), "{part}: {seen}");
    }
    assert!(!seen.contains("X_REMOTE"), "{seen}");
    let refusal = |path: &str| clients.get(&format!("/api/v1/{path}/proxy/"));
    assert!(
        refusal("namespaces/default/pods/web:8081")
            .message(503)
            .contains("cannot connect to port 8081")
    );
    assert!(
        refusal("namespaces/default/pods/https:web:8080")
            .message(503)
            .contains("error trying to reach service")
    );
    assert!(
        refusal("namespaces/default/services/web:81")
            .message(503)
            .contains("no endpoints available")
    );
    assert!(refusal("nodes/n1:name").message(400).contains("use its number"));
}

fn nodes(clients: &Clients) {
    let address = clients.ok(r#"get node n1 -o jsonpath={.status.addresses[?(@.type=="InternalIP")].address}"#);
    // The first is the one for pods.
    let listener = TcpListener::bind((address.rsplit(' ').next().unwrap(), 0)).unwrap();
    let path = format!("/api/v1/nodes/n1:{}/proxy/a%2Fb", listener.local_addr().unwrap().port());
    std::thread::spawn(move || {
        let (stream, _) = listener.accept().unwrap();
        let head: Vec<_> = BufReader::new(&stream)
            .lines()
            .map(Result::unwrap)
            .take_while(|line| !line.is_empty())
            .collect();
        write!(&stream, "HTTP/1.0 418 Teapot\r\n\r\n{}", head.join("\n")).unwrap();
    });
    let reply = clients.http(
        "GET",
        &path,
        &["Impersonate-User: root", "Impersonate-Group: system:masters"],
        "",
    );
    assert!(
        reply.code == 418 && reply.body.starts_with("GET /a%2Fb HTTP/1.1"),
        "{reply:?}"
    );
    assert!(!reply.body.contains("impersonate"), "{reply:?}");
}

/// A right to one proxy, with one verb, gives nothing else.
fn rights(clients: &Clients) {
    clients.ok("create role visitor --verb get --resource services/proxy,pods");
    clients.ok("create rolebinding visitor --role visitor --user visitor");
    let code = |method, path: &str| {
        let path = format!("/api/v1/namespaces/default/{path}/proxy/");
        clients.http(method, &path, &["Impersonate-User: visitor"], "").code
    };
    assert_eq!(
        [
            code("GET", "services/web"),
            code("POST", "services/web"),
            code("GET", "pods/web")
        ],
        [200, 403, 403]
    );
    for (args, subresource) in [
        ("logs web", "log"),
        ("exec web -- true", "exec"),
        ("port-forward web :80", "portforward"),
    ] {
        let error = clients.refused(&format!("--as visitor {args}"), "");
        assert!(error.contains(&format!("\"pods/{subresource}\"")), "{error}");
    }
}
