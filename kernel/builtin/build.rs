//! Builds everything that the binary contains: plugins, Wasm workloads, and two small static binaries (the shim and the
//! demo's web server).
//!
//! Each is built by a nested cargo. That must not use the target directory of the outer one, which is locked, nor its
//! flags, which are for the host.
use anyhow::{Context, Result, bail, ensure};
use sha2::{Digest, Sha256};
use std::{
    env, fs,
    hash::{DefaultHasher, Hash, Hasher},
    path::{Path, PathBuf},
    process::Command,
};

#[path = "../core/sandbox/src/plugin_config.rs"]
mod plugin_config;

/// Arguments of a nested build.
struct Build<'a> {
    workspace: &'a str,
    packages: &'a [&'a str],
    target: &'a str,
    rustflags: &'a str,
}

/// Packages of the built-in plugins. Their files have the same names.
const PLUGINS: &[&str] = &[
    "scheduler",
    "spread",
    "binpack",
    "deployment",
    "replicaset",
    "replication-controller",
    "statefulset",
    "daemonset",
    "cronjob",
    "job",
    "garbage-collector",
    "node-lifecycle",
    "endpoints",
    "disruption",
    "autoscaler",
    "load-balancer",
    "routes",
    "service",
    "network-policy",
    "ingress",
    "ipam",
    "volume-binder",
    "attach-detach",
    "volume-local",
    "volume-memory",
    "volume-image",
    "volume-shared",
    "restart-on-change",
    "service-addresses",
    "ingress-events",
    "event-expiry",
    "pod-gc",
    "pod-security",
];

/// Plugins that misbehave, for the demo and for tests.
const HOSTILE: &[&str] = &[
    "hostile-loop",
    "hostile-scheduler-01",
    "hostile-scheduler-02",
    "hostile-start",
    "hostile-controller-01",
    "hostile-controller-02",
    "hostile-network",
    "hostile-admission",
    "hostile-conversion",
    "hostile-ipam",
    "hostile-storage",
    "hostile-careless",
    "hostile-ingress",
    "hostile-controller",
];

/// Plugins that a new cluster does not have.
const OTHERS: &[&str] = &["hub-and-spoke", "guardrails", "rename-fields"];

/// Plugins that a command loads into a cluster.
const OF_COMMANDS: &[&str] = &["federation"];

/// The level x86-64-v3 of the x86-64 psABI, as Cranelift names its features.
const X86_64_V3: [&str; 12] = [
    "has_cmpxchg16b",
    "has_sse3",
    "has_ssse3",
    "has_sse41",
    "has_sse42",
    "has_popcnt",
    "has_avx",
    "has_avx2",
    "has_fma",
    "has_bmi1",
    "has_bmi2",
    "has_lzcnt",
];

/// The files from which plugins outside of this repository are built.
const SDK: [&str; 8] = [
    "plugins/Cargo.lock",
    "plugins/Cargo.toml",
    "plugins/libraries/pod-model",
    "plugins/sdk/Cargo.toml",
    "plugins/sdk/src",
    "plugins/worlds",
    "rust-toolchain.toml",
    "wit",
];

