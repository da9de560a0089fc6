//! Builds the parts of the binary: plugins, Wasm workloads, and for Linux two small static binaries (the shim and the
//! demo's web server).
use anyhow::{Context, Result};
use sampan_nested_build::{Build, Declaration, Nested, copy_changed, table, write_changed};
use sha2::{Digest, Sha256};
use std::{
    env, fs,
    hash::{DefaultHasher, Hash, Hasher},
    path::Path,
};

/// Plugins that a command loads into a cluster. Each has a `static` in `src/lib.rs`.
const OF_COMMANDS: &[&str] = &["hostile-loop"];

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

fn main() -> Result<()> {
    let nested = Nested::from_env()?;
    nested.watch(&["kernel/node/shim", "kernel/libraries/atomic-file", "Cargo.lock"]);
    let out = &nested.out;

    let plugins = nested.plugins()?;
    let (names, declarations): (Vec<&str>, Vec<&Declaration>) = plugins
        .iter()
        .filter_map(|plugin| Some((plugin.name.as_str(), plugin.declaration.as_ref()?)))
        .unzip();
    nested.build_plugins(&[&names[..], OF_COMMANDS].concat())?;
    nested.build_adapter()?;
    build_workloads(&nested)?;

    if env::var("CARGO_CFG_TARGET_OS")? == "linux" {
        build_programs(&nested)?;
        fs::write(out.join("precompiled.rs"), precompile(out, &names)?)?;
    }
    fs::write(out.join("plugins.rs"), table(&names))?;
    fs::write(out.join("declared.rs"), declared(&names, &declarations))?;
    Ok(())
}

/// Returns a table of `BuiltinPlugin` as Rust source.
fn declared(names: &[&str], declarations: &[&Declaration]) -> String {
    let mut rows = String::new();
    for (index, (name, declared)) in names.iter().zip(declarations).enumerate() {
        let mut letters = declared.world.chars();
        let variant: String = letters
            .next()
            .map(|first| first.to_ascii_uppercase())
            .into_iter()
            .chain(letters)
            .collect();
        let slot = match &declared.slot {
            Some(slot) => format!("{slot:?}"),
            None => format!("World::{variant}.slot_of({name:?})"),
        };
        let mode = if declared.standby { "Standby" } else { "Active" };
        let of_slot = &declared.slot_grants;
        let slot_grants = format!(
            "SlotGrants {{ force_delete: &{:?}, keep_field_managers: &{:?} }}",
            of_slot.force_delete, of_slot.keep_field_managers
        );
        rows += &format!(
            "BuiltinPlugin {{ name: {name:?}, world: World::{variant}, slot: {slot}, bytes: PLUGINS[{index}].1, \
             mode: Mode::{mode}, grants: &{:?}, is_default: {}, slot_grants: {slot_grants}, \
             waits_for: {:?} }},\n",
            declared.grants, declared.default, declared.waits_for
        );
    }
    format!("&[{rows}]")
}

/// Builds the shim and the demo's web server.
fn build_programs(nested: &Nested) -> Result<()> {
    let out = &nested.out;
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
    Ok(())
}

/// Builds the Wasm workloads of `images/`.
fn build_workloads(nested: &Nested) -> Result<()> {
    let workloads = ["sampan-image-hello", "sampan-image-primes", "sampan-image-gate"];
    let images = Build {
        workspace: "images",
        packages: &workloads,
        target: "wasm32-wasip2",
        rustflags: "",
    };
    let built = nested.run(&images)?;

    let out = &nested.out;
    copy_changed(&built.join("sampan_image_hello.wasm"), &out.join("hello.wasm"))?;
    copy_changed(&built.join("sampan_image_gate.wasm"), &out.join("gate.wasm"))?;
    copy_changed(&built.join("sampan-image-primes.wasm"), &out.join("primes.wasm"))?;
    Ok(())
}

/// Compiles plugins for common processors of this architecture, so that their first start compiles nothing. On other
/// processors they are compiled then. Returns a table of digests, Wasm and code as Rust source.
#[allow(unsafe_code)] // Wasmtime has no safe function to select a processor's features.
fn precompile(out: &Path, names: &[&str]) -> Result<String> {
    let mut config = sampan_engine_config::plugin_config(&env::var("CARGO_CFG_TARGET_ARCH")?);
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

    // These plugins have no names or lines for a backtrace to show, and an engine also loads code without the two tables.
    config.generate_address_map(false).native_unwind_info(false);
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
