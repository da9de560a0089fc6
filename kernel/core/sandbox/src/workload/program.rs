//! A compiled and linked workload. It is instantiated in microseconds.
use super::{engine::WorkloadEngine, error::WorkloadError, host::Host};
use std::sync::Arc;
use wasmtime::{
    InstancePre, Module,
    component::{Component, Linker},
};
use wasmtime_wasi::p2::bindings::CommandPre;
use wasmtime_wasi_http::p2::bindings::ProxyPre;

/// The entry point of a WASI preview 1 program.
pub(crate) const START: &str = "_start";

/// The type of a component, by its exports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Runs once: `wasi:cli/run`, or `_start` of a core module.
    Command,
    /// Handles requests: `wasi:http/incoming-handler`.
    Server,
}

#[derive(Clone)]
pub(crate) enum Pre {
    Command(CommandPre<Host>),
    /// A command for WASI preview 1, which many toolchains still produce.
    Module(InstancePre<Host>),
    Server(ProxyPre<Host>),
}

/// A loaded workload.
#[derive(Clone)]
pub struct Program {
    pub(crate) engine: Arc<WorkloadEngine>,
    pub(crate) pre: Pre,
}

impl Program {
    pub(crate) fn new(engine: &Arc<WorkloadEngine>, component: &Component) -> Result<Self, WorkloadError> {
        let kind = kind_of(engine, component)?;
        let link = |error: wasmtime::Error| WorkloadError::Link(format!("{error:#}"));
        let mut linker = Linker::<Host>::new(engine.engine());
        wasmtime_wasi::p2::add_to_linker_async(&mut linker).map_err(link)?;
        wasmtime_wasi_http::p2::add_only_http_to_linker_async(&mut linker).map_err(link)?;
        let pre = linker.instantiate_pre(component).map_err(link)?;
        let pre = match kind {
            Kind::Command => Pre::Command(CommandPre::new(pre).map_err(link)?),
            Kind::Server => Pre::Server(ProxyPre::new(pre).map_err(link)?),
        };
        Ok(Program {
            engine: engine.clone(),
            pre,
        })
    }

    /// Links a core module to WASI preview 1. It runs without an adapter to a component: adapters use the module's own
    /// memory, which the allocators of some languages do not expect.
    pub(crate) fn of_module(engine: &Arc<WorkloadEngine>, module: &Module) -> Result<Self, WorkloadError> {
        if module
            .get_export(START)
            .and_then(|export| export.func().cloned())
            .is_none()
        {
            return Err(WorkloadError::NoStart);
        }
        let link = |error: wasmtime::Error| WorkloadError::Link(format!("{error:#}"));
        let mut linker = wasmtime::Linker::<Host>::new(engine.engine());
        wasmtime_wasi::p1::add_to_linker_async(&mut linker, |host| &mut host.wasi).map_err(link)?;
        Ok(Program {
            engine: engine.clone(),
            pre: Pre::Module(linker.instantiate_pre(module).map_err(link)?),
        })
    }

    pub fn kind(&self) -> Kind {
        match self.pre {
            Pre::Command(_) | Pre::Module(_) => Kind::Command,
            Pre::Server(_) => Kind::Server,
        }
    }
}

/// Returns the type. A component with both exports is a server: it would not have an HTTP handler otherwise.
fn kind_of(engine: &WorkloadEngine, component: &Component) -> Result<Kind, WorkloadError> {
    let ty = component.component_type();
    let exports: Vec<&str> = ty.exports(engine.engine()).map(|(name, _)| name).collect();
    let has = |prefix: &str| exports.iter().any(|export| export.starts_with(prefix));
    if has("wasi:http/incoming-handler@0.2") {
        return Ok(Kind::Server);
    }
    if has("wasi:cli/run@0.2") {
        return Ok(Kind::Command);
    }
    let exports = if exports.is_empty() {
        "none".to_owned()
    } else {
        exports.join(", ")
    };
    Err(WorkloadError::Kind { exports })
}