fn main() -> Result<()> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?)
        .join("../..")
        .canonicalize()?;
    for watched in [
        "plugins",
        "wit",
        "images",
        "kernel/node/shim",
        "kernel/libraries/atomic-file",
        "Cargo.lock",
        "rust-toolchain.toml",
    ] {
        println!("cargo:rerun-if-changed={}", root.join(watched).display());
    }
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let nested = Nested {
        root: root.clone(),
        target_dir: target_dir(&out)?.join("guests"),
    };

    let names: Vec<&str> = [PLUGINS, HOSTILE, OTHERS, OF_COMMANDS].concat();
    let plugins = Build {
        workspace: "plugins",
        packages: &names,
        target: "wasm32-unknown-unknown",
        rustflags: "",
    };
    let built = nested.run(&plugins)?;
    for name in &names {
        let module = built.join(format!("{}.wasm", name.replace('-', "_")));
        write_changed(&out.join(format!("{name}.wasm")), &componentize(&module)?)?;
    }

    build_workloads(&nested, &out)?;
    let remapped = nested.remapped_paths()?.join("\x1f");
    println!("cargo:rustc-env=GUEST_RUSTFLAGS={remapped}");

    // Static, so that they start fast and need no root filesystem.
    let native = env::var("TARGET")?;
    let flags = "-C target-feature=+crt-static -C relocation-model=static";
    let web = Build {
        workspace: "images",
        packages: &["sampan-image-web"],
        target: &native,
        rustflags: flags,
    };
    copy_changed(&nested.run(&web)?.join("sampan-image-web"), &out.join("web"))?;
    let shim = Build {
        workspace: ".",
        packages: &["sampan-shim"],
        target: &native,
        rustflags: flags,
    };
    copy_changed(&nested.run(&shim)?.join("sampan-shim"), &out.join("sampan-shim"))?;

    fs::write(out.join("precompiled.rs"), precompile(&out, PLUGINS)?)?;
    fs::write(out.join("sdk.rs"), texts(&root, &SDK)?)?;
    fs::write(out.join("plugins.rs"), table(PLUGINS))?;
    fs::write(out.join("hostile.rs"), table(HOSTILE))?;
    fs::write(out.join("others.rs"), table(OTHERS))?;
    Ok(())
}

/// Builds the Wasm workloads of `images/`.
fn build_workloads(nested: &Nested, out: &Path) -> Result<()> {
    let workloads = [
        "sampan-image-hello",
        "sampan-image-primes",
        "sampan-image-gate",
        "sampan-image-shipper",
        "sampan-image-federation",
    ];
    let images = Build {
        workspace: "images",
        packages: &workloads,
        target: "wasm32-wasip2",
        rustflags: "",
    };
    let built = nested.run(&images)?;
    copy_changed(&built.join("sampan_image_hello.wasm"), &out.join("hello.wasm"))?;
    copy_changed(&built.join("sampan_image_gate.wasm"), &out.join("gate.wasm"))?;
    copy_changed(&built.join("sampan-image-primes.wasm"), &out.join("primes.wasm"))?;
    copy_changed(&built.join("sampan-image-shipper.wasm"), &out.join("shipper.wasm"))?;
    copy_changed(&built.join("sampan-image-federation.wasm"), &out.join("worker.wasm"))?;
    Ok(())
}

/// Compiles plugins for common processors of this architecture, so that their first start compiles nothing. On other
/// processors they are compiled then. Returns a table of digests, Wasm and code as Rust source.
#[allow(unsafe_code)] // Wasmtime has no safe function to select a processor's features.
fn precompile(out: &Path, names: &[&str]) -> Result<String> {
    let mut config = plugin_config::plugin_config(&env::var("CARGO_CFG_TARGET_ARCH")?);
    let target = env::var("TARGET")?;
    let refused = |error: wasmtime::Error| anyhow::anyhow!("Wasmtime: {error:#}");
    // With a target, Wasmtime does not detect the features of the build machine.
    config
        .target(&target)
        .map_err(refused)
        .with_context(|| format!("a build for {target} on another architecture needs `--features cross`"))?;
    if target.starts_with("x86_64") {
        // Servers have had these since 2013. Wasmtime checks each feature before it runs the code.
        for feature in X86_64_V3 {
            // SAFETY: the flag affects only the compiler's output, which Wasmtime checks when it loads the code.
            unsafe { config.cranelift_flag_enable(feature) };
        }
    }
    let engine = wasmtime::Engine::new(&config).map_err(refused)?;
    let mut hasher = DefaultHasher::new();
    engine.precompile_compatibility_hash().hash(&mut hasher);
    let compatible = hasher.finish();
    let mut rows = String::new();
    for (index, name) in names.iter().enumerate() {
        let component = fs::read(out.join(format!("{name}.wasm")))?;
        let digest: String = Sha256::digest(&component)
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let file = format!("{digest}-{compatible:016x}.cwasm");
        if !out.join(&file).exists() {
            write_changed(
                &out.join(&file),
                &engine.precompile_component(&component).map_err(refused)?,
            )?;
        }
        rows += &format!("(\"sha256:{digest}\", PLUGINS[{index}].1, code!(\"/{file}\")),");
    }
    Ok(format!("&[{rows}]"))
}

