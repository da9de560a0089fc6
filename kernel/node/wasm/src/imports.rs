//! The interfaces that workloads can import. A linker gets only the packages that its component imports, so that the
//! others cost no time at the start.
mod config;
mod key_value;
mod logging;
mod missing;
mod name_lookup;
mod outbound_redis;
mod resources;
mod source_address;
mod spin_http;
mod sqlite;
mod wasi;

pub(crate) use missing::advice;
use sampan_sandbox::workload::Purpose;
use sampan_wasm_host::{
    Host,
    linking::{Linkers, compatible_version},
};
use wasmtime::{
    Engine, Module,
    component::{Component, InstancePre, Linker},
};
use wasmtime_wasi::I32Exit;

pub(crate) const LINKERS: Linkers = Linkers {
    component: link_component,
    module: link_module,
    all_interfaces: of_any_workload,
};

/// Interfaces that are linked together.
struct Group {
    /// Names such as `wasi:io`.
    packages: &'static [&'static str],
    /// As `compatible_version` returns them.
    versions: &'static [&'static str],
    link: fn(&mut Linker<Host>) -> wasmtime::Result<()>,
}

const WASI: &[&str] = &[
    "wasi:cli",
    "wasi:clocks",
    "wasi:filesystem",
    "wasi:http",
    "wasi:io",
    "wasi:random",
    "wasi:sockets",
];

/// Interfaces of known packages that no group has.
const ABSENT: &[&str] = &[
    "wasi:clocks/timezone",
    "wasi:http/handler",
    "wasi:http/incoming-handler",
    "wasi:keyvalue/watcher",
];

const GROUPS: &[Group] = &[
    Group {
        packages: WASI,
        versions: &["0.2"],
        link: |linker| {
            wasi::link_0_2(linker)?;
            source_address::bind_0_2(linker)?;
            name_lookup::restrict_0_2(linker)
        },
    },
    Group {
        packages: WASI,
        versions: &["0.3"],
        link: |linker| {
            wasi::link_0_3(linker)?;
            source_address::bind_0_3(linker)?;
            name_lookup::restrict_0_3(linker)
        },
    },
    Group {
        packages: &["wasi:config"],
        versions: config::VERSIONS,
        link: config::link_wasi,
    },
    Group {
        packages: &["wasi:logging"],
        versions: &["", "0.1.0-draft"],
        link: logging::link,
    },
    Group {
        packages: &["wasi:keyvalue"],
        versions: &["0.2.0-draft", "0.2.0-draft2"],
        link: key_value::link_wasi,
    },
    Group {
        packages: &["fermyon:spin/variables", "spin:variables"],
        versions: &["2", "3"],
        link: config::link_spin,
    },
    Group {
        packages: &["fermyon:spin/key-value", "spin:key-value"],
        versions: &["2", "3"],
        link: key_value::link_spin,
    },
    Group {
        packages: &["fermyon:spin/sqlite", "spin:sqlite"],
        versions: &["", "2", "3"],
        link: sqlite::link,
    },
    Group {
        packages: &["fermyon:spin/redis", "spin:redis/redis"],
        versions: &["", "2", "3"],
        link: outbound_redis::link,
    },
    Group {
        packages: &["fermyon:spin/http"],
        versions: &[""],
        link: spin_http::link,
    },
];

impl Group {
    fn has(&self, import: &str) -> bool {
        let (interface, version) = compatible_version(import);
        let package = interface.split_once('/').map_or(interface, |(package, _)| package);
        self.versions.contains(&version) && (self.packages.contains(&package) || self.packages.contains(&interface))
    }
}

/// Returns false if no linker has an import's interface in its version.
pub(crate) fn is_known(import: &str) -> bool {
    GROUPS.iter().any(|group| group.has(import)) && !ABSENT.contains(&compatible_version(import).0)
}

/// Links a workload's component. The functions of unknown interfaces trap.
pub(crate) fn link(mut linker: Linker<Host>, component: &Component) -> wasmtime::Result<InstancePre<Host>> {
    linker.instantiate_pre(component).or_else(|_| {
        missing::define(&mut linker, component, is_known)?;
        linker.instantiate_pre(component)
    })
}

/// Returns the linker of a workload with these imports.
pub(crate) fn of_workload(engine: &Engine, imports: &[&str]) -> wasmtime::Result<Linker<Host>> {
    let mut linker = Linker::new(engine);
    linker.allow_shadowing(true);
    for group in GROUPS {
        if imports.iter().any(|import| group.has(import)) {
            (group.link)(&mut linker)?;
        }
    }
    Ok(linker)
}

/// Returns a linker with all interfaces of workloads.
fn of_any_workload(engine: &Engine) -> wasmtime::Result<Linker<Host>> {
    let mut linker = Linker::new(engine);
    linker.allow_shadowing(true);
    GROUPS.iter().try_for_each(|group| (group.link)(&mut linker))?;
    Ok(linker)
}

fn link_component(component: &Component, purpose: Purpose) -> wasmtime::Result<InstancePre<Host>> {
    let engine = component.engine();
    if purpose == Purpose::Filter {
        // Filters have WASI 0.2 alone.
        let mut linker = Linker::new(engine);
        wasi::link_0_2(&mut linker)?;
        return linker.instantiate_pre(component);
    }
    let ty = component.component_type();
    let names: Vec<&str> = ty.imports(engine).map(|(name, _)| name).collect();
    link(of_workload(engine, &names)?, component)
}

fn link_module(module: &Module) -> wasmtime::Result<wasmtime::InstancePre<Host>> {
    let mut linker = of_module(module.engine())?;
    linker.define_unknown_imports_as_traps(module)?;
    linker.instantiate_pre(module)
}

/// Returns the linker of core modules: WASI preview 1, and `wasi_unstable` before it.
pub(crate) fn of_module(engine: &Engine) -> wasmtime::Result<wasmtime::Linker<Host>> {
    let mut linker = wasmtime::Linker::<Host>::new(engine);
    wasmtime_wasi::p1::add_to_linker_async(&mut linker, |host| &mut host.wasi)?;
    wasmtime_wasi::p0::add_to_linker_async(&mut linker, |host| &mut host.wasi)?;
    // Wasmtime's own function traps for codes above 125.
    let exit = |code: i32| -> wasmtime::Result<()> { Err(I32Exit(code).into()) };
    for module in ["wasi_snapshot_preview1", "wasi_unstable"] {
        linker.allow_shadowing(true).func_wrap(module, "proc_exit", exit)?;
    }
    Ok(linker)
}
