//! Tests of `plugin record`, `replay` and `diff`: recorded decisions are replayed and compared with other policies, and
//! a snapshot's pods are placed anew.
use harness::test_server::{TIMEOUT, TestServer, sampan};
use serde_json::Value;
use std::{
    fs,
    io::{BufRead, BufReader, Read},
    os::unix::fs::PermissionsExt,
    process::{Child, Stdio},
    time::{Duration, Instant},
};

/// Creates three small nodes and a large one in two zones, without agents.
fn nodes(stage: &TestServer) {
    for (name, zone) in [("a1", "a"), ("a2", "a"), ("b1", "b"), ("big", "b")] {
        let node = format!(
            "apiVersion: v1\nkind: Node\nmetadata: {{name: {name}, labels: {{topology.kubernetes.io/zone: {zone}}}}}\n"
        );
        let made = stage.feed("create -f -", &node);
        assert_eq!(made.code, 0, "{made:?}");
    }
    ready(stage);
}

/// Marks the nodes as ready. Without agents they count as lost after a while.
fn ready(stage: &TestServer) {
    for (name, cpu) in [("a1", 4), ("a2", 4), ("b1", 4), ("big", 16)] {
        let status = format!(
            "{{\"status\":{{\"allocatable\":{{\"cpu\":\"{cpu}\",\"memory\":\"64Gi\",\"pods\":\"110\"}},\
             \"conditions\":[{{\"type\":\"Ready\",\"status\":\"True\"}}]}}}}"
        );
        stage.ok(&format!(
            "patch node {name} --subresource status --type merge -p {status}"
        ));
    }
}

/// Creates pods with different requests at once.
fn pods(stage: &TestServer, prefix: &str, count: usize) {
    let pod = |n: usize| {
        let milli = 100 + 50 * (n % 5);
        format!(
            "apiVersion: v1\nkind: Pod\nmetadata: {{name: {prefix}-{n:02}}}\nspec:\n  containers:\n  - {{name: c, image: i, \
             resources: {{requests: {{cpu: {milli}m, memory: 64Mi}}}}}}\n---\n"
        )
    };
    let all: String = (0..count).map(pod).collect();
    let made = stage.feed("create -f -", &all);
    assert_eq!(made.code, 0, "{made:?}");
}

/// Waits until the plugin is compiled. Until then the built-in scheduler decides, and there are no explanations.
fn until_decides(stage: &TestServer) {
    pods(stage, "probe", 1);
    stage.until("explain pod probe-00 --scheduling", |output| {
        output.contains("policy scheduler")
    });
}

/// Starts a recording, and returns when it has begun.
fn begin(stage: &TestServer, args: &str) -> Child {
    let mut command = sampan(stage.dir.path());
    command.args(["plugin", "record", "-v"]).args(args.split_whitespace());
    command.env("RUST_LOG", "sampan_commands=info");
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let begun = lines.any(|line| line.unwrap_or_default().contains("recording started"));
    assert!(begun, "it ended before the recording started");
    child
}

