//! Checks the repository's rules: imports follow the table, files have a module header and are short, and names say
//! something.
#![allow(clippy::expect_used)] // A panic here is the test failing.

use std::{
    path::{Path, PathBuf},
    process::Command,
};
use tidy::{json_paths, manual, reference};

fn none(rule: &str, found: Vec<String>) {
    assert!(found.is_empty(), "{rule}:\n  {}", found.join("\n  "));
}

fn cargo(arguments: &[&str], rustflags: &str) -> String {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(tidy::root()).env("RUSTFLAGS", rustflags);
    // For `--unit-graph`.
    cargo.env("RUSTC_BOOTSTRAP", "1");
    let output = cargo.args(arguments).arg("--offline").output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("cargo prints text")
}

fn metadata() -> serde_json::Value {
    metadata_of("Cargo.toml")
}

fn metadata_of(manifest: &str) -> serde_json::Value {
    let printed = cargo(
        &[
            "metadata",
            "--format-version=1",
            "--no-deps",
            "--manifest-path",
            manifest,
        ],
        "",
    );
    serde_json::from_str(&printed).expect("cargo metadata prints JSON")
}

#[test]
fn imports_follow_the_table() {
    none(
        "the table does not allow these imports",
        tidy::forbidden_imports(&metadata()),
    );
}

#[test]
fn the_client_imports_no_crate_of_nodes() {
    let of_nodes = |package| {
        let tree = cargo(&["tree", "--package", package, "--edges=no-dev", "--prefix=none"], "");
        let found = tree.lines().filter(|line| line.contains("/kernel/node/"));
        Vec::from_iter(found.map(str::to_owned))
    };
    assert!(!of_nodes("sampan").is_empty());
    none("reach these through the trait `Binary`", of_nodes(tidy::CLIENT));
}

#[test]
fn sibling_modules_import_each_other_one_way() {
    none("break these circles", tidy::all_circles(&tidy::sources(&tidy::root())));
    let circle = [
        ("lib.rs", "pub use a::A;"),
        ("a.rs", "use crate::{b::{self, B}, c};"),
        ("b/mod.rs", "mod inner;"),
        ("b/inner.rs", "fn new() -> crate::A {}"),
        ("c.rs", "// Unlike crate::a::A."),
    ];
    let circle = circle.map(|(name, text)| (std::path::Path::new("src").join(name), text.to_owned()));
    assert_eq!(tidy::all_circles(&circle), ["src: a imports b", "src: b imports a"]);
}

#[test]
fn the_tests_of_one_crate_get_the_features_of_the_workspace() {
    none(
        "add workspace-hack to the dev-dependencies of these",
        tidy::without_workspace_hack(&metadata()),
    );
    let tree = |selection| {
        let arguments = ["tree", selection, "--prefix=none", "--format={p} {f}"];
        cargo(&arguments, "--cfg workspace_hack")
    };
    none(
        "tests/support/workspace-hack must depend on what asks for these features",
        tidy::other_features(&tree("--workspace"), &tree("--package=workspace-hack")),
    );
}

#[test]
fn a_release_compiles_each_crate_once_and_has_no_symbols() {
    let graph = cargo(&["build", "--release", "--unit-graph", "-Zunstable-options"], "");
    let graph: serde_json::Value = serde_json::from_str(&graph).expect("cargo prints JSON");
    let units = graph["units"].as_array().expect("a graph has units");
    let of_kind = |kind| units.iter().filter(move |unit| unit["target"]["kind"][0] == kind);
    let mut seen = std::collections::HashSet::new();
    let libraries = of_kind("lib").map(|unit| unit["pkg_id"].to_string());
    none(
        "build scripts and the binary must have the same profile for these",
        libraries.filter(|id| !seen.insert(id.clone())).collect(),
    );
    let strips = Vec::from_iter(of_kind("bin").map(|unit| &unit["profile"]["strip"]["resolved"]["Named"]));
    assert_eq!(strips, ["symbols"]);
}

#[test]
fn the_kernel_and_the_plugins_share_only_the_model() {
    for manifest in ["Cargo.toml", "plugins/Cargo.toml"] {
        none(
            "a library of both belongs into plugins/model",
            tidy::imports_past_the_model(&metadata_of(manifest)),
        );
    }
    for home in ["/x/kernel/api/Cargo.toml", "/x/plugins/model/pod-model/Cargo.toml"] {
        let example = serde_json::json!({"packages": [{"manifest_path": home,
            "dependencies": [{"path": "/x/plugins/libraries/workload"}, {"path": "/x/plugins/model/label-selector"}]}]});
        assert_eq!(tidy::imports_past_the_model(&example).len(), 1);
    }
}

