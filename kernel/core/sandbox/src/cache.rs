//! On-disk cache of compiled components and modules, by digest and engine version.
//!
//! Entries are memory-mapped: a page costs memory only once it is run, and the kernel can drop it again.
//!
//! An entry is machine code that runs as it is, so the cache reads only files that no other user can write.
#![allow(unsafe_code)] // This module maps compiled code, if the file is `trusted`.
#[cfg(target_os = "linux")]
mod skeletons;
#[cfg(test)]
mod tests;

use crate::{
    code::CompiledCode,
    compiler::{CompileError, Compiler, Purpose},
};
use sampan_atomic_file::{Fsync, NamedTempFile};
use std::{
    fs::{self, File},
    hash::{DefaultHasher, Hash, Hasher},
    io::{self, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::SystemTime,
};
use wasmtime::{Engine, InstanceAllocationStrategy};
#[cfg(target_os = "linux")]
use {rustix::process::geteuid, std::os::unix::fs::MetadataExt};

/// Extensions of code that can run, of the code of skeletons, and of partly written files.
const EXTENSION: &str = "cwasm";
const SKELETON_EXTENSION: &str = "skeleton";
const ASIDE_EXTENSION: &str = "tmp";

/// Approximate size of the cache. Beyond it the least recently used entries are removed, of all engine versions.
const MAX_CACHE_BYTES: u64 = 1 << 30;

/// A directory of compiled code, and the compiler for everything else. Without a usable directory nothing is cached.
pub struct Cache {
    dir: Option<PathBuf>,
    most: u64,
    compiler: Compiler,
    purpose: Purpose,
    /// Child processes are no longer waited for.
    closed: AtomicBool,
}

impl Cache {
    pub fn new(dir: Option<PathBuf>, compiler: Compiler, purpose: Purpose) -> Self {
        // A killed process leaves its temporary files.
        if let Some(dir) = &dir {
            sweep(dir);
        }
        Cache {
            dir,
            most: MAX_CACHE_BYTES,
            compiler,
            purpose,
            closed: AtomicBool::new(false),
        }
    }

    /// Wakes all callers that wait for a compilation.
    pub fn close(&self) {
        self.closed.store(true, Ordering::Relaxed);
    }

    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    /// Returns the compiled code of `bytes`, from the cache if it has the digest.
    ///
    /// # Errors
    /// If the compilation fails.
    pub fn get<C: CompiledCode>(&self, engine: &Engine, bytes: &[u8], digest: &str) -> Result<C, CompileError> {
        if let Some(code) = self.cached(engine, digest) {
            return Ok(code);
        }
        match &self.compiler {
            #[cfg(target_os = "linux")]
            Compiler::ChildProcess(child) => {
                let mut code = child.compile(self.purpose, bytes, &self.closed)?;
                self.keep(engine, digest, &mut code)
            }
            _ => self.compile_here(engine, bytes, digest),
        }
    }

    /// As `peek`, and marks the entry as used.
    pub fn cached<C: CompiledCode>(&self, engine: &Engine, digest: &str) -> Option<C> {
        let code = self.peek(engine, digest)?;
        let path = path_of(engine, digest, self.dir.as_deref()?)?;
        // The time of last use decides what is removed first; failing to set it does no harm.
        let _ = File::open(path).and_then(|file| file.set_modified(SystemTime::now()));
        Some(code)
    }

    /// Returns the cached code of a digest, if the file is trusted and was compiled for this engine. Writes nothing.
    pub fn peek<C: CompiledCode>(&self, engine: &Engine, digest: &str) -> Option<C> {
        let dir = self.dir.as_deref()?;
        let path = path_of(engine, digest, dir)?;
        if !(trusted(dir) && trusted(&path)) {
            return None;
        }
        // SAFETY: only this user can write to the directory, and only `store` writes the file.
        unsafe { C::map(engine, &path) }.ok()
    }

    fn compile_here<C: CompiledCode>(&self, engine: &Engine, bytes: &[u8], digest: &str) -> Result<C, CompileError> {
        let refused = CompileError::refused;
        if self.dir.is_none() {
            let code = C::compile(engine, bytes).map_err(refused)?;
            // SAFETY: this process has just compiled it.
            return unsafe { C::read(engine, &code) }.map_err(refused);
        }
        // A separate engine, because an engine's compiler holds on to its memory. It needs no second pool.
        let mut config = engine.config().clone();
        config.allocation_strategy(InstanceAllocationStrategy::OnDemand);
        let apart = Engine::new(&config).map_err(refused)?;
        let code = C::compile(&apart, bytes).map_err(refused)?;
        let compiled = self.keep(engine, digest, &mut io::Cursor::new(code));
        drop(apart);
        trim_heap();
        compiled
    }

    /// Writes code to the cache and maps it from there.
    fn keep<C: CompiledCode>(
        &self,
        engine: &Engine,
        digest: &str,
        code: &mut (impl Read + Seek),
    ) -> Result<C, CompileError> {
        if let Some(dir) = &self.dir
            && let Some(path) = path_of(engine, digest, dir)
        {
            match store_runnable(dir, &path, code, self.most) {
                Ok(()) => {
                    if let Some(code) = self.cached(engine, digest) {
                        return Ok(code);
                    }
                }
                Err(error) => tracing::warn!(path = %path.display(), %error, "cannot cache compiled code"),
            }
        }
        let bytes = read_code(code)?;
        // SAFETY: it was just compiled by this process, or by a child that runs the same executable.
        unsafe { C::read(engine, &bytes) }.map_err(CompileError::refused)
    }
}

fn read_code(code: &mut (impl Read + Seek)) -> Result<Vec<u8>, CompileError> {
    let mut bytes = Vec::new();
    code.rewind()
        .and_then(|()| code.read_to_end(&mut bytes))
        .map_err(|error| CompileError::failed("cannot read the compiled code", &error))?;
    Ok(bytes)
}

/// Returns free memory to Linux: the allocator keeps tens of megabytes after a compilation.
fn trim_heap() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: `malloc_trim` touches only memory that the allocator holds as free.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Returns the path of a cache entry, or None if the digest is malformed.
fn path_of(engine: &Engine, digest: &str, dir: &Path) -> Option<PathBuf> {
    let hex = digest.strip_prefix("sha256:")?;
    if hex.len() != 64 || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let mut hasher = DefaultHasher::new();
    engine.precompile_compatibility_hash().hash(&mut hasher);
    Some(dir.join(format!("{hex}-{:016x}.{EXTENSION}", hasher.finish())))
}

/// Returns true if only this user or root can write to the path.
#[cfg(target_os = "linux")]
fn trusted(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|meta| {
        !meta.is_symlink() && (meta.uid() == geteuid().as_raw() || meta.uid() == 0) && meta.mode() & 0o022 == 0
    })
}