/// Returns the output of a recording at its end.
fn end(mut child: Child) -> String {
    let mut output = String::new();
    child.stdout.take().unwrap().read_to_string(&mut output).unwrap();
    assert!(child.wait().unwrap().success(), "{output}");
    output
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

#[test]
fn a_recording_replays_byte_for_byte_and_another_policy_differs() {
    let stage = TestServer::new();
    nodes(&stage);
    until_decides(&stage);
    let file = stage.dir.path().join("run.rec").display().to_string();
    let recording = begin(&stage, &format!("--count 30 -f {file}"));
    ready(&stage);
    pods(&stage, "first", 10);
    stage.ok("delete pod first-03 --grace-period=0 --force");
    stage.ok("cordon a1");
    pods(&stage, "second", 20);
    let output = end(recording);
    assert!(output.contains("30 decisions of default-scheduler"), "{output}");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(
        stage
            .refused(&format!("plugin record -f {file}"))
            .contains("already exists")
    );

    // The same policy, by its name.
    let same = stage.ok(&format!("plugin replay scheduler --from {file} --check"));
    assert!(
        same.contains("scheduler: 30 decisions, all as recorded, byte for byte"),
        "{same}"
    );
    let other = stage.run(&format!("plugin replay binpack --from {file} --check -o wide"));
    assert_eq!(other.code, 1, "{other:?}");
    assert!(
        other.out.contains("differ from the recording") && other.out.contains("default/first-0"),
        "{other:?}"
    );
    let both = json(&stage.ok(&format!(
        "plugin replay scheduler --against binpack --from {file} -o json"
    )));
    assert_eq!(both["replayed"][0]["allTheSame"], true);
    assert_eq!(both["replayed"][1]["allTheSame"], false);
    assert_eq!(both["recording"]["header"]["policy"], "scheduler");
    let figures = both["placedAnew"]["figures"].as_array().unwrap();
    let deviation = |one: &Value| one["cpu"]["deviation"].as_f64().unwrap();
    assert!(deviation(&figures[2]) > 2.0 * deviation(&figures[1]), "{both}");
    // One of the thirty pods was deleted.
    assert_eq!(both["placedAnew"]["pods"], 29, "{both}");
    damaged(&stage, &file);
}

/// Truncated and changed recordings are refused before they are used.
fn damaged(stage: &TestServer, file: &str) {
    let good = fs::read(file).unwrap();
    let place = good.windows(8).position(|part| part == b"\"place\":").unwrap();
    let mut changed = good.clone();
    changed[place + 30] ^= 1;
    let newer = String::from_utf8(good.clone())
        .unwrap()
        .replacen("\"version\":1", "\"version\":7", 1);
    let last = good[..good.len() - 1].iter().rposition(|byte| *byte == b'\n').unwrap();
    for (name, bytes, words) in [
        ("short.rec", &good[..good.len() - 20], "it is cut short"),
        (
            "no-end.rec",
            &good[..last + 1],
            "its last line is not the end of a recording",
        ),
        ("changed.rec", &changed, "it was changed"),
        (
            "newer.rec",
            newer.as_bytes(),
            "version 7, and this build knows version 1",
        ),
        ("empty.rec", b"", "is empty: write it again"),
        ("other.rec", b"PK\x03\x04", "is neither a snapshot nor a recording"),
    ] {
        let path = stage.dir.path().join(name);
        fs::write(&path, bytes).unwrap();
        let refused = stage.refused(&format!("plugin replay scheduler --from {}", path.display()));
        assert!(refused.contains(words) && refused.contains(name), "{name}: {refused}");
    }
    let refused = stage.refused(&format!("plugin replay none.wasm --from {file}"));
    assert!(
        refused.contains("neither a plugin file nor one of scheduler, spread, binpack"),
        "{refused}"
    );
}

/// Creates and deletes pods until the shadow has placed one elsewhere. Its compilation has a low priority and may take
/// a while, in which the nodes must not become full.
fn until_shadow_differs(stage: &TestServer) {
    let end = Instant::now() + TIMEOUT;
    for wave in 0.. {
        ready(stage);
        pods(stage, &format!("more{wave}"), 4);
        let diff = json(&stage.ok("plugin diff binpack --live -o json"));
        if diff["decisions"]["otherwise"].as_u64() > Some(0) {
            return;
        }
        assert!(Instant::now() < end, "the shadow does not decide: {diff}");
        let names: Vec<String> = (0..4).map(|n| format!("more{wave}-{n:02}")).collect();
        stage.ok(&format!("delete pod {} --force", names.join(" ")));
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn snapshots_are_replayed_and_shadow_plugins_compared() {
    let stage = TestServer::new();
    nodes(&stage);
    until_decides(&stage);
    ready(&stage);
    pods(&stage, "web", 24);
    stage.until("get pods -o jsonpath={.items[*].spec.nodeName}", |nodes| {
        nodes.split_whitespace().count() == 25
    });
    let file = stage.dir.path().join("now.snap").display().to_string();
    stage.ok(&format!("snapshot save {file}"));
    let output = stage.ok(&format!("plugin replay spread --from {file} --against binpack"));
    assert!(
        output.contains("All 25 pods placed anew") && output.contains("nodes in use"),
        "{output}"
    );
    assert!(output.contains("of 25 pods are on another node"), "{output}");
    let both = json(&stage.ok(&format!("plugin replay spread --from {file} --against binpack -o json")));
    let figures = both["placedAnew"]["figures"].as_array().unwrap();
    let [now, spread, binpack] = figures.as_slice() else {
        panic!("{both}")
    };
    for one in [now, spread, binpack] {
        assert_eq!((&one["placed"], &one["waiting"]), (&25.into(), &0.into()), "{both}");
        assert_eq!(one["zones"], 2);
    }
    assert!(spread["usedNodes"].as_u64() > binpack["usedNodes"].as_u64(), "{both}");
    let deviation = |one: &Value| one["cpu"]["deviation"].as_f64().unwrap();
    assert!(deviation(binpack) > deviation(spread), "{both}");
    assert_eq!(
        both["pods"][0]["name"], "default/probe-00",
        "pods are in the order of their creation"
    );
    // Replaying is deterministic.
    let again = json(&stage.ok(&format!("plugin replay spread --from {file} --against binpack -o json")));
    assert_eq!(again["pods"], both["pods"]);
    let nobody = stage.refused(&format!("plugin replay spread --from {file} --slot mine"));
    assert!(
        nobody.contains("it has no pods of the scheduler \"mine\": its pods name default-scheduler"),
        "{nobody}"
    );
    let check = stage.refused(&format!("plugin replay spread --from {file} --check"));
    assert!(check.contains("a snapshot has no decisions"), "{check}");

    assert!(stage.refused("plugin diff binpack").contains("is not a shadow"));
    stage.ok("plugin shadow binpack");
    until_shadow_differs(&stage);
    let text = stage.ok("plugin diff binpack -o wide");
    assert!(
        text.contains("Active:       scheduler") && text.contains("elsewhere"),
        "{text}"
    );
    assert!(
        text.contains("default/more") && text.contains("pods placed anew"),
        "{text}"
    );
    let live = json(&stage.ok("plugin diff binpack --live -o json"));
    assert!(
        live["placedAnew"].is_null() && live["decisions"]["otherwise"].as_u64() > Some(0),
        "{live}"
    );
    assert!(stage.ok("plugin describe binpack").contains("decisions differed"));
}
