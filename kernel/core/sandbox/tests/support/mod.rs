//! Builds the guests once for each test binary.
use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

/// Relative to any crate that includes this file.
const GUESTS: &str = "../../core/sandbox/tests/guests";

/// Builds below the tests' target directory, which all test binaries share.
pub fn build(workspace: &str, target: &str, packages: &[&str]) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let target_dir = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("guests");
    let mut cargo = Command::new(env!("CARGO"));
    // Cargo's variables for the host and these tests must not reach the guests.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        let keep = text == "CARGO_HOME"
            || text.starts_with("CARGO_NET")
            || text.starts_with("CARGO_HTTP")
            || text.starts_with("CARGO_REGISTR");
        if (text.starts_with("CARGO") && !keep) || text.starts_with("RUSTFLAGS") || text.starts_with("RUSTC_W") {
            cargo.env_remove(&name);
        }
    }
    cargo
        .current_dir(root.join(workspace))
        .args(["build", "--release", "--locked", "--quiet", "--target", target]);
    cargo.arg("--target-dir").arg(&target_dir);
    packages.iter().for_each(|package| {
        cargo.args(["-p", package]);
    });
    let status = cargo.status().unwrap();
    assert!(status.success(), "the guests for {target} do not build: see above");
    target_dir.join(target).join("release")
}

/// Returns a plugin as a component.
#[allow(dead_code)] // Each test binary uses its own part.
pub fn plugin(name: &str) -> Vec<u8> {
    static DIR: LazyLock<PathBuf> = LazyLock::new(|| {
        build(
            GUESTS,
            "wasm32-unknown-unknown",
            &[
                "guest-scheduler",
                "guest-scheduler-02",
                "guest-controller",
                "guest-controller-02",
                "guest-network",
                "guest-ingress",
                "guest-ipam",
            ],
        )
    });
    let module = std::fs::read(DIR.join(format!("guest_{name}.wasm"))).unwrap();
    wit_component::ComponentEncoder::default()
        .validate(true)
        .module(&module)
        .and_then(|mut e| e.encode())
        .unwrap()
}
