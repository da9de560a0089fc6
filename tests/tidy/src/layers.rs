//! The layers of the kernel: which crate may import which, and how large the core and a crate may be.
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The folder of the microkernel.
pub const CORE: &str = "kernel/core";

/// The maximum number of lines of the core, without tests.
pub const MAX_CORE_LINES: usize = 27_000;

/// The maximum number of lines of a crate, without tests.
const MAX_CRATE_LINES: usize = 19_000;

/// The package of the client for macOS and Windows.
pub const CLIENT: &str = "sampan-client-binary";

/// Crates that every crate may import.
const LIBRARIES: &str = "atomic-file backoff heap http introspection metrics mount-table pipeline supervision traces";

/// Each crate with the crates that it may import, without the prefix `sampan-`. A crate imports only from rows above it.
#[rustfmt::skip]
const IMPORTS: &[(&str, &str)] = &[
    ("atomic-file", ""),
    ("backoff",     ""),
    ("heap",        ""),
    ("mount-table", ""),
    ("metrics",     ""),
    ("pipeline",    ""),
    ("supervision", ""),
    ("tls",         ""),
    ("traces",      ""),
    ("yaml",        ""),
    ("http",        "tls"),
    ("introspection", ""),
    ("oci",         "tls"),
    ("container",   "oci"),
    ("api",         ""),
    ("tunnel",      "api tls"),
    // core
    ("state",       "api"),
    ("engine-config", ""),
    ("sandbox",     "api engine-config"),
    ("replica",     "api tls state"),
    ("plugin-host", "api state sandbox replica"),
    ("scheduling",  "api state sandbox replica plugin-host"),
    // control
    ("adapters",    ""),
    ("expressions", "api"),
    ("printers",    "api"),
    ("kinds",       "api state printers"),
    ("patch",       "api state kinds"),
    ("keys",        "api tls state replica"),
    ("auth",        "api tls state replica expressions keys"),
    ("webhooks",    "api tls state replica kinds auth"),
    ("custom",      "api state replica plugin-host expressions kinds patch webhooks"),
    ("admission-plugins", "api sandbox"),
    ("node-worlds", "api sandbox"),
    ("admission",   "api state sandbox replica plugin-host expressions kinds patch auth webhooks custom admission-plugins"),
    ("node-clients", "api tls tunnel replica webhooks"),
    ("pod-metrics", "api state replica kinds custom node-clients"),
    ("snapshot-file", "api tls state"),
    ("backup",      "api tls state replica keys snapshot-file"),
    ("replay",      "api state sandbox scheduling snapshot-file"),
    ("flow-control", "api state replica kinds auth custom"),
    ("watches",     "api state replica kinds auth"),
    ("server",      "api tls state sandbox replica plugin-host scheduling replay kinds patch auth webhooks custom admission \
                     keys backup watches flow-control node-clients pod-metrics tunnel adapters admission-plugins"),
    ("gateway",     "api tls yaml printers kinds"),
    // node
    ("shim",        ""),
    ("topology",    ""),
    ("devices",     "shim topology"),
    ("netlink",     ""),
    ("overlay",     "tls"),
    ("client",      "api tls"),
    ("csi",         "api client"),
    ("wasm",        "api tls sandbox"),
    ("keeper",      "shim wasm"),
    ("subscriptions", "api client"),
    ("node-plugins", "api sandbox node-worlds client"),
    ("data-plane",  "tls sandbox wasm shim overlay node-plugins"),
    ("network",     "api tls sandbox overlay client node-plugins data-plane netlink subscriptions"),
    ("storage",     "api sandbox shim container client csi node-plugins"),
    ("runtime",     "api container shim keeper"),
    ("kubelet-api", "api tls shim client storage"),
    ("pod-lifecycle", "api shim container client wasm storage kubelet-api topology"),
    ("agent",       "api tls sandbox wasm shim keeper container devices client network node-plugins storage tunnel \
                     runtime pod-lifecycle kubelet-api topology"),
    // cli
    ("nested-build", ""),
    ("addons",      ""),
    ("builtin",     "api addons"),
    ("system",      ""),
    ("hosts",       "netlink"),
    ("go-template", ""),
    ("output",      "api printers"),
    ("manifests",   "api yaml printers output"),
    ("session",     "api tls yaml printers system output manifests"),
    ("remote",      "api system output manifests session"),
    ("describe",    "api printers kinds output manifests"),
    ("dashboard",   "api printers kinds addons manifests session"),
    ("federation",  "tls output manifests"),
    ("kustomize",   "api patch output manifests"),
    ("dockerfile",  "container output"),
    ("daemon",      "api tls state sandbox replica printers auth server gateway container client network agent builtin \
                     kinds node-plugins backup output manifests session hosts topology"),
    ("formats",     "api printers kinds go-template output manifests"),
    ("authoring",   "api adapters addons output manifests formats"),
    ("plugin-test", "api adapters admission-plugins sandbox replay printers node-worlds builtin output manifests formats \
                     authoring"),
    ("commands",    "api tls oci printers kinds patch snapshot-file addons system output manifests session remote describe \
                     dashboard federation kustomize formats authoring container replay builtin dockerfile plugin-test"),
    ("client-binary", "api commands"),
    ("cluster",     "api tls printers netlink node-plugins data-plane network hosts system output session daemon formats"),
    ("demo",        "api hosts builtin session daemon commands"),
    ("sampan",      "api tls shim wasm keeper data-plane builtin output session daemon commands demo cluster"),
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

/// Counts the lines below a folder, without files of tests and without the module of tests that ends a file.
pub fn lines_without_tests(dir: &Path, files: &[(PathBuf, String)]) -> usize {
    let is_code = |path: &Path| {
        let inner = path.strip_prefix(dir);
        inner.is_ok_and(|inner| !inner.to_string_lossy().contains("tests"))
    };
    let code = files.iter().filter(|(path, _)| is_code(path));
    code.map(|(_, text)| without_tests(text).lines().count()).sum()
}

/// Returns the text of a file without the module of tests that ends it.
pub(crate) fn without_tests(text: &str) -> &str {
    text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default()
}

/// Returns the crates with more than `MAX_CRATE_LINES` lines. A crate's folder may hold other crates, so only `src` counts.
pub fn large_crates(files: &[(PathBuf, String)]) -> Vec<String> {
    let folders = files.iter().flat_map(|(path, _)| path.ancestors());
    let folders: BTreeSet<&Path> = folders
        .filter(|dir| dir.ends_with("src") && dir.with_file_name("Cargo.toml").is_file())
        .collect();
    let too_large = |dir: &Path| {
        let lines = lines_without_tests(dir, files);
        (lines > MAX_CRATE_LINES).then(|| format!("{} has {lines} lines", dir.display()))
    };
    folders.into_iter().filter_map(too_large).collect()
}