/// Returns a table of names and bytes as Rust source.
fn table(names: &[&str]) -> String {
    let rows = names
        .iter()
        .map(|name| format!("(\"{name}\", include_bytes!(concat!(env!(\"OUT_DIR\"), \"/{name}.wasm\")) as &[u8]),"));
    format!("&[{}]", rows.collect::<String>())
}

/// Returns a table of all files in some directories, by their paths in the repository, as Rust source.
fn texts(root: &Path, of: &[&str]) -> Result<String> {
    let mut files = Vec::new();
    let mut left: Vec<PathBuf> = of.iter().map(|path| root.join(path)).collect();
    while let Some(path) = left.pop() {
        if path.is_dir() {
            let entries = fs::read_dir(&path).with_context(|| format!("cannot read {}", path.display()))?;
            for entry in entries {
                left.push(entry?.path());
            }
        } else {
            files.push(path);
        }
    }
    files.sort();
    let row = |path: &PathBuf| -> Result<String> {
        let name = path.strip_prefix(root)?.to_str().context("a name that is no UTF-8")?;
        Ok(format!("({name:?}, include_str!({:?})),", path.display()))
    };
    let rows: Vec<String> = files.iter().map(row).collect::<Result<_>>()?;
    Ok(format!("&[{}]", rows.concat()))
}

/// Returns the target directory, which is above the script's output directory. Cargo marks it if it has created it;
/// otherwise the profile's directory identifies it.
fn target_dir(out: &Path) -> Result<PathBuf> {
    let marked = out.ancestors().filter(|dir| dir.join("CACHEDIR.TAG").is_file()).last();
    let profile = out.ancestors().find(|dir| dir.join(".fingerprint").is_dir());
    marked
        .or_else(|| profile.and_then(Path::parent))
        .map(Path::to_owned)
        .with_context(|| format!("no target directory above {}", out.display()))
}

struct Nested {
    root: PathBuf,
    target_dir: PathBuf,
}

impl Nested {
    /// Runs the build and returns the directory with its results.
    fn run(&self, build: &Build<'_>) -> Result<PathBuf> {
        self.need_target(build.target)?;
        let workspace = self.root.join(build.workspace);
        let mut cargo = self.clean(Command::new(env::var_os("CARGO").context("cargo sets CARGO")?));
        cargo
            .current_dir(&workspace)
            .args(["build", "--release", "--locked", "--quiet", "--target", build.target]);
        cargo.arg("--target-dir").arg(&self.target_dir);
        let flags = build.rustflags.split_whitespace().map(str::to_owned);
        let flags: Vec<String> = flags.chain(self.remapped_paths()?).collect();
        cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
        if !build.rustflags.is_empty() {
            // Small binaries: the root workspace's release profile is for the daemon.
            for (name, value) in [
                ("OPT_LEVEL", "s"),
                ("LTO", "true"),
                ("CODEGEN_UNITS", "1"),
                ("PANIC", "abort"),
                ("STRIP", "true"),
            ] {
                cargo.env(format!("CARGO_PROFILE_RELEASE_{name}"), value);
            }
        }
        build.packages.iter().for_each(|package| {
            cargo.args(["-p", package]);
        });
        let status = cargo
            .status()
            .with_context(|| format!("cannot run cargo in {}", workspace.display()))?;
        ensure!(
            status.success(),
            "building {} for {} failed: see above",
            build.packages.join(", "),
            build.target
        );
        Ok(self.target_dir.join(build.target).join("release"))
    }

