//! The layers of the kernel: which crate may import which.
use std::path::{Path, PathBuf};

/// The folder of the microkernel.
pub const CORE: &str = "kernel/core";

/// The folder of the libraries that the kernel and the plugins share.
const MODEL: &str = "/plugins/model/";

/// The package of the client for macOS and Windows.
pub const CLIENT: &str = "sampan-client-binary";

/// Crates that every crate may import.
const LIBRARIES: &str = "atomic-file corefile heap http metrics mount-table tasks traces";

/// Each crate with the crates that it may import, without the prefix `sampan-`. A crate imports only from rows above it.
#[rustfmt::skip]
const IMPORTS: &[(&str, &str)] = &[
    ("atomic-file", ""),
    ("corefile",    ""),
    ("heap",        ""),
    ("mount-table", ""),
    ("metrics",     ""),
    ("tasks",       ""),
    ("tls",         ""),
    ("traces",      ""),
    ("yaml",        ""),
    ("http",        "tls"),
    ("oci",         "tls"),
    ("images",      "oci"),
    ("api",         ""),
    ("relay",       "api"),
    ("tunnel",      "tls api relay"),
    // core
    ("state",       "api"),
    ("engine-config", ""),
    ("sandbox",     "api engine-config"),
    ("replica",     "tls api state"),
    ("plugin-host", "api state sandbox replica"),
    ("scheduling",  "api state sandbox replica plugin-host"),
    // control
    ("expressions", "api"),
    ("printers",    "api"),
    ("kinds",       "api state printers"),
    ("patch",       "api state kinds"),
    ("auth",        "tls api state replica expressions"),
    ("webhooks",    "tls api state replica kinds auth"),
    ("custom",      "api state replica plugin-host expressions kinds patch webhooks"),
    ("worlds",      "api sandbox"),
    ("admission",   "api state sandbox replica plugin-host expressions kinds patch auth webhooks custom worlds"),
    ("snapshot-file", "tls api state"),
    ("replay",      "api state sandbox scheduling snapshot-file"),
    ("acme",        "tls api state replica plugin-host kinds"),
    ("objects",     "tls api state sandbox replica plugin-host scheduling kinds patch auth webhooks custom admission"),
    ("server",      "tls api relay tunnel state sandbox replica plugin-host scheduling kinds auth webhooks custom \
                     worlds admission patch snapshot-file replay acme objects"),
    ("rest",        "tls yaml api relay printers kinds"),
    // node
    ("shim",        ""),
    ("devices",     "tls shim"),
    ("netlink",     ""),
    ("overlay",     "tls"),
    ("client",      "tls api"),
    ("wasm-host",   "tls api sandbox"),
    ("wasm",        "sandbox wasm-host"),
    ("keeper",      "shim wasm"),
    ("node-plugins", "api sandbox worlds client"),
    ("data-plane",  "tls sandbox shim overlay wasm node-plugins"),
    ("network",     "tls api sandbox netlink overlay client node-plugins data-plane"),
    ("storage",     "tls images api sandbox shim client node-plugins"),
    ("shim-client", "images api shim keeper"),
    ("kubelet-api", "tls api shim client storage"),
    ("pod-lifecycle", "images api shim devices client wasm storage kubelet-api"),
    ("agent",       "tls images api relay tunnel sandbox shim devices client wasm keeper node-plugins network storage \
                     shim-client kubelet-api pod-lifecycle"),
    // cli
    ("nested-build", ""),
    ("addons",      ""),
    ("builtin",     "api addons"),
    ("system",      ""),
    ("hosts",       "netlink"),
    ("manifests",   "yaml api printers patch system"),
    ("output",      "api printers kinds system manifests"),
    ("session",     "tls yaml api relay printers system manifests output"),
    ("health",      "api printers kinds addons builtin manifests output session"),
    ("dashboard",   "api printers kinds patch manifests session health"),
    ("daemon",      "tls images api state sandbox replica printers kinds auth server rest devices netlink \
                     client node-plugins data-plane network agent builtin system hosts manifests output session"),
    ("authoring",   "api sandbox printers patch worlds replay addons builtin manifests output"),
    ("commands",    "tls oci images api relay printers kinds patch snapshot-file replay addons builtin system manifests \
                     output session health dashboard authoring"),
    ("client-binary", "api commands"),
    ("sampan",      "tls yaml api shim wasm keeper data-plane builtin hosts output session daemon commands"),
];

/// Returns the row of a package.
fn row(package: &serde_json::Value) -> Option<(&'static str, &'static str)> {
    let name = package["name"].as_str()?;
    let name = name.strip_prefix("sampan-").unwrap_or(name);
    IMPORTS.iter().copied().find(|(known, _)| *known == name)
}

/// Returns dependencies between crates of the kernel that the table does not allow, from the JSON of `cargo metadata`.
/// Development and build dependencies are not checked, as they are not part of the binary.
pub fn forbidden_imports(metadata: &serde_json::Value) -> Vec<String> {
    let mut found = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        if package["manifest_path"]
            .as_str()
            .is_some_and(|path| path.contains("/tests/"))
        {
            continue;
        }
        let Some((name, allowed)) = row(package) else {
            found.push(format!(
                "{} has no row in the import table of tests/tidy",
                package["name"]
            ));
            continue;
        };
        let dependencies = package["dependencies"].as_array().into_iter().flatten();
        let ours = dependencies.filter(|dependency| dependency["path"].is_string() && dependency["kind"].is_null());
        for (imported, _) in ours.filter_map(row) {
            if !allowed
                .split(' ')
                .chain(LIBRARIES.split(' '))
                .any(|one| one == imported)
            {
                found.push(format!("{name} imports {imported}: the table allows \"{allowed}\""));
            }
        }
    }
    found
}

/// Returns the imports that pass the model: of a plugin's library by the kernel, and of anything above the model by the model.
/// The argument is the JSON of `cargo metadata` for a workspace.
pub fn imports_past_the_model(metadata: &serde_json::Value) -> Vec<String> {
    let mut found = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let home = package["manifest_path"].as_str().unwrap_or_default();
        let dependencies = package["dependencies"].as_array().into_iter().flatten();
        let linked = dependencies.filter(|dependency| dependency["kind"].is_null());
        for path in linked.filter_map(|dependency| dependency["path"].as_str()) {
            let is_of_plugins = path.contains("/plugins/") && home.contains("/kernel/");
            if (is_of_plugins || home.contains(MODEL)) && !path.contains(MODEL) {
                found.push(format!("{} imports {path}", package["name"]));
            }
        }
    }
    found
}

/// Returns the kernel's files that compile a file of `plugins/` with the attribute `path`, which no manifest shows.
pub fn paths_into_plugins(root: &Path, files: &[(PathBuf, String)]) -> Vec<String> {
    let kernel = root.join("kernel");
    let reaches_up = |line: &str| line.trim_start().starts_with("#[path") && line.contains("../plugins/");

    let found = files
        .iter()
        .filter(|(path, text)| path.starts_with(&kernel) && text.lines().any(reaches_up));
    found.map(|(path, _)| path.display().to_string()).collect()
}

/// Returns the text of a file without the module of tests that ends it.
pub(crate) fn without_tests(text: &str) -> &str {
    text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default()
}