#[test]
fn the_kernel_compiles_no_file_of_the_plugins() {
    let root = tidy::root();
    let attribute = "#[path = \"../../../plugins/sdk/src/time.rs\"]";
    let example = (root.join("kernel/api/src/lib.rs"), attribute.to_owned());
    assert_eq!(tidy::paths_into_plugins(&root, &[example]).len(), 1);
    none(
        "code of both belongs into a library in plugins/model",
        tidy::paths_into_plugins(&root, &tidy::sources(&root)),
    );
}

#[test]
fn every_file_has_a_module_header() {
    none(
        "open each file with //!",
        tidy::without_purpose(&tidy::sources(&tidy::root())),
    );
}

#[test]
fn modules_cite_the_invariants_that_they_keep() {
    let root = tidy::root();
    none(
        "cite these in the header",
        manual::uncited_invariants(&root, &tidy::texts(&root)),
    );
}

#[test]
fn links_lead_to_pages_and_the_index_has_them_all() {
    let root = tidy::root();
    let files = tidy::texts(&root);
    none("these links lead nowhere", manual::broken_links(&root, &files));
    none("these pages do not exist", manual::missing_pages(&root, &files));
    none("add these to docs/README.md", manual::not_in_index(&root, &files));
}

#[test]
fn the_pages_for_tasks_name_no_source() {
    let root = tidy::root();
    let files = tidy::texts(&root);
    none(
        "move these to docs/internals",
        manual::source_paths_in_tasks(&root, &files),
    );
}

#[test]
fn files_are_short() {
    none("split these files", tidy::too_long(&tidy::sources(&tidy::root())));
}

#[test]
fn names_say_something() {
    none("rename these", tidy::badly_named(&tidy::sources(&tidy::root())));
}

#[test]
fn names_are_standard_terms() {
    none(
        "rename these to the term that Kubernetes, Raft, Linux or tokio use",
        tidy::metaphors(&tidy::sources(&tidy::root())),
    );
}

#[test]
fn module_headers_say_what_the_module_is() {
    none(
        "say what the module is or does, with a subject that can be pointed at",
        tidy::vague_headers(&tidy::sources(&tidy::root())),
    );
}

#[test]
fn http_connections_come_from_the_library() {
    let root = tidy::root();
    let example = (
        root.join("kernel/cli/src/a.rs"),
        "use hyper::server::conn::http1;".to_owned(),
    );
    assert_eq!(tidy::bare_hyper(&root, &[example]).len(), 1);
    none(
        "use sampan-http in these",
        tidy::bare_hyper(&root, &tidy::sources(&root)),
    );
}

#[test]
fn skips_are_reported() {
    none(
        "use `test_support::skip!`, since libtest hides what a passing test prints",
        tidy::hidden_skips(&tidy::sources(&tidy::root())),
    );
}

