//! Everything that the binary contains: the built-in plugins, the shim, the log shipper, the federation's controller and
//! worker, the demo's images, and the SDK's sources.
//!
//! `build.rs` builds it from `plugins/`, `kernel/node/shim` and `images/`. The same source gives the same digests in any
//! folder, so a server of another build replaces only the plugins that have changed. The plugins that only tests use are
//! in `tests/plugins`.
use sampan_api::plugin::{BuiltinPlugin, Mode, World};

/// A component's name and bytes.
pub type Component = (&'static str, &'static [u8]);

/// The components of the built-in plugins, by name: the crates below `plugins/` with `[package.metadata.sampan]`.
pub static PLUGINS: &[Component] = include!(concat!(env!("OUT_DIR"), "/plugins.rs"));

/// [`PLUGINS`] as their manifests declare them, for the configuration of a server.
pub static DECLARED: &[BuiltinPlugin] = include!(concat!(env!("OUT_DIR"), "/declared.rs"));

/// Bytes that are aligned to the largest page size, as code must be.
#[repr(C, align(65536))]
struct Pages<T: ?Sized>(T);

macro_rules! code {
    ($file:literal) => {{
        static CODE: &Pages<[u8]> = &Pages(*include_bytes!(concat!(env!("OUT_DIR"), $file)));
        &CODE.0 as &[u8]
    }};
}

/// Digest, Wasm and machine code of [`PLUGINS`]. Wasmtime compiled the code for common processors, and it is aligned to
/// 64 KiB.
pub static PRECOMPILED: &[(&str, &[u8], &[u8])] = include!(concat!(env!("OUT_DIR"), "/precompiled.rs"));

/// The core module that `sampan-adapters` links with policies for Kubewarden and OPA.
pub static POLICY_ADAPTER: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/adapter.wasm"));

/// The demo's scheduler with an endless loop.
pub static ENDLESS_LOOP: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/hostile-loop.wasm"));

/// Path in the repository, and text, of a file.
pub type Source = (&'static str, &'static str);

/// The sources of the SDK and the contracts, for `sampan plugin new`.
pub static SDK: &[Source] = include!(concat!(env!("OUT_DIR"), "/sdk.rs"));

/// The files of `plugins/worlds/WORLD/template`, for `sampan plugin new`.
pub static TEMPLATES: &[Source] = include!(concat!(env!("OUT_DIR"), "/templates.rs"));

/// The pod shim, a static binary for this machine.
pub static SHIM: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/sampan-shim"));

/// The demo's container image: a static web server.
pub static WEB: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/web"));

/// The demo's wasi:http component.
pub static HELLO: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/hello.wasm"));

/// A filter for Ingresses. The linker drops it from binaries that do not use it.
pub static GATE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/gate.wasm"));

/// The demo's wasi:cli command.
pub static PRIMES: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/primes.wasm"));

/// The log shipper, a wasi:cli command.
pub static SHIPPER: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/shipper.wasm"));

/// The placement controller of a federation, which `sampan federation join` loads.
pub static FEDERATION_CONTROLLER: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/federation.wasm"));

/// The worker of a federation, a wasi:cli command.
pub static FEDERATION_WORKER: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/worker.wasm"));

/// The log shipper, with the repository of its image.
pub static SHIPPER_IMAGE: Component = ("localhost/sampan/log-shipper", SHIPPER);

/// The federation's worker, with the repository of its image.
pub static WORKER_IMAGE: Component = ("localhost/sampan/federation-worker", FEDERATION_WORKER);

/// The images that a node builds by itself when a pod needs them.
pub static IMAGES: &[Component] = &[SHIPPER_IMAGE, WORKER_IMAGE];

/// Returns a component from one of the tables.
pub fn component(table: &[Component], name: &str) -> Option<&'static [u8]> {
    table.iter().find(|(known, _)| *known == name).map(|(_, bytes)| *bytes)
}

/// Returns a plugin of [`DECLARED`].
pub fn declared(name: &str) -> Option<BuiltinPlugin> {
    DECLARED.iter().find(|plugin| plugin.name == name).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_component_has_a_path_of_the_machine_that_built_it() {
        let clone = env!("CARGO_MANIFEST_DIR").trim_end_matches("kernel/builtin");
        let programs = [("federation", FEDERATION_CONTROLLER), ("hello", HELLO), ("shim", SHIM)];
        for (name, bytes) in [PLUGINS, IMAGES, &programs].concat() {
            let text = String::from_utf8_lossy(bytes);
            for path in [&format!("{clone}plugins/"), "/registry/src/", "/lib/rustlib/"] {
                assert!(!text.contains(path), "{name} has {path}");
            }
        }
    }
}
