//! `--contexts`, `--all-contexts` and the dashboard, with two clusters whose custom kinds differ.
use harness::test_server::{TIMEOUT, TestServer, sampan};
use sampan_session::contexts::{Access, Contexts};
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    process::{Child, Stdio},
    sync::mpsc::{self, Receiver},
};

#[test]
fn two_clusters_are_one_view() {
    let start = |name| TestServer::with(tempfile::tempdir().unwrap(), &["--no-agent", "--cluster-name", name]);
    let (east, mut west) = (start("east"), start("west"));
    let contexts = Contexts::load(&west.dir.path().join("config")).unwrap();
    let access = contexts.access(None).unwrap();
    add_context(&east, &access);
    east.ok("config use-context east");

    writes_say_where(&east, &west);
    reads_name_the_cluster(&east);
    each_cluster_has_its_own_kinds(&east, &west);
    watches_go_on(&east, &west);
    mistakes_change_nothing(&east);

    // The system accepts its connections, and nothing answers them.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let hung = Access {
        context: "hung".to_owned(),
        server: format!("https://{}", silent.local_addr().unwrap()),
        ..access
    };
    add_context(&east, &hung);
    the_dashboard_has_all_contexts(&east);
    west.kill();
    clusters_that_are_away_hide_no_other(&east);
}

fn add_context(server: &TestServer, access: &Access) {
    let path = server.dir.path().join("config");
    let mut contexts = Contexts::load(&path).unwrap();
    contexts.put(access);
    contexts.save(&path).unwrap();
}

/// The lines of clusters that write side by side have no order.
fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

/// Returns the first two words of each line.
fn heads(table: &str) -> Vec<String> {
    let head = |line: &str| line.split_whitespace().take(2).collect::<Vec<_>>().join(" ");
    table.lines().map(head).collect()
}

fn config_map(name: &str, size: &str) -> String {
    let metadata = json!({"name": name, "labels": {"app": "shop"}});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"size": size}}).to_string()
}

fn writes_say_where(east: &TestServer, west: &TestServer) {
    let applied = east.feed("apply -f - --all-contexts", &config_map("m", "10"));
    let expected = ["[east] configmap/m created", "[west] configmap/m created"];
    assert_eq!(sorted(&applied.out), expected, "{applied:?}");
    let diff = || east.feed("diff -f - --all-contexts", &config_map("m", "10"));
    assert_eq!(diff().code, 0);
    assert_eq!(west.feed("apply -f -", &config_map("m", "9")).code, 0);
    let differs = diff();
    assert_eq!((differs.code, differs.err.as_str()), (1, ""));
    assert!(differs.out.contains("--- LIVE/west:v1.ConfigMap.default.m\n") && !differs.out.contains("east:"));

    west.ok("create configmap old");
    let deleted = east.run("delete cm old --all-contexts --ignore-not-found");
    assert_eq!(deleted.out, "[west] configmap \"old\" deleted\n");
    assert_eq!((deleted.code, deleted.err.as_str()), (0, "[east] nothing to delete\n"));
}

fn reads_name_the_cluster(east: &TestServer) {
    let get = |flags: &str| east.ok(&format!("get cm m --contexts east,west,east {flags}"));
    assert_eq!(heads(&get("")), ["CLUSTER NAME", "east m", "west m"]);
    assert_eq!(heads(&get("--sort-by=.data.size --no-headers")), ["west m", "east m"]);
    assert_eq!(get("-o name"), "east configmap/m\nwest configmap/m\n");
    assert_eq!(get("-o jsonpath={.items[*].context}"), "east west");
    let columns = get("-o custom-columns=SIZE:.data.size");
    assert_eq!(columns, "CLUSTER   SIZE\neast      10\nwest      9\n");
    let list: Value = serde_json::from_str(&get("-o json")).unwrap();
    let item = &list["items"][1];
    assert_eq!((&item["context"], &item["data"]["size"]), (&json!("west"), &json!("9")));
    assert_eq!(get("-o yaml").matches("kind: List\n").count(), 1);

    let status = east.ok("status --all-contexts -o jsonpath={.items[*].cluster}");
    assert_eq!(status, "east west");
    assert_eq!(east.ok("status --all-contexts").matches(" 1/1 ").count(), 2);
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}});
    let event = json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": "e"}, "type": "Warning", "reason": "Full",
        "involvedObject": {"kind": "ConfigMap", "namespace": "default", "name": "m"}});
    let applied = east.feed("apply -f - --all-contexts", &format!("{node}\n---\n{event}\n"));
    assert_eq!(applied.code, 0, "{applied:?}");
    let top = east.ok("top nodes --all-contexts");
    assert_eq!(sorted(&heads(&top).join("\n")), ["CLUSTER NAME", "east n1", "west n1"]);
    let events = east.ok("events --for=cm/m --all-contexts -o name");
    assert_eq!(sorted(&events), ["east event/e", "west event/e"]);
    let missing = east.refused("logs web --all-contexts");
    assert!(missing.contains("[west] Error from server (NotFound)"), "{missing}");
}

/// Returns the definition of a kind with one column, and an object of it.
fn definition(kind: &str, column: &str) -> String {
    let plural = format!("{}s", kind.to_lowercase());
    let version = json!({"name": "v1", "served": true, "storage": true,
        "additionalPrinterColumns": [{"name": column, "type": "string", "jsonPath": ".kind"}],
        "schema": {"openAPIV3Schema": {"type": "object"}}});
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.example.com")},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": plural, "kind": kind}, "versions": [version]}});
    let object = json!({"apiVersion": "example.com/v1", "kind": kind, "metadata": {"name": "a"}});
    format!("{definition}\n---\n{object}\n")
}