    /// Returns the flags that replace this machine's paths in the messages of panics, so that the same source gives the
    /// same digests anywhere. The last prefix that matches counts.
    fn remapped_paths(&self) -> Result<Vec<String>> {
        let mut prefixes = vec![
            (self.root.clone(), String::new()),
            (self.target_dir.clone(), "target".to_owned()),
        ];
        let home = PathBuf::from(env::var_os("CARGO_HOME").context("cargo sets CARGO_HOME")?);
        // The folder is named after the registry, which may be a mirror. A build from vendored crates has none.
        for registry in fs::read_dir(home.join("registry/src")).into_iter().flatten() {
            prefixes.push((registry?.path(), "crates".to_owned()));
        }
        // With the component `rust-src`, rustc names its files in place of those that the standard library was built from.
        let version = self.ask_rustc(&["-vV"])?;
        if let Some(commit) = version.lines().find_map(|line| line.strip_prefix("commit-hash: ")) {
            let sources = Path::new(&self.ask_rustc(&["--print", "sysroot"])?).join("lib/rustlib/src/rust");
            prefixes.push((sources, format!("/rustc/{commit}")));
        }
        let flag = |(from, to): &(PathBuf, String)| format!("--remap-path-prefix={}={to}", from.display());
        Ok(prefixes.iter().map(flag).collect())
    }

    fn ask_rustc(&self, args: &[&str]) -> Result<String> {
        let mut rustc = self.clean(Command::new("rustc"));
        let output = rustc.current_dir(&self.root).args(args).output();
        let output = output.context("cannot run rustc")?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Removes the variables that cargo sets for this script and its host.
    fn clean(&self, mut command: Command) -> Command {
        let keep = [
            "CARGO_HOME",
            // The outer build's jobserver, so that both together start no more compilers than there are processors.
            "CARGO_MAKEFLAGS",
            "CARGO_NET_OFFLINE",
            "CARGO_HTTP_CAINFO",
            "CARGO_TERM_COLOR",
        ];
        for (name, _) in env::vars_os() {
            let text = name.to_string_lossy();
            let is_linker = text.starts_with("CARGO_TARGET_") && text.ends_with("_LINKER");
            let is_kept = keep.contains(&&*text) || text.starts_with("CARGO_REGISTR") || is_linker;
            let of_cargo = text.starts_with("CARGO") && !is_kept;
            let of_rust = [
                "RUSTFLAGS",
                "RUSTC",
                "RUSTDOC",
                "RUSTC_WRAPPER",
                "RUSTC_WORKSPACE_WRAPPER",
                "TARGET",
                "HOST",
            ];
            if of_cargo || of_rust.contains(&&*text) {
                command.env_remove(&name);
            }
        }
        command
    }

    /// Installs the target's standard library if it is missing. `rustup toolchain install` could replace the compiler
    /// while cargo uses it.
    fn need_target(&self, target: &str) -> Result<()> {
        let present = || -> Result<bool> {
            let dir = self.ask_rustc(&["--print", "target-libdir", "--target", target])?;
            Ok(fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()))
        };
        if present()? {
            return Ok(());
        }
        let fetched = self
            .clean(Command::new("rustup"))
            .current_dir(&self.root)
            .args(["target", "add", target])
            .status();
        if !fetched.is_ok_and(|status| status.success()) || !present()? {
            bail!(
                "Rust's std for {target} is missing: run `rustup toolchain install` in {}",
                self.root.display()
            );
        }
        Ok(())
    }
}

/// Converts a core module, which has its world in a custom section, to a component.
fn componentize(module: &Path) -> Result<Vec<u8>> {
    let bytes = fs::read(module).with_context(|| format!("cannot read {}", module.display()))?;
    let encoder = wit_component::ComponentEncoder::default();
    let encoded = encoder
        .validate(true)
        .module(&bytes)
        .and_then(|mut encoder| encoder.encode());
    encoded.with_context(|| format!("{} cannot be made a component", module.display()))
}

fn copy_changed(from: &Path, to: &Path) -> Result<()> {
    write_changed(
        to,
        &fs::read(from).with_context(|| format!("cannot read {}", from.display()))?,
    )
}

/// Writes a file only if its content changes, so that the crates that include it are not rebuilt.
fn write_changed(path: &Path, bytes: &[u8]) -> Result<()> {
    if fs::read(path).is_ok_and(|old| old == bytes) {
        return Ok(());
    }
    fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
}
