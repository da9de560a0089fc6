//! Runtime of filters: an engine and separate threads, so that a busy filter does not block other parts of the node.
use sampan_node_plugins::LoadError;
use sampan_sandbox::Compiler;
use sampan_wasm::{Filter, FilterLimits, Pool, WorkloadEngine};
use serde_json::Value;
use std::{path::PathBuf, sync::Arc};
use tokio::runtime::{Builder, Runtime};

/// Maximum number of instances of all filters.
const MAX_INSTANCES: u32 = 400;

/// Maximum memory of all instances, in bytes. They share it, since some are small, and filters must not use up the
/// node's memory.
const MAX_MEMORY: usize = 1 << 30;

/// The runtime of filters, created for the first one.
pub struct FilterRuntime {
    engine: Arc<WorkloadEngine>,
    runtime: Option<Runtime>,
}

impl FilterRuntime {
    /// Creates a runtime. `compiler` compiles the filters, and `cache` stores the results.
    ///
    /// # Errors
    /// If this machine cannot run filters.
    pub fn new(compiler: Compiler, cache: PathBuf) -> Result<Self, LoadError> {
        let engine = WorkloadEngine::compiled_by(compiler, Some(cache), Pool::of(MAX_INSTANCES).sharing(MAX_MEMORY));
        let engine = engine.map_err(invalid)?;
        let threads = std::thread::available_parallelism().map_or(1, |cores| cores.get().min(4));
        let mut runtime = Builder::new_multi_thread();
        runtime.worker_threads(threads).thread_name("filters").enable_all();
        let runtime = runtime.build().map_err(invalid)?;
        Ok(FilterRuntime {
            engine,
            runtime: Some(runtime),
        })
    }

    /// Compiles a filter. Blocks.
    ///
    /// # Errors
    /// Why the filter cannot be run, permanently or now.
    pub fn load(&self, bytes: &[u8], config: &Value) -> Result<Filter, LoadError> {
        let stopped = || LoadError::Transient("the runtime of filters has stopped".to_owned());
        let runtime = self.runtime.as_ref().ok_or_else(stopped)?.handle().clone();
        Filter::load(&self.engine, bytes, config, FilterLimits::default(), runtime).map_err(|error| {
            if error.passes() {
                LoadError::Transient(error.to_string())
            } else {
                invalid(error)
            }
        })
    }
}

fn invalid(why: impl std::fmt::Display) -> LoadError {
    LoadError::Invalid(format!(
        "cannot run the filter, so the previous one remains active, or else its Ingresses answer 503: {why}"
    ))
}

impl Drop for FilterRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
