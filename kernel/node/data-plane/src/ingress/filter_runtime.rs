//! Runs the filters that Ingresses name, on threads of their own, so that a busy filter does not block other traffic.
//!
//! The agent compiles a filter, since the worker can read no cache and start no compiler. A trap only fails the request
//! that caused it: otherwise any client that can make a filter trap could have it removed.
//!
//! Keeps the invariant I6 of `docs/internals/networking.md`.
#![allow(unsafe_code)] // Wasmtime cannot check machine code.
use super::{Body, Filters, Onward, failed_filter};
use crate::{Entry, process, tables::FilterSettings};
use futures::future::BoxFuture;
use http::{Request, Response};
use parking_lot::{Mutex, RwLock};
use rustix::fs::{MemfdFlags, SealFlags, memfd_create};
use sampan_sandbox::Compiler;
use sampan_wasm::{Filter, FilterLimits, Pool, RequestOrigin, WorkloadEngine, WorkloadError};
use serde_json::Value;
use std::{
    collections::HashMap,
    fs::File,
    io::{self, Write},
    os::{fd::OwnedFd, unix::fs::FileExt},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::runtime::{Builder, Handle, Runtime};

/// Maximum number of instances of all filters.
const MAX_INSTANCES: u32 = 400;

/// Maximum memory of all instances, in bytes. They share it, since some are small, and filters must not use up the
/// node's memory.
const MAX_MEMORY: usize = 1 << 30;

/// Minimum time between two reports of a filter's failed requests.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

fn pool() -> Pool {
    Pool::of(MAX_INSTANCES).sharing(MAX_MEMORY)
}

/// Compiles a filter, checks that it can run, and returns a sealed file with its machine code. Blocks. Must be called within
/// a tokio runtime.
///
/// # Errors
/// Why the filter cannot be run, permanently or now.
pub fn compile(compiler: Compiler, cache: PathBuf, bytes: &[u8], config: &Value) -> Result<OwnedFd, WorkloadError> {
    let engine = WorkloadEngine::compiled_by(compiler, Some(cache), pool())?;
    let filter = Filter::load(&engine, bytes, config, FilterLimits::default(), Handle::current())?;
    sealed_file(&filter.code()?).map_err(WorkloadError::System)
}

/// The seals keep a worker that was attacked from changing the code of its successors.
fn sealed_file(bytes: &[u8]) -> io::Result<OwnedFd> {
    let mut file = File::from(memfd_create("filter", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?);
    file.write_all(bytes)?;
    rustix::fs::fcntl_add_seals(&file, SealFlags::WRITE | SealFlags::GROW | SealFlags::SHRINK)?;
    Ok(file.into())
}

fn read(file: &OwnedFd) -> io::Result<Vec<u8>> {
    let file = File::from(file.try_clone()?);
    let mut bytes = vec![0; file.metadata()?.len().try_into().map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Gets the slot of a filter, and why it has failed.
type OnFailure = Arc<dyn Fn(String, String) + Send + Sync>;

/// The filters in use.
pub(crate) struct LoadedFilters {
    /// Created for the first filter.
    runtime: Mutex<Option<FilterRuntime>>,
    by_slot: RwLock<HashMap<String, Arc<Loaded>>>,
    on_failure: OnFailure,
}

struct Loaded {
    slot: String,
    settings: FilterSettings,
    filter: Arc<Filter>,
    reported: Mutex<Option<Instant>>,
}

struct FilterRuntime {
    engine: Arc<WorkloadEngine>,
    handle: Handle,
    runtime: Option<Runtime>,
}

impl FilterRuntime {
    fn new() -> Result<Self, WorkloadError> {
        let threads = std::thread::available_parallelism().map_or(1, |cores| cores.get().min(4));
        let engine = WorkloadEngine::new(None, pool())?;
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(threads).thread_name("filters");
        builder.on_thread_start(process::reset_priority).enable_all();
        let runtime = builder.build().map_err(WorkloadError::System)?;
        Ok(FilterRuntime {
            engine,
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }
}

impl Drop for FilterRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl LoadedFilters {
    pub fn new(on_failure: impl Fn(String, String) + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(LoadedFilters {
            runtime: Mutex::default(),
            by_slot: RwLock::default(),
            on_failure: Arc::new(on_failure),
        })
    }

    /// Sets the filter of a slot for new requests, or removes it. Returns false if it cannot be loaded; the previous one then
    /// remains.
    pub fn set(&self, slot: &str, row: Option<Entry<FilterSettings>>) -> bool {
        let Some((settings, code)) = row.and_then(|row| Some((row.value, row.descriptor?))) else {
            self.by_slot.write().remove(slot);
            return true;
        };
        let is_loaded = |known: &Arc<Loaded>| known.settings == settings;
        if self.by_slot.read().get(slot).is_some_and(is_loaded) {
            return true;
        }
        let loaded = self.load(&code, &settings.config).map(|filter| Loaded {
            slot: slot.to_owned(),
            settings,
            filter: Arc::new(filter),
            reported: Mutex::default(),
        });
        loaded
            .map(|loaded| self.by_slot.write().insert(slot.to_owned(), Arc::new(loaded)))
            .map_err(|error| (self.on_failure)(slot.to_owned(), format!("the data plane cannot load it: {error}")))
            .is_ok()
    }

    fn load(&self, code: &OwnedFd, config: &Value) -> Result<Filter, WorkloadError> {
        let mut runtime = self.runtime.lock();
        let FilterRuntime { engine, handle, .. } = match &mut *runtime {
            Some(runtime) => runtime,
            none => none.insert(FilterRuntime::new()?),
        };
        let code = read(code).map_err(WorkloadError::Read)?;
        // SAFETY: only the agent writes rows, and the file is one of `compile`, which nobody can change.
        unsafe { Filter::of_code(engine, &code, config, FilterLimits::default(), handle.clone()) }
    }
}

impl Loaded {
    fn may_report(&self) -> bool {
        let mut reported = self.reported.lock();
        let is_due = reported.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL);
        if is_due {
            *reported = Some(Instant::now());
        }
        is_due
    }
}

impl Filters for LoadedFilters {
    fn answer(
        &self,
        name: &str,
        request_target: RequestOrigin,
        request: Request<Body>,
        onward: Onward,
    ) -> Option<BoxFuture<'static, Response<Body>>> {
        let loaded = self.by_slot.read().get(name)?.clone();
        let on_failure = self.on_failure.clone();
        Some(Box::pin(async move {
            let request = request.map(Body::for_filter);
            match loaded.filter.clone().answer(request_target, request, onward).await {
                Ok(response) => response.map(Body::filtered),
                Err(failed) => {
                    if loaded.may_report() {
                        on_failure(loaded.slot.clone(), failed.to_string());
                    }
                    failed_filter(&failed)
                }
            }
        }))
    }
}