#[test]
fn tests_check_the_programs_that_they_start() {
    let root = tidy::root();
    let example = (root.join("kernel/cli/tests/a.rs"), r#"Command::new("helm")"#.to_owned());
    assert_eq!(tidy::unchecked_programs(&root, &[example]).len(), 1);
    none(
        "use `have` and `command` of `test_support::programs`",
        tidy::unchecked_programs(&root, &tidy::sources(&root)),
    );
}

#[test]
fn tests_share_code_through_libraries() {
    let root = tidy::root();
    let example = (root.join("kernel/cli/tests/a.rs"), "#[path = \"b.rs\"]".to_owned());
    assert_eq!(tidy::path_attributes(&root, &[example]).len(), 1);
    none(
        "move the shared code to `tests/support/harness`",
        tidy::path_attributes(&root, &tidy::sources(&root)),
    );
}

#[test]
fn a_crate_has_the_test_programs_that_it_needs() {
    let empty = serde_json::json!({"kind": ["lib"], "src_path": "/x/src/lib.rs", "test": true});
    let example = serde_json::json!({"packages": [{"targets": [empty, {"kind": ["test"]}, {"kind": ["test"]}]}]});
    assert_eq!(tidy::wrong_test_programs(&example, &[]).len(), 2);
    let sources = tidy::sources(&tidy::root());
    none(
        "correct the manifests of these",
        tidy::wrong_test_programs(&metadata(), &sources),
    );
    for manifest in ["plugins/Cargo.toml", "images/Cargo.toml"] {
        let mut found = tidy::wrong_test_programs(&metadata_of(manifest), &sources);
        found.retain(|advice| advice.ends_with("`test = true`"));
        none("the tests of these do not run", found);
    }
}

#[test]
fn api_and_state_are_sans_io() {
    let root = tidy::root();
    none("give these as inputs", tidy::not_sans_io(&root, &tidy::sources(&root)));
}

#[test]
fn paths_into_json_name_fields_that_exist() {
    let root = tidy::root();
    let files = tidy::texts(&root);
    let types = json_paths::Types::read(&root, &files).expect("the definitions are YAML");
    let list = std::fs::read_to_string(root.join(json_paths::FORMATS)).expect("the file exists");
    none(
        &format!(
            "correct these names, or for a format without a schema {}",
            json_paths::FORMATS
        ),
        json_paths::unknown_names(&root, &files, &types, &list),
    );
    let code = r#"// pod["comment"]
        (pod["spec"]["containers"][0]["image"], pod["metadata"]["labels"]["any"], claims["exp"], f(&["list"]));
        pod["nodeNmae"];
        pod["status"]["nodeName"];
        spec["containers"]["image"];
        set["spec"]["selector"].get("matchLabel");
        text(pod, "/containers/0/imag");
        policy["placement"]["clusterAfinity"];
        claims["esp"];"#;
    let example = [(root.join("kernel/jwt.rs"), code.to_owned())];
    let found = json_paths::unknown_names(&root, &example, &types, "JWT: jwt gone\n  exp iat\nOther: oci\n  esp");
    let expected = [
        r#"kernel/jwt.rs:3: .nodeNmae has no field "nodeNmae"; the nearest is "nodeName""#,
        r#"kernel/jwt.rs:4: .status.nodeName has no field "nodeName""#,
        r#"kernel/jwt.rs:5: .spec.containers.image has no field "image""#,
        r#"kernel/jwt.rs:6: .spec.selector.matchLabel has no field "matchLabel"; the nearest is "matchLabels""#,
        r#"kernel/jwt.rs:7: .containers[].imag has no field "imag"; the nearest is "image""#,
        r#"kernel/jwt.rs:8: .placement.clusterAfinity has no field "clusterAfinity"; the nearest is "clusterAffinity""#,
        r#"kernel/jwt.rs:9: .esp has no field "esp"; the nearest is "exp""#,
        "JWT: gone is unused",
        "JWT: iat is unused",
        "Other: oci is unused",
        "Other: esp is unused",
    ];
    let is_expected = found.iter().zip(expected).all(|(line, start)| line.starts_with(start));
    assert!(is_expected && found.len() == expected.len(), "{found:#?}");
}

#[test]
fn each_honoured_field_of_a_pod_names_its_test() {
    let root = tidy::root();
    let read = |name: &str| std::fs::read_to_string(root.join(tidy::POD_DIR).join(name)).expect("the file exists");
    let (table, list) = ([read("schema.txt"), read("volumes.txt")].concat(), read("tests.txt"));
    let tests = tidy::test_names(&root, &tidy::sources(&root));
    none(
        &format!("correct {}/tests.txt", tidy::POD_DIR),
        tidy::untested_pod_fields(&table, &list, &tests),
    );
    let table = "PodSpec: A spec.\n  a  [Item] | A.\n  b  bool | B. | refused: no\nItem: An item.\n  c!  bool | C.";
    assert_eq!(
        tidy::untested_pod_fields(table, "gone\n  PodSpec: a b", &tests),
        [
            "gone is no test",
            "Item.c has no test",
            "PodSpec.b is no honoured field"
        ]
    );
}

#[test]
fn the_checks_find_violations() {
    let file = |name: &str, text: &str| (tidy::root().join(name), text.to_owned());
    let bad = [file(
        "kernel/core/state/src/util.rs",
        "let now = std::time::Instant::now();\n",
    )];
    assert_eq!(tidy::without_purpose(&bad).len(), 1);
    assert_eq!(tidy::badly_named(&bad).len(), 1);
    assert_eq!(tidy::not_sans_io(&tidy::root(), &bad).len(), 1);
    assert_eq!(
        tidy::too_long(&[file("kernel/x.rs", &"\n".repeat(tidy::MAX_LINES + 1))]).len(),
        1
    );
    let hidden = [file("kernel/x.rs", "return eprintln!(\n    \"SKIPPED: needs root\");")];
    assert_eq!(tidy::hidden_skips(&hidden).len(), 1);
    let vague = [file("kernel/x.rs", "//! Who is heard.\npub(crate) struct LineUp {\n")];
    assert_eq!(tidy::vague_headers(&vague).len(), 1);
    assert_eq!(tidy::metaphors(&vague).len(), 1);
    let up = serde_json::json!({"packages": [{"name": "sampan-api", "manifest_path": "/x/kernel/api/Cargo.toml",
        "dependencies": [{"name": "sampan-state", "path": "/x", "kind": null}]}]});
    assert_eq!(tidy::forbidden_imports(&up).len(), 1);
}

fn check_page(name: &str, generate: fn(&Path, &[(PathBuf, String)]) -> reference::Page) {
    let root = tidy::root();
    let page = generate(&root, &tidy::texts(&root));
    test_support::generated::page(name, "-p tidy reference", &page.text);
    none("the reference cannot describe these", page.faults);
}

#[test]
fn the_reference_has_the_metrics() {
    check_page("metrics.md", reference::metrics);
}

#[test]
fn the_reference_has_the_annotations() {
    check_page("annotations.md", reference::annotations);
}

#[test]
fn the_reference_has_the_problems() {
    check_page("problems.md", reference::problems);
}