#[cfg(not(target_os = "linux"))]
fn trusted(_: &Path) -> bool {
    false
}

/// Makes the names of temporary files unique within this process.
static ASIDE: AtomicU64 = AtomicU64::new(0);

/// Stores code that can run. On a full disk the skeletons make room for it, since a runner would otherwise have to compile it.
fn store_runnable(dir: &Path, path: &Path, code: &mut (impl Read + Seek), most: u64) -> io::Result<()> {
    match store(dir, path, code, most, Fsync::FileAndDirectory) {
        Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
            remove_skeletons(dir);
            store(dir, path, code, most, Fsync::FileAndDirectory)
        }
        stored => stored,
    }
}

fn store(dir: &Path, path: &Path, code: &mut (impl Read + Seek), most: u64, fsync: Fsync) -> io::Result<()> {
    sampan_atomic_file::private_dir(dir)?;
    if !trusted(dir) {
        return Err(io::Error::other(
            "other users can write to its directory: run `chmod go-w` on it",
        ));
    }
    let number = ASIDE.fetch_add(1, Ordering::Relaxed);
    let aside = path.with_extension(format!("{}-{number}.{ASIDE_EXTENSION}", std::process::id()));
    let size = code.seek(SeekFrom::End(0))?;
    let mut file = set_aside(dir, &aside, most.saturating_sub(size))?;
    code.rewind()?;
    io::copy(code, file.as_file_mut())?;
    sampan_atomic_file::commit(file, path, fsync).map(drop)
}

/// Creates a temporary file, locked against `sweep`, and shrinks the cache to `most` bytes.
fn set_aside(dir: &Path, aside: &Path, most: u64) -> io::Result<NamedTempFile> {
    // The directory's lock keeps other processes from sweeping before the new file is locked.
    let entered = File::open(dir)?;
    entered.lock()?;
    remove_abandoned(dir);
    remove_unused(dir, most);
    let file = sampan_atomic_file::create_new(aside)?;
    file.as_file().lock()?;
    Ok(file)
}

/// Removes temporary files of killed processes.
fn sweep(dir: &Path) {
    if trusted(dir)
        && let Ok(entered) = File::open(dir)
        && entered.lock().is_ok()
    {
        remove_abandoned(dir);
    }
}

/// Removes temporary files that nobody has locked: a lock ends with its process.
fn remove_abandoned(dir: &Path) {
    for path in files_with_extension(dir, ASIDE_EXTENSION) {
        if !path.is_symlink() && File::open(&path).is_ok_and(|file| file.try_lock().is_ok()) {
            let _ = fs::remove_file(&path);
        }
    }
}

fn remove_skeletons(dir: &Path) {
    for path in files_with_extension(dir, SKELETON_EXTENSION) {
        let _ = fs::remove_file(path);
    }
}

/// Lists the files of a directory that have an extension. A directory that cannot be read has none.
fn files_with_extension(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(dir) else {
        return Vec::new();
    };
    let paths = entries.flatten().map(|entry| entry.path());
    paths
        .filter(|path| path.extension().is_some_and(|found| found == extension))
        .collect()
}

/// Removes the least recently used entries until the rest fit into `most` bytes. Existing mappings stay valid.
fn remove_unused(dir: &Path, most: u64) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    let whole = entries.flatten().filter_map(|entry| {
        let path = entry.path();
        let meta = entry.metadata().ok()?;
        let extension = path.extension()?;
        let is_code = meta.is_file() && (extension == EXTENSION || extension == SKELETON_EXTENSION);
        // A further link pins an entry, whose removal would free nothing.
        #[cfg(target_os = "linux")]
        let is_code = is_code && meta.nlink() == 1;
        is_code.then_some((meta.modified().ok()?, meta.len(), path))
    });
    let mut whole: Vec<(SystemTime, u64, PathBuf)> = whole.collect();
    whole.sort_unstable_by(|one, other| other.cmp(one));
    let mut kept = 0;
    for (_, bytes, path) in whole {
        kept += bytes;
        if kept > most {
            let _ = fs::remove_file(path);
        }
    }
}
