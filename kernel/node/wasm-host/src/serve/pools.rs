//! The room for a server's instances. A pool costs time and memory by its size even while it is empty, and Wasmtime cannot
//! enlarge one. So a server starts with a small pool, and loads its components into a second one while the first is full.
use super::expiring::Expiring;
use crate::{
    engine::{HostEngine, Needs, Pool},
    error::WorkloadError,
    program::Program,
    spec::ComponentFile,
};
use sampan_sandbox::Compiler;
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};

/// Time without an instance after which the second pool is dropped, with the pages that its slots have kept.
const LARGE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Pools {
    /// One for each route, here and in `large`.
    small: Vec<Program>,
    /// One permit for each instance that fits into the small pool.
    slots: Arc<Semaphore>,
    large: Expiring<OnceCell<Vec<Program>>>,
    large_pool: Pool,
    sources: Vec<ComponentFile>,
    cache: Option<PathBuf>,
}

/// The room for one instance. It must outlive the instance's store.
pub(super) struct InstanceSlot {
    pub program: Program,
    _small: Option<OwnedSemaphorePermit>,
    _large: Option<Arc<OnceCell<Vec<Program>>>>,
}

impl Pools {
    /// `small` has the programs of `sources`. At most `instances` exist at a time.
    pub fn new(small: Vec<Program>, sources: Vec<ComponentFile>, cache: Option<PathBuf>, instances: u32) -> Self {
        let needs = small
            .iter()
            .fold(Needs::default(), |most, program| most.max(program.needs));
        let room = small.first().and_then(|program| program.engine.pool().room_for(needs));
        Pools {
            slots: Arc::new(Semaphore::new(room.unwrap_or(instances) as usize)),
            small,
            large: Expiring::after(LARGE_TIMEOUT),
            large_pool: Pool::fitting(instances, needs),
            sources,
            cache,
        }
    }

    /// Drops the second pool if it has timed out. Returns false if there was none.
    pub fn expire(&self) -> bool {
        self.large.expire()
    }

    /// Returns room for an instance of a route's program.
    ///
    /// # Errors
    /// If the second pool cannot be created.
    pub async fn reserve(&self, route: usize) -> Result<InstanceSlot, WorkloadError> {
        if let Ok(permit) = self.slots.clone().try_acquire_owned() {
            return Ok(InstanceSlot {
                program: self.small[route].clone(),
                _small: Some(permit),
                _large: None,
            });
        }
        let large = self.large.get_or_create(OnceCell::new);
        let programs = large.get_or_try_init(|| async {
            let cache = self.cache.clone();
            let pool = self.large_pool;
            let sources = self.sources.clone();
            let small = self.small.clone();
            let linkers = self.small[route].engine.linkers;
            let loaded = sampan_tasks::spawn_blocking(move || {
                HostEngine::new(linkers, Compiler::default(), cache, pool)?.load_again(&sources, &small)
            });
            loaded.await.map_err(|error| WorkloadError::System(error.into()))?
        });
        let program = programs.await?[route].clone();
        Ok(InstanceSlot {
            program,
            _small: None,
            _large: Some(large),
        })
    }
}
