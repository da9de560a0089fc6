//! Caches the machine code of skeletons, so that a new version of a component in Python or JavaScript needs no compiler.
//!
//! The compiler sees only the skeleton, whose digest names the entry. So no input can change the code of another skeleton. The
//! name also depends on the tenant, who therefore cannot tell by the time of a compilation which skeletons others have.
use super::{Cache, SKELETON_EXTENSION, path_of, read_code, store, trusted};
use crate::{
    code::digest_of,
    compiler::{CompileError, Compiler},
    skeleton::Skeleton,
};
use sampan_atomic_file::Fsync;
use std::{
    fs::File,
    io::{Cursor, Read},
    path::Path,
    time::SystemTime,
};
use wasmtime::{Engine, component::Component};

impl Cache {
    /// As `get`, and shares the work among those components of a tenant that differ only in their initial state.
    ///
    /// # Errors
    /// If the compilation fails.
    pub fn get_for_tenant(
        &self,
        engine: &Engine,
        bytes: &[u8],
        digest: &str,
        tenant: &str,
    ) -> Result<Component, CompileError> {
        if let Some(component) = self.cached(engine, digest) {
            return Ok(component);
        }
        let filled = match self.fill_skeleton(engine, bytes, tenant) {
            Ok(code) => code.map(|code| self.keep(engine, digest, &mut Cursor::new(code))),
            Err(error) => Some(Err(error)),
        };
        match filled {
            // Only the whole component shows whether the Wasm is at fault, and where.
            None | Some(Err(CompileError::Refused(_))) => self.get(engine, bytes, digest),
            Some(outcome) => outcome,
        }
    }

    /// Returns the machine code of a component, or None if it has no skeleton.
    fn fill_skeleton(&self, engine: &Engine, bytes: &[u8], tenant: &str) -> Result<Option<Vec<u8>>, CompileError> {
        let (Some(dir), Some(skeleton)) = (&self.dir, Skeleton::of(bytes)) else {
            return Ok(None);
        };
        let name = digest_of(format!("{}/{tenant}", digest_of(&skeleton.wasm)).as_bytes());
        let Some(path) = path_of(engine, &name, dir).map(|path| path.with_extension(SKELETON_EXTENSION)) else {
            return Ok(None);
        };
        if let Some(code) = read_checked(dir, &path) {
            return Ok(skeleton.fill(code));
        }

        let code = match &self.compiler {
            Compiler::ChildProcess(child) => {
                read_code(&mut child.compile(self.purpose, &skeleton.wasm, &self.closed)?)?
            }
            Compiler::Here(_) => engine
                .precompile_component(&skeleton.wasm)
                .map_err(CompileError::refused)?,
        };
        let entry = [&code[..], &crc32fast::hash(&code).to_le_bytes()].concat();
        // The checksum finds an entry that a crash has torn.
        if let Err(error) = store(dir, &path, &mut Cursor::new(entry), self.most, Fsync::Nothing) {
            tracing::warn!(path = %path.display(), %error, "cannot cache compiled code");
        }
        Ok(skeleton.fill(code))
    }
}

/// Returns the code of an entry that is trusted and ends with its checksum, and marks the entry as used.
fn read_checked(dir: &Path, path: &Path) -> Option<Vec<u8>> {
    if !(trusted(dir) && trusted(path)) {
        return None;
    }
    let mut file = File::open(path).ok()?;
    let mut entry = Vec::new();
    file.read_to_end(&mut entry).ok()?;

    let (code, checksum) = entry.split_last_chunk()?;
    // Zeros are the checksum of nothing.
    if code.is_empty() || crc32fast::hash(code).to_le_bytes() != *checksum {
        return None;
    }
    entry.truncate(code.len());
    let _ = file.set_modified(SystemTime::now());
    Some(entry)
}
