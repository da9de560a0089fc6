//! The runner of a dormant pod. It does what is the same for all pods before it knows its own.
use crate::{
    egress::{shared::SharedNetwork, tls},
    engine::WorkloadEngine,
    error::WorkloadError,
    host::Settings,
    pagemap,
    serve::MainThread,
    spec::WorkloadSpec,
    user,
};
use std::{hint::black_box, io, os::fd::OwnedFd, sync::Arc, thread};

/// Bytes of stack and of heap that the first request of a small component needs. The C library keeps 128 KiB of free heap.
const STACK_BYTES: usize = 96 << 10;
const HEAP_BYTES: usize = 120 << 10;

/// Takes the page faults and lazy initialisations of a first request, as far as they need no component.
#[inline(never)]
fn warm_up(engine: &WorkloadEngine) {
    wasmtime::Engine::tls_eager_initialize();
    // The C library keeps its stack for the thread `epochs`.
    drop(thread::Builder::new().spawn(|| ()).map(thread::JoinHandle::join));
    drop(Arc::new(Settings::default()).store(engine, None));
    black_box(&mut [1_u8; STACK_BYTES]);
    let blocks: Vec<Vec<u8>> = vec![vec![1; 1024]; HEAP_BYTES / 1024];
    drop(black_box(blocks));
}

/// A runner without a workload. It has one thread.
pub struct Spare {
    engine: Arc<WorkloadEngine>,
    main: MainThread,
}

impl Spare {
    /// Prepares this process, whose parent has created the engine.
    ///
    /// # Errors
    /// If the system refuses a descriptor.
    pub fn new(engine: Arc<WorkloadEngine>) -> io::Result<Self> {
        pagemap::reopen()?;
        let main = MainThread::new()?;
        warm_up(&engine);
        Ok(Spare { engine, main })
    }

    /// Serves on non-blocking listeners until it is idle or gets SIGTERM, and returns the exit code.
    pub fn serve(self, spec: &WorkloadSpec, listeners: Vec<OwnedFd>) -> u8 {
        let served = self.engine.load_all(&spec.sources()).and_then(|programs| {
            tls::trust(spec);
            let joined = spec.dormant.iter().try_for_each(SharedNetwork::join);
            joined.map_err(WorkloadError::System)?;
            let opened = spec.user.map(|_| user::with_open_directories(spec)).transpose()?;
            self.main
                .serve(programs, opened.as_ref().unwrap_or(spec), Some(listeners))
        });
        crate::exit_code(spec, served)
    }
}
