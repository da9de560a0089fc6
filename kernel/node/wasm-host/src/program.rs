//! A compiled and linked workload. It is instantiated in microseconds.
use crate::{
    engine::{HostEngine, Needs},
    error::WorkloadError,
    host::Host,
    linking::{compatible_version, link_error},
};
use sampan_sandbox::workload::bounded;
use std::sync::Arc;
use wasmtime::{
    InstancePre, Module,
    component::{self, Component},
};
use wasmtime_wasi::{p2::bindings::CommandPre, p3};
use wasmtime_wasi_http::{p2::bindings::ProxyPre, p3::bindings::ServicePre};

/// The entry point of a WASI preview 1 program.
pub const START: &str = "_start";

/// The type of a component, by its exports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Runs once: `wasi:cli/run`, or `_start` of a core module.
    Command,
    /// Handles requests: `wasi:http/incoming-handler` of WASI 0.2, or `wasi:http/handler` of 0.3. Or Spin's Redis messages.
    Server,
}

/// The export by which a component is run.
#[derive(Clone, Copy)]
pub enum Entry {
    Service,
    Proxy,
    Subscriber,
    AsyncCommand,
    Command,
}

impl Entry {
    /// Selects among a component's exports. With both kinds it is a server: it would not have an HTTP handler otherwise.
    pub fn of(exports: &[&str]) -> Result<Self, WorkloadError> {
        let known = [
            (("wasi:http/handler", "0.3"), Entry::Service),
            (("wasi:http/incoming-handler", "0.2"), Entry::Proxy),
            (("spin:redis/inbound-redis", "3"), Entry::Subscriber),
            (("fermyon:spin/inbound-redis", ""), Entry::Subscriber),
            (("wasi:cli/run", "0.3"), Entry::AsyncCommand),
            (("wasi:cli/run", "0.2"), Entry::Command),
        ];
        let has = |wanted| exports.iter().any(|export| compatible_version(export) == wanted);
        let found = known.into_iter().find(|(wanted, _)| has(*wanted));
        found.map(|(_, entry)| entry).ok_or_else(|| WorkloadError::Kind {
            exports: match exports {
                [] => "none".to_owned(),
                _ => bounded(exports.join(", ")),
            },
        })
    }

    pub fn kind(self) -> Kind {
        match self {
            Entry::Service | Entry::Proxy | Entry::Subscriber => Kind::Server,
            Entry::AsyncCommand | Entry::Command => Kind::Command,
        }
    }
}

#[derive(Clone)]
pub(crate) enum Pre {
    /// A command for WASI preview 1, which many toolchains still produce.
    Module(InstancePre<Host>),
    /// A command and a server for WASI 0.2.
    Command(CommandPre<Host>),
    Proxy(ProxyPre<Host>),
    /// A command and a server for WASI 0.3.
    AsyncCommand(p3::bindings::CommandPre<Host>),
    Service(ServicePre<Host>),
    /// A handler of Redis messages alone.
    Subscriber(component::InstancePre<Host>),
}

/// A loaded workload.
#[derive(Clone)]
pub struct Program {
    pub(crate) engine: Arc<HostEngine>,
    pub(crate) pre: Pre,
    pub(crate) needs: Needs,
}

impl Program {
    pub(crate) fn new(engine: &Arc<HostEngine>, component: &Component) -> Result<Self, WorkloadError> {
        let ty = component.component_type();
        let wasmtime = engine.engine();
        let entry = Entry::of(&ty.exports(wasmtime).map(|(name, _)| name).collect::<Vec<_>>())?;
        let link = || (engine.linkers.component)(component, engine.pool().purpose);
        let pre = engine.link_ahead(component).map_or_else(link, Ok);
        let pre = pre.and_then(|pre| match entry {
            Entry::Service => ServicePre::new(pre).map(Pre::Service),
            Entry::Proxy => ProxyPre::new(pre).map(Pre::Proxy),
            Entry::Subscriber => Ok(Pre::Subscriber(pre)),
            Entry::AsyncCommand => p3::bindings::CommandPre::new(pre).map(Pre::AsyncCommand),
            Entry::Command => CommandPre::new(pre).map(Pre::Command),
        });
        Ok(Program {
            engine: engine.clone(),
            pre: pre.map_err(link_error)?,
            needs: Needs::of(component.resources_required())?,
        })
    }

    /// Links a core module to WASI preview 1. It runs without an adapter to a component: adapters use the module's own
    /// memory, which the allocators of some languages do not expect.
    pub(crate) fn of_module(engine: &Arc<HostEngine>, module: &Module) -> Result<Self, WorkloadError> {
        if module
            .get_export(START)
            .and_then(|export| export.func().cloned())
            .is_none()
        {
            return Err(WorkloadError::NoStart);
        }
        let pre = (engine.linkers.module)(module);
        Ok(Program {
            engine: engine.clone(),
            pre: Pre::Module(pre.map_err(link_error)?),
            needs: Needs::of(Some(module.resources_required()))?,
        })
    }

    /// Returns the linked component of a server.
    pub(crate) fn handler(&self) -> Result<&component::InstancePre<Host>, WorkloadError> {
        match &self.pre {
            Pre::Proxy(pre) => Ok(pre.instance_pre()),
            Pre::Service(pre) => Ok(pre.instance_pre()),
            Pre::Subscriber(pre) => Ok(pre),
            _ => Err(WorkloadError::NoServer),
        }
    }

    pub(crate) fn serves_http(&self) -> bool {
        matches!(self.pre, Pre::Proxy(_) | Pre::Service(_))
    }

    pub fn kind(&self) -> Kind {
        match self.pre {
            Pre::Module(_) | Pre::Command(_) | Pre::AsyncCommand(_) => Kind::Command,
            Pre::Proxy(_) | Pre::Service(_) | Pre::Subscriber(_) => Kind::Server,
        }
    }
}
