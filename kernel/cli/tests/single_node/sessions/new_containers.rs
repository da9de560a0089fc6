//! The cases of `run` and `debug`.
use super::{
    IMAGE,
    client::{Client, echoes},
    refused, script,
};
use harness::{cluster::Cluster, registry, tools::have};
use rustix::process::Signal;
use serde_json::json;

const NO_GRACE: &str = r#"--overrides={"spec":{"terminationGracePeriodSeconds":0}}"#;

pub fn run(cluster: &Cluster) {
    let run = format!("run {IMAGE} --rm --restart=Never");
    echoes(cluster, &format!("{run} -qi filter -- cat"));
    // The container writes, and perhaps ends, before the client attaches.
    for (name, rest) in [("short", "exit 3"), ("long", "cat; exit 3")] {
        let done = script(
            cluster,
            &format!("{run} -i {name} --env=A=b=c"),
            &format!("echo $A; echo -n more; {rest}"),
        );
        assert_eq!((done.code, &*done.out), (3, "b=c\nmore"), "{done:?}");
        // A slow start is reported, too.
        let lines = done
            .err
            .split_inclusive('\n')
            .filter(|line| !line.starts_with("Waiting: "));
        assert_eq!(
            String::from_iter(lines),
            format!("pod default/{name} terminated (Error)\npod \"{name}\" deleted\n")
        );
    }
    refused(
        cluster,
        &format!("{run} --attach broken --command nope"),
        "no such program",
    );
    let mut client = Client::on_terminal(cluster, &format!("{run} {NO_GRACE} -it shell --port=80 --expose"));
    client.expect("# ");
    cluster.ok("get service shell");
    client.signal(Signal::TERM);
    assert_eq!(client.exit_code(), 143);
    assert!(client.has_line_editing(), "the terminal is still raw");
    cluster.until("get pods,services -l run -o name", str::is_empty);
}

pub fn ephemeral(cluster: &mut Cluster) {
    cluster.ok("create secret generic key --from-literal=KEY=secret");
    let custom = cluster.file("custom.yaml", "envFrom: [{secretRef: {name: key}}]");
    let done = cluster.feed(
        &format!("debug web {IMAGE} -i --custom={custom}"),
        "echo $HOSTNAME $KEY $$; exit 4",
    );
    assert_eq!((done.code, &*done.out), (4, "web secret 1\n"), "{done:?}");
    let mut client = Client::on_terminal(cluster, &format!("debug web {IMAGE} -it -c second --target=main"));
    client.expect("# ");
    client.send("cat /proc/1/root/tmp/site/-renamed\n");
    client.expect("content");

    // The next agent finds both containers as they were.
    cluster.kill();
    assert_eq!(client.exit_code(), 1);
    cluster.again();
    cluster.until("exec web -c second -- ps", |list| list.contains("sleep 600"));
    cluster.ok("wait pod/web --for=condition=Ready --timeout=60s");
    let mut pod = cluster.list("pod web").remove(0);
    let statuses = &pod["status"]["ephemeralContainerStatuses"];
    assert_eq!(statuses[0]["state"]["terminated"]["exitCode"], 4, "{statuses}");
    assert!(
        statuses[1]["state"]["running"].is_object() && statuses[1]["restartCount"] == 0,
        "{statuses}"
    );
    assert!(cluster.ok("logs web -c second").contains("cat /proc/1"));

    refused(cluster, &format!("debug web {IMAGE} -c main"), "is a duplicate");
    refused(
        cluster,
        &format!("debug web {IMAGE} --target=nope"),
        "is not a container",
    );
    cluster.file("custom.yaml", "ports: [{containerPort: 80}]");
    refused(
        cluster,
        &format!("debug web {IMAGE} --custom={custom}"),
        "declares no ports",
    );
    refused(
        cluster,
        r#"patch pod web -p {"spec":{"ephemeralContainers":null}}"#,
        "may not be changed or removed",
    );
    pod["metadata"] = json!({"name": "other"});
    assert!(
        cluster
            .feed("create -f -", &pod.to_string())
            .err
            .contains("cannot be set on create")
    );
}

pub fn copies_and_nodes(cluster: &Cluster) {
    let done = cluster.feed(
        "debug web --copy-to=copy --replace -i -c main -- sh",
        "echo $HOSTNAME $A",
    );
    assert_eq!((done.code, &*done.out), (0, "copy a\n"), "{done:?}");
    cluster.until("exec copy -c cat -- ps -o user", |list| list.contains('7'));
    cluster.until("get pods -l app=web -o name", str::is_empty);
    let file = cluster.file("of-node", "on the node");
    let done = cluster.feed(&format!("debug node/n1 {IMAGE} -i"), &format!("cat /host{file}"));
    assert_eq!((done.code, &*done.out), (0, "on the node"), "{done:?}");
}

/// A program that repeats its input in upper case, and whose exit code says whether it has a terminal.
const UPPER: &str = "#include <ctype.h>\n#include <stdio.h>\n#include <unistd.h>
int main(void) { for (int c; (c = getchar()) != EOF;) putchar(toupper(c)); return isatty(0); }";

pub fn wasm(cluster: &Cluster) {
    if !have(&["clang", "wasm-ld", "/usr/lib/wasm32-wasi/libc.a"]) {
        return;
    }
    let (source, module) = (cluster.file("upper.c", UPPER), cluster.file("upper.wasm", ""));
    registry::run("clang", &["--target=wasm32-wasi", "-O1", "-o", &module, &source]);
    cluster.ok(&format!("image build {module} -t upper:1"));
    let run = "run --image=upper:1 --image-pull-policy=Never --restart=Never -i";
    let done = cluster.feed(&format!("{run} piped"), "ahoy\n");
    assert_eq!((done.code, &*done.out), (0, "AHOY\n"), "{done:?}");
    let mut client = Client::on_terminal(cluster, &format!("{run} -t upper"));
    client.send("ahoy\n");
    client.expect("AHOY");
    refused(cluster, "exec upper -- ls", "a Wasm container has no programs");
    refused(
        cluster,
        &format!("debug upper {IMAGE} -i --target=upper"),
        "has no process namespace",
    );
    assert_eq!(
        cluster.feed(&format!("debug upper {IMAGE} -i"), "echo $HOSTNAME").out,
        "upper\n"
    );
    client.send("\x04");
    assert_eq!(client.exit_code(), 1);
}
