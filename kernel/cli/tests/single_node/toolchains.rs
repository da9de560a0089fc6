//! Tests of components from other toolchains than Rust's: C with clang and Debian's wasi-libc, Python with
//! componentize-py.
use harness::{
    cluster::{Cluster, is_root},
    registry::{Registry, run},
    tools::{find, have},
};
use std::{fs, path::Path};

/// Pushes a component as an artifact that no node has yet, and returns the image's full name.
pub fn publish(cluster: &Cluster, registry: &Registry, component: &Path, name: &str) -> String {
    let archive = cluster.file("published.tar", "");
    cluster.ok(&format!(
        "image build {} -t {name} --output {archive}",
        component.display()
    ));
    registry.push_archive(name, &archive)
}

/// A job that runs an image once.
fn job(name: &str, image: &str, args: &str) -> String {
    format!(
        "apiVersion: batch/v1\nkind: Job\nmetadata: {{name: {name}}}\nspec:\n  backoffLimit: 0\n  template:\n    spec:\n      \
         restartPolicy: Never\n      containers:\n      - name: main\n        image: {image}\n        args: {args}\n        \
         env: [{{name: GREETING, value: ahoy}}]\n"
    )
}

const C: &str = r#"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
int main(int argc, char **argv) {
    char *heap = malloc(1 << 20);
    memset(heap, 'c', 1 << 20);
    printf("%s from C: %d arguments, the last is %s\n", getenv("GREETING"), argc, argv[argc - 1]);
    fprintf(stderr, "the clock is %s\n", time(NULL) > 1600000000 ? "right" : "wrong");
    return atoi(argv[argc - 1]) + heap[1000] - 'c';
}
"#;

/// Lets the WASI adapter allocate memory through the program's allocator. Without it the adapter grows the memory
/// itself, and allocators as old as Debian's would use the new pages, too.
pub const REALLOC: &str = r#"
#include <stdlib.h>
__attribute__((export_name("cabi_realloc"))) void *cabi_realloc(void *at, size_t old, size_t align, size_t size) {
    return realloc(at, size);
}
"#;

/// Makes a component of a core module, as `wasm-tools component new` does.
pub fn component(module: &[u8]) -> Vec<u8> {
    use wasi_preview1_component_adapter_provider::{
        WASI_SNAPSHOT_PREVIEW1_ADAPTER_NAME as NAME, WASI_SNAPSHOT_PREVIEW1_COMMAND_ADAPTER as ADAPTER,
    };
    let mut encoder = wit_component::ComponentEncoder::default();
    encoder.module(module).unwrap().adapter(NAME, ADAPTER).unwrap();
    encoder.validate(true).encode().unwrap()
}

/// clang produces a core module for WASI preview 1, which runs both as it is and as a component.
#[test]
fn a_c_program_runs_as_a_module_and_as_a_component() {
    if !have(&["clang", "wasm-ld", "/usr/lib/wasm32-wasi/libc.a"]) || !is_root() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (source, module) = (dir.path().join("job.c"), dir.path().join("job.wasm"));
    fs::write(&source, format!("{C}{REALLOC}")).unwrap();
    let (source, output) = (source.display().to_string(), module.display().to_string());
    run("clang", &["--target=wasm32-wasi", "-O1", "-o", &output, &source]);
    assert!(
        fs::read(&module).unwrap().starts_with(b"\0asm\x01\0\0\0"),
        "a core module"
    );

    let mut cluster = Cluster::start(dir, &[]);
    let made = cluster.dir.path().join("component.wasm");
    fs::write(&made, component(&fs::read(&module).unwrap())).unwrap();
    for (name, file) in [("module", &output), ("component", &made.display().to_string())] {
        let built = cluster.ok(&format!("image build {file} -t {name}:1"));
        assert!(built.contains(&format!("Loaded image: {name}:1")), "{built}");
        cluster.feed("apply -f -", &job(name, &format!("{name}:1"), "['0']"));
        cluster.ok(&format!("wait --for=condition=complete job/{name} --timeout=60s"));
        let log = cluster.ok(&format!("logs job/{name}"));
        for line in ["ahoy from C: 2 arguments, the last is 0\n", "the clock is right\n"] {
            assert!(log.contains(line), "{name}: {log}");
        }
    }
    cluster.feed("apply -f -", &job("bad", "module:1", "['7']"));
    cluster.ok("wait --for=condition=failed job/bad --timeout=60s");
    let code = "-o=jsonpath={.items[0].status.containerStatuses[0].state.terminated.exitCode}";
    assert_eq!(cluster.ok(&format!("get pods -l job-name=bad {code}")), "7");

    // The build names an import that workloads cannot use, and so do the node and the pod's status.
    let odd = cluster.file("odd.c", "int main(void) { return 0; }\n");
    let wants = "-Wl,--import-memory";
    run("clang", &["--target=wasm32-wasi", "-O1", wants, "-o", &output, &odd]);
    let (build, archive) = (format!("image build {output} -t odd:1"), cluster.file("odd.tar", ""));
    cluster.ok(&format!("{build} --output {archive}"));
    for command in [build, format!("image load {archive}")] {
        let refused = cluster.refused(&command);
        assert!(
            refused.contains("cannot run") && refused.contains("env::memory"),
            "{refused}"
        );
    }
    cluster.feed("apply -f -", &job("odd", "odd:1", "[]"));
    cluster.until("get pods -l job-name=odd -o json", |pods| pods.contains("env::memory"));
    cluster.note();
    cluster.ok("delete jobs --all");
    cluster.finish();
}

const PYTHON: &str = "
import sys
from wit.exports.wasi import cli_v0_2 as exports

@exports.run.guest
class Run(exports.Run):
    def run(self):
        print('Python', sys.version_info.major, 'sums to', sum(range(101)))
";

const WORLD: &str = "
package local:job;
package wasi:cli@0.2.0 {
  interface run { run: func() -> result; }
}
world job { export wasi:cli/run@0.2.0; }
";

/// The component has 18 MB, most of which is the interpreter, so its pod has to wait for the compiler.
#[test]
fn a_python_program_runs_as_a_job() {
    if !is_root() || !have(&["docker-registry", "skopeo"]) {
        return;
    }
    let Some(tool) = find("componentize-py") else { return };
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    fs::create_dir(path("wit")).unwrap();
    fs::write(path("wit/world.wit"), WORLD).unwrap();
    fs::write(path("app.py"), PYTHON).unwrap();
    let wit = path("wit");
    let (tool, source, output) = (
        tool.display().to_string(),
        dir.path().display().to_string(),
        path("job.wasm"),
    );
    let first = [
        "-q",
        "--no-default-registries",
        "-d",
        &wit,
        "-w",
        "job",
        "componentize",
        "app",
    ];
    run(&tool, &[&first[..], &["-p", &source, "-o", &output]].concat());

    let mut cluster = Cluster::start(dir, &[]);
    let registry = Registry::start();
    let image = publish(&cluster, &registry, Path::new(&output), "python:1");
    cluster.feed("apply -f -", &job("sum", &image, "[]"));
    cluster.ok("wait --for=condition=complete job/sum --timeout=180s");
    for reason in ["Compiling", "Compiled"] {
        let message = format!("{reason} image \"{image}\"");
        cluster.until("describe pods -l job-name=sum", |pod| pod.contains(&message));
    }
    assert_eq!(cluster.ok("logs job/sum"), "Python 3 sums to 5050\n");
    cluster.note();
    cluster.ok("delete jobs --all");
    cluster.finish();
}
