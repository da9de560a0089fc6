//! Commands pass over servers of their context that belong to another cluster, or hang.
use harness::test_server::TestServer;
use std::net::TcpListener;

#[test]
fn a_command_goes_on_to_the_next_server() {
    let (server, other) = (TestServer::new(), TestServer::new());
    let [own, foreign] = [&server, &other].map(|server| server.ok("status -o jsonpath={.server}"));
    for command in [
        "member list",
        "create cm a",
        "wait --for=create cm/a",
        "plugin shadow binpack",
        "delete cm a",
    ] {
        server.ok(&format!("{command} --server {foreign},{own}"));
    }
    let status = server.ok(&format!("status --server {foreign},{own}"));
    assert!(!status.contains("Unread"), "{status}");
    // The system accepts its connections, and nothing answers them.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().unwrap();
    server.ok(&format!(
        "get namespaces --request-timeout=4s --server https://{silent},{own}"
    ));
}
