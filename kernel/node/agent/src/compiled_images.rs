//! Checks and compiles the modules of Wasm images, once for each image, so that no pod starts with one that cannot run.
use crate::{config::AgentConfig, pod::digest_of};
use parking_lot::Mutex;
use sampan_images::{Digest, Prepared};
use sampan_sandbox::{Compiler, workload::bounded};
use sampan_tasks::spawn_blocking;
use sampan_wasm::{Checked, Kind};
use std::{
    collections::HashMap,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::OnceCell, time::timeout};

/// Limit of a module in bytes.
const MAX_MODULE: u64 = 512 << 20;
/// Work that ends within this time is not announced: it mostly finds the code in the cache.
const ANNOUNCE_AFTER: Duration = Duration::from_millis(250);

/// The Wasm images that are known to run. Clones share them.
#[derive(Clone)]
pub struct CompiledImages {
    /// Directory of compiled Wasm.
    cache: PathBuf,
    compiler: Compiler,
    /// By manifest. A failure is not kept, since the node may be its cause.
    kinds: Arc<Mutex<HashMap<Digest, Arc<OnceCell<Checked>>>>>,
}

/// Progress of a compilation.
#[derive(Clone, Copy, Debug)]
pub enum Compilation {
    Running,
    Ended(Duration),
}

/// Why a Wasm image cannot run, with the names of the imports or features.
#[derive(Debug, thiserror::Error)]
#[error("cannot run: {0}")]
pub struct CannotRun(String);

/// A module of an image, with its id if it is a component of a Spin application.
type Module = (Option<String>, PathBuf);

impl CompiledImages {
    pub fn new(config: &AgentConfig) -> Self {
        CompiledImages {
            cache: config.cache.clone(),
            compiler: config.compiler.clone(),
            kinds: Arc::default(),
        }
    }

    pub fn contains(&self, manifest: &Digest) -> bool {
        self.kinds.lock().get(manifest).is_some_and(|kind| kind.initialized())
    }

    /// Names the imports of a compiled image that nodes lack.
    pub fn warning(&self, manifest: &Digest) -> Option<String> {
        self.kinds.lock().get(manifest)?.get()?.warning.clone()
    }

    pub fn forget(&self, manifests: &[Digest]) {
        self.kinds.lock().retain(|manifest, _| !manifests.contains(manifest));
    }

    /// Compiles an image unless that is done, and returns its kind: `None` for a container's. The versions of a
    /// workload share work within `namespace`, which is empty for an image that no pod has asked for.
    ///
    /// # Errors
    /// If one of its modules cannot run.
    pub async fn compile(
        &self,
        prepared: &Prepared,
        namespace: &str,
        progress: impl Fn(Compilation) + Send + Sync,
    ) -> Result<Option<Kind>, CannotRun> {
        let modules: Vec<Module> = match prepared {
            Prepared::Container { .. } => return Ok(None),
            Prepared::Wasm { module_path, .. } => vec![(None, module_path.clone())],
            Prepared::Spin { components, .. } => components
                .iter()
                .map(|one| (Some(one.settings.id.clone()), one.module_path.clone()))
                .collect(),
        };

        let cell = self.kinds.lock().entry(prepared.digest()).or_default().clone();
        let images = self.clone();
        let namespace = namespace.to_owned();
        let begun = Instant::now();
        let progress = &progress;
        let mut kind = pin!(cell.get_or_try_init(move || async move {
            let ended = spawn_blocking(move || images.compile_all(&modules, &namespace)).await;
            let (kind, has_compiled) = ended.map_err(|error| CannotRun(error.to_string()))??;
            if has_compiled {
                progress(Compilation::Ended(begun.elapsed()));
            }
            Ok::<_, CannotRun>(kind)
        }));

        if let Ok(kind) = timeout(ANNOUNCE_AFTER, &mut kind).await {
            return kind.map(|checked| Some(checked.kind));
        }
        progress(Compilation::Running);
        kind.await.map(|checked| Some(checked.kind))
    }

    /// Returns the result of the checks, and whether the cache lacked a module. Blocks.
    fn compile_all(&self, modules: &[Module], namespace: &str) -> Result<(Checked, bool), CannotRun> {
        let named = |id: &Option<String>, reason: String| match id {
            Some(id) => format!("component {id:?}: {reason}"),
            None => reason,
        };

        let mut kind = Kind::Server;
        let mut warnings = Vec::new();
        let mut has_compiled = false;

        // All are checked first, since that takes a fraction of the time of a compilation.
        for (id, path) in modules {
            let checked = check(path).map_err(|reason| CannotRun(named(id, reason)))?;
            kind = checked.kind;
            if id.is_some() && kind != Kind::Server {
                return Err(CannotRun(named(
                    id,
                    "it has a trigger, but exports no handler".to_owned(),
                )));
            }
            warnings.extend(checked.warning.map(|warning| named(id, warning)));
        }

        for (id, path) in modules {
            match sampan_wasm::precompile(&self.compiler, path, digest_of(path).as_deref(), &self.cache, namespace) {
                Ok(was_missing) => has_compiled |= was_missing,
                Err(error) if error.passes() => tracing::warn!(%error, "a Wasm module is compiled when its pod starts"),
                Err(error) => return Err(CannotRun(named(id, error.to_string()))),
            }
        }

        let warning = (!warnings.is_empty()).then(|| bounded(warnings.join("; ")));
        Ok((Checked { kind, warning }, has_compiled))
    }
}

fn check(module: &Path) -> Result<Checked, String> {
    let mut bytes = Vec::new();
    let read = File::open(module).and_then(|file| file.take(MAX_MODULE + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("{}: {error}", module.display()))? as u64 > MAX_MODULE {
        return Err(format!("it is larger than the limit of {} MiB", MAX_MODULE >> 20));
    }
    sampan_wasm::check(&bytes).map_err(|error| error.to_string())
}