fn each_cluster_has_its_own_kinds(east: &TestServer, west: &TestServer) {
    for (server, flags, kind, column) in [
        (east, "--all-contexts", "Gadget", "Both"),
        (east, "", "Widget", "Color"),
        (west, "", "Widget", "Shape"),
        (west, "", "Gear", "Teeth"),
    ] {
        let applied = server.feed(&format!("apply -f - {flags}"), &definition(kind, column));
        assert_eq!(applied.code, 0, "{applied:?}");
    }
    let gadgets = east.ok("get gadgets --all-contexts");
    assert_eq!(heads(&gadgets), ["CLUSTER NAME", "east a", "west a"]);
    let widgets = east.ok("get widgets --all-contexts");
    assert!(
        widgets.contains("COLOR\neast ") && widgets.contains("SHAPE\nwest "),
        "{widgets}"
    );
    let gears = east.run("get gears --all-contexts -o name");
    assert_eq!((gears.code, gears.out.as_str()), (1, "west gear.example.com/a\n"));
    assert!(gears.err.starts_with("[east] error: no resource type"), "{gears:?}");
}

/// A command that runs until it is dropped.
pub struct Running {
    process: Child,
    lines: Receiver<String>,
}

impl Running {
    pub fn start(server: &TestServer, args: &str) -> Self {
        let mut command = sampan(server.dir.path());
        command.args(args.split_whitespace()).stdout(Stdio::piped());
        let (sender, lines) = mpsc::channel();
        let process = command.spawn().unwrap();
        let mut running = Running { process, lines };
        let output = BufReader::new(running.process.stdout.take().unwrap());
        std::thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.send(line))
        });
        running
    }

    pub fn line(&self) -> String {
        self.lines.recv_timeout(TIMEOUT).unwrap()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn watches_go_on(east: &TestServer, west: &TestServer) {
    let watch = Running::start(east, "get cm -l app=shop -w --all-contexts");
    let first = [watch.line(), watch.line(), watch.line()].join("\n");
    assert_eq!(sorted(&heads(&first).join("\n")), ["CLUSTER NAME", "east m", "west m"]);
    for (server, expected) in [(west, "west new"), (east, "east new")] {
        assert_eq!(server.feed("apply -f -", &config_map("new", "1")).code, 0);
        assert_eq!(heads(&watch.line()), [expected]);
    }
}

fn mistakes_change_nothing(east: &TestServer) {
    for (flags, part) in [
        ("--contexts east,wset", "context \"wset\" does not exist"),
        ("--contexts=", "empty name"),
        ("--all-contexts --context east", "cannot be used with --context"),
    ] {
        let error = east.refused(&format!("delete cm m {flags}"));
        assert!(error.contains(part), "{error}");
    }
    east.ok("get cm m --all-contexts");
}

/// Makes a call of the dashboard's page, and returns the lines of the response.
pub fn post(url: &str, call: &Value) -> impl Iterator<Item = Value> + use<> {
    let (address, token) = url.strip_prefix("http://").unwrap().split_once("/#token=").unwrap();
    // HTTP/1.0 has no chunks, so the lines after the headers are those of the body.
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let body = call.to_string();
    let headers = format!(
        "Host: {address}\r\nAuthorization: Bearer {token}\r\nContent-Length: {}",
        body.len()
    );
    write!(stream, "POST /api HTTP/1.0\r\n{headers}\r\n\r\n{body}").unwrap();
    let lines = BufReader::new(stream).lines().map(Result::unwrap);
    let body = lines.skip_while(|line| !line.is_empty()).skip(1);
    body.map(|line| serde_json::from_str::<Value>(&line).unwrap())
}

fn the_dashboard_has_all_contexts(east: &TestServer) {
    let dashboard = Running::start(east, "dashboard");
    let url = dashboard.line();
    let post = |call: Value| post(&url, &call);
    let names = post(json!({"call": "contexts"})).next().unwrap();
    assert_eq!(names, json!(["east", "west", "hung"]));
    for name in ["east", "west"] {
        let mut summaries = post(json!({"call": "summaries"}));
        let summary = summaries
            .find(|summary| summary["name"] == name && summary["verdict"] != "loading")
            .unwrap();
        assert_eq!(summary["counts"]["nodes"]["all"], 1, "{summary}");
    }
    for (context, has_gears) in [("east", false), ("west", true)] {
        let described = post(json!({"call": "context", "context": context})).next().unwrap();
        assert_eq!(described.to_string().contains("\"Gear\""), has_gears, "{context}");
    }
}

fn clusters_that_are_away_hide_no_other(east: &TestServer) {
    // The row comes while the request to `hung` still waits.
    let watch = Running::start(east, "get cm m -w --no-headers --contexts hung,east");
    assert_eq!(heads(&watch.line()), ["east m"]);
    let deleted = east.run("delete cm m --all-contexts --request-timeout=4s");
    assert_eq!(
        (deleted.code, deleted.out.as_str()),
        (1, "[east] configmap \"m\" deleted\n")
    );
    for part in [
        "[west] error: the connection",
        "[hung] error: ",
        "error: failed in 2 of 3 contexts: west, hung\n",
    ] {
        assert!(deleted.err.contains(part), "{deleted:?}");
    }
    let list = east.run("get cm new --contexts west,east -o jsonpath={.items[*].context}");
    assert_eq!((list.code, list.out.as_str()), (1, "east"));
    let diff = east.feed("diff -f - --contexts west,east", &config_map("m", "1"));
    assert!(diff.code == 2 && diff.out.contains("MERGED/east:"), "{diff:?}");
}
