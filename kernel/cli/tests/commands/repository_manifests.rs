//! Test that applies all manifests of the repository twice, also those in its documentation.
use harness::test_server::TestServer;
use serde_json::{Value, json};
use std::{
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
};

/// YAML that is left out: its file or folder, and a part of the text.
const LEFT_OUT: [(&str, &str); 16] = [
    // These are for Helm and for Kubernetes.
    ("kernel/cli/tests/fixtures/import/", ""),
    // A client's file of contexts looks like an object, but no server stores it.
    ("docs/reference/cli.md", "kind: Config\n"),
    // The configuration file of the service.
    ("docs/operations/install.md", "\nlisten: "),
    // The file of a server's flag.
    ("docs/reference/tracing.md", "kind: TracingConfiguration"),
    // Its limits would apply to the other manifests, and some of its fields get warnings.
    ("kernel/cli/tests/fixtures/described.yaml", "kind: LimitRange"),
    // `tests/release/chaos/run` applies it in a cluster of its own, with its placeholders replaced.
    ("tests/release/chaos/workloads.yaml", "kind: Service"),
    // `tests/release/peers/run` applies these objects to a server of its own, and the second file has none.
    ("tests/release/peers/apiserver/objects.yaml", "kind: "),
    ("tests/release/peers/differences.yaml", "reason: "),
    // Its level would apply to the other manifests.
    ("docs/reference/admission.md", "kind: PodSecurityConfiguration"),
    // `described.yaml` has the only objects of these kinds.
    ("docs/reference/nodes.md", "kind: EvictionConfiguration"),
    ("docs/reference/networking.md", "kind: NetworkConfiguration"),
    ("docs/reference/ingress.md", "kind: NetworkConfiguration"),
    // Its kind needs a controller. `gatekeeper.rs` applies it.
    ("docs/reference/gatekeeper.md", "\nkind: NeedsLabel"),
    // Its kinds need their definitions. `data_plane/gateway.rs` applies them.
    ("docs/reference/gateway-api.md", "\nkind: HTTPRoute"),
    // Prometheus' own files.
    ("examples/monitoring/config/prometheus.yml", "\nscrape_configs:"),
    ("examples/monitoring/config/alerts.yml", "\ngroups:"),
];

/// The file with unknown fields on purpose. In all others they are mistakes.
const MISSPELLED: &str = "guestbook.yaml";

/// Adds the files below a directory, without build directories and hidden ones.
fn walk(dir: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let is_left_out = name == "target" || name.to_string_lossy().starts_with('.');
        match entry.file_type() {
            Ok(kind) if kind.is_dir() && !is_left_out => walk(&entry.path(), files),
            Ok(kind) if kind.is_file() => files.push(entry.path()),
            _ => {}
        }
    }
}

/// Returns the YAML blocks of a Markdown text. Empty lines stand for the text before each, so that errors name the
/// right line.
pub fn yaml_blocks(text: &str) -> Vec<String> {
    let begins = |line: &str| {
        let words = line.trim_start().strip_prefix("```").map(str::split_whitespace);
        matches!(words.and_then(|mut words| words.next()), Some("yaml" | "yml"))
    };
    let mut blocks = Vec::new();
    let mut lines = text.lines().enumerate();
    while let Some((number, _)) = lines.find(|(_, line)| begins(line)) {
        let block = lines.by_ref().map(|(_, line)| line);
        let block: Vec<&str> = block.take_while(|line| line.trim() != "```").collect();
        blocks.push(format!("{}{}\n", "\n".repeat(number + 1), block.join("\n")));
    }
    blocks
}

/// Copies each manifest of the repository into a file of the test, and returns the paths.
fn manifests(server: &TestServer) -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut files = Vec::new();
    walk(&root, &mut files);
    files.sort();
    let mut copies = Vec::new();
    for file in files {
        let name = file.strip_prefix(&root).unwrap().display().to_string();
        let read = || fs::read_to_string(&file).unwrap();
        let texts = match file.extension().and_then(OsStr::to_str) {
            Some("yaml" | "yml") => vec![read()],
            Some("md") => yaml_blocks(&read()),
            _ => continue,
        };
        let is_left_out = |text: &str| {
            let is_it = |(path, part): &(&str, &str)| name.starts_with(path) && text.contains(*part);
            LEFT_OUT.iter().any(is_it)
        };
        for text in texts.iter().filter(|text| !is_left_out(text)) {
            let copy = format!("{}-{}", copies.len(), name.replace('/', "-"));
            copies.push(server.file(&copy, text));
        }
    }
    copies
}

/// Returns the stored objects without their status, and of their metadata only the name and the generation.
fn stored(server: &TestServer, files: &str) -> Vec<Value> {
    let list: Value = serde_json::from_str(&server.ok(&format!("get -f {files} -o json"))).unwrap();
    let lasting = |object: &Value| {
        let mut object = object.clone();
        object["metadata"] = json!([object["metadata"]["name"], object["metadata"]["generation"]]);
        object["status"] = Value::Null;
        object
    };
    list["items"].as_array().unwrap().iter().map(lasting).collect()
}

#[test]
fn all_manifests_of_the_repository_are_unchanged_when_applied_again() {
    let server = TestServer::new();
    let files = manifests(&server);
    for part in ["-docs-", "-images-"] {
        assert!(files.iter().any(|file| file.contains(part)), "{part}: {files:?}");
    }
    let files = files.join(",");
    let apply = || {
        let done = server.run(&format!("apply --validate=warn -f {files}"));
        let is_expected = done.err.lines().all(|line| line.contains(MISSPELLED));
        assert!(done.code == 0 && is_expected, "{}", done.err);
        done.out
    };
    let first = apply();
    let known = first.lines().find(|line| !line.ends_with(" created"));
    assert_eq!(known, None, "two manifests have this object: rename one");
    let before = stored(&server, &files);
    assert_eq!(apply(), first.replace(" created\n", " unchanged\n"));
    assert_eq!(stored(&server, &files), before);
}

#[test]
fn the_manifests_of_the_manual_pass_dry_runs() {
    let server = TestServer::new();
    let mut files = manifests(&server);
    // A dry run creates no definitions, which the objects of these pages need. The test above applies them.
    let with_custom_kinds = [
        "custom-resources.md",
        "federation.md",
        "gatekeeper.md",
        "writing-an-operator.md",
    ];
    files.retain(|file| file.contains("-docs-") && !with_custom_kinds.iter().any(|page| file.ends_with(page)));
    let done = server.run(&format!("apply --dry-run=server -f {}", files.join(",")));
    assert!(done.code == 0 && done.err.is_empty(), "{}", done.err);
    assert!(done.out.matches("dry run").count() >= files.len(), "{}", done.out);
}
