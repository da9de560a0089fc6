//! The runner of a dormant pod. It does what is the same for all pods before it knows its own.
use crate::{
    authorities, egress::shared::SharedNetwork, engine::HostEngine, error::WorkloadError, pagemap, serve::MainThread,
    spec::WorkloadSpec, user,
};
use serde_json::json;
use std::{fs, hint::black_box, io, os::fd::OwnedFd, sync::Arc, thread};

/// Heap that the wake of a small component needs.
const HEAP_KIB: usize = 256;

/// A runner without a workload. It has one thread.
pub struct Spare {
    engine: Arc<HostEngine>,
    main: MainThread,
}

impl Spare {
    /// Prepares this process, whose parent has created the engine.
    ///
    /// # Errors
    /// If the system refuses a descriptor.
    #[allow(unsafe_code)] // The call of `reopen`.
    pub fn new(engine: &Arc<HostEngine>) -> io::Result<Self> {
        // SAFETY: a spare is a forked child with one thread, and has not closed Wasmtime's descriptor.
        unsafe { pagemap::reopen() }?;
        let main = MainThread::new()?;
        Ok(Spare {
            engine: engine.clone(),
            main,
        })
    }

    /// Takes the page faults and lazy initialisations of a wake: it loads the trusted HTTP component with this digest from the
    /// cache, sends it a request, and unloads it. Does nothing if the cache lacks it.
    ///
    /// # Errors
    /// If the request fails. The spare must not serve then.
    pub fn warm_up(&self, sample: &str) -> io::Result<()> {
        let mount = json!({"host": "/proc/self/fd", "guest": "/", "readonly": true});
        let text = json!({"digest": sample, "env": ["A=b"], "mounts": [mount], "listen": ["0.0.0.0:0"], "dormant": {}});
        let spec: WorkloadSpec = serde_json::from_slice(text.to_string().as_bytes())?;
        let Ok(programs) = self.engine.load_all(&spec.sources()) else {
            return Ok(());
        };
        self.engine.untimed(|| self.main.warm_up(programs, &spec))?;
        // Groups and capabilities are changed for one thread, so another would keep those of root.
        if fs::read_dir("/proc/self/task")?.count() > 1 {
            return Err(io::Error::other("the sample component has started a thread"));
        }
        // The C library keeps its stack for the thread `epochs`.
        drop(thread::Builder::new().spawn(|| ()).map(thread::JoinHandle::join));
        // The last block keeps the C library from returning the pages of the others.
        black_box(Vec::from_iter((0..HEAP_KIB / 4).map(|_| Box::new([1_u8; 4096]))))
            .pop()
            .map(Box::leak);
        Ok(())
    }

    /// Serves on non-blocking listeners until it is idle or gets SIGTERM, and returns the exit code.
    pub fn serve(self, spec: &WorkloadSpec, listeners: Vec<OwnedFd>) -> u8 {
        let served = self.engine.load_all(&spec.sources()).and_then(|programs| {
            authorities::trust(spec);
            let joined = spec.dormant.iter().try_for_each(SharedNetwork::join);
            joined.map_err(WorkloadError::System)?;
            let opened = spec.user.map(|_| user::with_open_directories(spec)).transpose()?;
            self.main
                .serve(programs, opened.as_ref().unwrap_or(spec), Some(listeners))
        });
        crate::exit_code(spec, served)
    }
}
