//! Loads programs from files, from bytes or from the cache.
use crate::{
    engine::HostEngine, error::WorkloadError, program::Program, release_candidate::as_release, spec::ComponentFile,
};
use sampan_sandbox::{digest_of, workload};
use std::{fs::File, io::Read, path::Path, sync::Arc};

/// Limit of a component's file in bytes.
const MAX_COMPONENT_BYTES: u64 = 512 << 20;

impl HostEngine {
    /// Loads a workload from a file, whose digest may be known.
    ///
    /// # Errors
    /// If the workload cannot be run.
    pub fn load(self: &Arc<Self>, module: &Path, digest: Option<&str>) -> Result<Program, WorkloadError> {
        self.load_for(None, module, digest)
    }

    /// As `load`. A tenant's components that differ only in their initial state are compiled once.
    ///
    /// # Errors
    /// If the workload cannot be run.
    pub fn load_for(
        self: &Arc<Self>,
        tenant: Option<&str>,
        module: &Path,
        digest: Option<&str>,
    ) -> Result<Program, WorkloadError> {
        if let Some(component) = digest.and_then(|digest| self.cached(digest)) {
            return Program::new(self, &component);
        }
        if let Some(module) = digest.and_then(|digest| self.cached(digest)) {
            return Program::of_module(self, &module);
        }
        self.load_checked(tenant, &read(module)?, digest)
    }

    /// Returns a program for each source.
    pub(crate) fn load_all(self: &Arc<Self>, sources: &[ComponentFile]) -> Result<Vec<Program>, WorkloadError> {
        once_for_each_file(sources, |_, source| self.load(&source.module, source.digest.as_deref()))
    }

    /// As `load_all`, for components that another engine has loaded. Their code is copied if the cache no longer has it,
    /// or if the process has become a user who cannot read the cache.
    pub(crate) fn load_again(
        self: &Arc<Self>,
        sources: &[ComponentFile],
        loaded: &[Program],
    ) -> Result<Vec<Program>, WorkloadError> {
        once_for_each_file(sources, |index, source| {
            if let Some(component) = source.digest.as_deref().and_then(|digest| self.cached(digest)) {
                return Program::new(self, &component);
            }
            let copy = workload::copy_of(loaded[index].handler()?.component(), self.engine());
            Program::new(
                self,
                &copy.map_err(|error| WorkloadError::Engine(format!("{error:#}")))?,
            )
        })
    }

    /// Loads a workload from its bytes.
    ///
    /// # Errors
    /// If the workload cannot be run.
    pub fn load_bytes(self: &Arc<Self>, bytes: &[u8]) -> Result<Program, WorkloadError> {
        self.load_checked(None, bytes, None)
    }

    fn load_checked(
        self: &Arc<Self>,
        tenant: Option<&str>,
        bytes: &[u8],
        wanted: Option<&str>,
    ) -> Result<Program, WorkloadError> {
        let is_module = match bytes {
            [b'\0', b'a', b's', b'm', version @ ..] => version.starts_with(&[1, 0, 0, 0]),
            _ => return Err(WorkloadError::NotWasm),
        };
        let found = digest_of(bytes);
        if let Some(wanted) = wanted.filter(|wanted| *wanted != found) {
            return Err(WorkloadError::Digest {
                found,
                wanted: wanted.to_owned(),
            });
        }
        if is_module {
            return Program::of_module(self, &self.compiled(bytes, &found)?);
        }
        let bytes = as_release(bytes);
        let component = match tenant {
            Some(tenant) => self.compiled_for(tenant, &bytes, &found)?,
            None => self.compiled(&bytes, &found)?,
        };
        Program::new(self, &component)
    }
}

fn once_for_each_file(
    sources: &[ComponentFile],
    load: impl Fn(usize, &ComponentFile) -> Result<Program, WorkloadError>,
) -> Result<Vec<Program>, WorkloadError> {
    let mut programs: Vec<Program> = Vec::new();
    for (index, source) in sources.iter().enumerate() {
        let mut earlier = sources.iter().zip(&programs);
        let program = match earlier.find(|(other, _)| other.module == source.module) {
            Some((_, program)) => Ok(program.clone()),
            None => load(index, source),
        };
        programs.push(program.map_err(|error| source.named_in(error))?);
    }
    Ok(programs)
}

fn read(path: &Path) -> Result<Vec<u8>, WorkloadError> {
    let file = File::open(path).map_err(WorkloadError::Read)?;
    let size = file.metadata().map_err(WorkloadError::Read)?.len();
    let mut bytes = Vec::new();
    file.take(MAX_COMPONENT_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(WorkloadError::Read)?;
    if bytes.len() as u64 > MAX_COMPONENT_BYTES {
        return Err(WorkloadError::TooLarge {
            size: size.max(MAX_COMPONENT_BYTES + 1),
            limit: MAX_COMPONENT_BYTES,
        });
    }
    Ok(bytes)
}
