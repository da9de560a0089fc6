//! Filters: components of `wasi:http/proxy` in front of an Ingress backend.
//!
//! Each request is handled by a new instance. The filter responds by itself, or forwards the request with
//! `wasi:http/outgoing-handler`. Requests to the original authority go to the backend; all others are refused. Bodies
//! are streamed, and timeouts count from the last piece that was transferred, so long transfers are possible.
mod request;

use super::{
    engine::HostEngine,
    error::WorkloadError,
    host::{Host, Settings, Stdio},
    program::{Pre, Program},
};
use sampan_sandbox::workload::FILTER_MEMORY;
use serde_json::Value;
use std::{sync::Arc, time::Duration};
use tokio::{runtime::Handle, sync::Semaphore};
use wasmtime::component::Component;
use wasmtime_wasi_http::p2::bindings::ProxyPre;

/// Limits of a filter.
#[derive(Clone, Copy, Debug)]
pub struct FilterLimits {
    /// Bytes of linear memory of an instance. The pool of filters has room for the default.
    pub memory: usize,
    /// Time without any transfer of data after which a running instance is stopped.
    pub computing: Duration,
    /// Time without any transfer of data after which the request is given up.
    pub still: Duration,
    /// Concurrent requests; more wait for as long as `computing`.
    pub turns: usize,
    /// Requests that the filter may forward for each that it receives.
    pub onward: u32,
}

impl Default for FilterLimits {
    fn default() -> Self {
        FilterLimits {
            memory: FILTER_MEMORY,
            computing: Duration::from_secs(5),
            still: Duration::from_secs(60),
            turns: 200,
            onward: 8,
        }
    }
}

/// The original destination of a request.
#[derive(Clone, Debug)]
pub struct RequestOrigin {
    /// `shop.example:8080`
    pub authority: String,
    pub https: bool,
}

/// Why a filter did not respond.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failed {
    #[error("it is busy: it handles {0} requests at a time")]
    Busy(usize),
    #[error("it cannot be started: {0}")]
    Start(String),
    #[error("it trapped: {0}")]
    Trapped(String),
    #[error("it needed more than its limit of {} MiB of memory", .0 >> 20)]
    OutOfMemory(usize),
    #[error("the filters of this node needed more than the {} MiB of memory that they share", .0 >> 20)]
    Crowded(usize),
    #[error("it timed out after {} ms without sending or receiving data", .0.as_millis())]
    Late(Duration),
    #[error("it ended without a response")]
    Silent,
    #[error("it reported an error: {0}")]
    Reported(String),
}

/// A loaded filter.
pub struct Filter {
    engine: Arc<HostEngine>,
    pre: ProxyPre<Host>,
    settings: Arc<Settings>,
    limits: FilterLimits,
    turns: Arc<Semaphore>,
    /// Runtime of the instances, apart from the caller's threads.
    runtime: Handle,
}

impl Filter {
    /// Compiles a filter or loads it from the cache. The fields of its configuration become environment variables.
    ///
    /// # Errors
    /// If the filter cannot be run.
    pub fn load(
        engine: &Arc<HostEngine>,
        bytes: &[u8],
        config: &Value,
        limits: FilterLimits,
        runtime: Handle,
    ) -> Result<Filter, WorkloadError> {
        Filter::of(engine.load_bytes(bytes)?, config, limits, runtime)
    }

    /// As [`Filter::load`], from the result of [`Filter::code`].
    ///
    /// # Errors
    /// If another version or configuration of Wasmtime has compiled it.
    ///
    /// # Safety
    /// `code` must be an unchanged result of [`Filter::code`].
    #[allow(unsafe_code)] // Wasmtime cannot check machine code.
    pub unsafe fn of_code(
        engine: &Arc<HostEngine>,
        code: &[u8],
        config: &Value,
        limits: FilterLimits,
        runtime: Handle,
    ) -> Result<Filter, WorkloadError> {
        // SAFETY: the caller guarantees that Wasmtime has returned the code.
        let component = unsafe { Component::deserialize(engine.engine(), code) };
        let component = component.map_err(|error| WorkloadError::Engine(format!("{error:#}")))?;
        Filter::of(Program::new(engine, &component)?, config, limits, runtime)
    }

    /// Returns the machine code, for another process.
    ///
    /// # Errors
    /// If Wasmtime cannot serialize it.
    pub fn code(&self) -> Result<Vec<u8>, WorkloadError> {
        let code = self.pre.instance_pre().component().serialize();
        code.map_err(|error| WorkloadError::Engine(format!("{error:#}")))
    }

    fn of(program: Program, config: &Value, limits: FilterLimits, runtime: Handle) -> Result<Filter, WorkloadError> {
        let engine = &program.engine;
        let Pre::Proxy(pre) = program.pre else {
            return Err(WorkloadError::Kind {
                exports: "wasi:cli/run: it is a command".to_owned(),
            });
        };

        let named = config.as_object().into_iter().flatten();
        let env = named.map(|(name, value)| {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            (name.clone(), text)
        });
        let settings = Arc::new(Settings {
            args: vec!["filter".to_owned()],
            env: env.collect(),
            memory: limits.memory,
            deadline: Some(limits.computing),
            stdio: Stdio::Nowhere,
            alone: true,
            ..Settings::default()
        });

        // Fail now, not with the first request, if no instance can be created.
        settings.store(engine, None)?;
        Ok(Filter {
            engine: engine.clone(),
            pre,
            settings,
            limits,
            turns: Arc::new(Semaphore::new(limits.turns)),
            runtime,
        })
    }
}
