//! Tests of caching, trust and removal.
use super::*;
use crate::{
    digest_of,
    skeleton::tests::{FIRST, SECOND, Version, state},
};
use std::os::unix::fs::PermissionsExt;
use wasmtime::{Module, component::Component};

const EMPTY: &[u8] = b"\0asm\x0d\0\x01\0";

fn cache(dir: &Path) -> Cache {
    Cache::new(Some(dir.to_owned()), Compiler::default(), Purpose::Plugin)
}

fn get(engine: &Engine, dir: &Path) {
    cache(dir)
        .get::<Component>(engine, EMPTY, &digest_of(EMPTY))
        .map(drop)
        .unwrap();
}

fn is_kept(engine: &Engine, dir: &Path) -> bool {
    cache(dir).cached::<Component>(engine, &digest_of(EMPTY)).is_some()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn compiled_code_is_cached_by_its_digest() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("cache");
    let engine = Engine::default();
    assert!(!is_kept(&engine, &dir));
    get(&engine, &dir);
    assert!(is_kept(&engine, &dir));
    assert_eq!(files(&dir).len(), 1);
    assert_eq!(fs::metadata(&dir).unwrap().mode() & 0o777, 0o700);
    assert_eq!(fs::metadata(&files(&dir)[0]).unwrap().mode() & 0o777, 0o600);
    assert!(
        cache(&dir)
            .cached::<Component>(&engine, "sha256:../../../etc/passwd")
            .is_none()
    );
}

#[test]
fn a_cached_module_is_not_loaded_as_a_component() {
    let home = tempfile::tempdir().unwrap();
    let (engine, empty) = (Engine::default(), b"\0asm\x01\0\0\0");
    let digest = digest_of(empty);
    let cache = cache(home.path());
    cache.get::<Module>(&engine, empty, &digest).map(drop).unwrap();
    assert!(cache.cached::<Module>(&engine, &digest).is_some());
    assert!(cache.cached::<Component>(&engine, &digest).is_none());
}

#[test]
fn files_that_others_can_write_are_not_run() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("cache");
    let engine = Engine::default();
    get(&engine, &dir);
    let file = files(&dir).remove(0);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
    assert!(!is_kept(&engine, &dir));
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    fs::set_permissions(&dir, fs::Permissions::from_mode(0o777)).unwrap();
    assert!(!is_kept(&engine, &dir));
    // The code still runs, but is not cached.
    fs::remove_file(&file).unwrap();
    get(&engine, &dir);
    assert!(files(&dir).is_empty());
}

#[test]
fn a_torn_file_is_compiled_again() {
    let home = tempfile::tempdir().unwrap();
    let engine = Engine::default();
    get(&engine, home.path());
    let file = files(home.path()).remove(0);
    fs::write(&file, b"\x7fELF").unwrap();
    get(&engine, home.path());
    assert!(is_kept(&engine, home.path()));
}

#[test]
fn many_at_once_do_not_disturb_each_other() {
    let home = tempfile::tempdir().unwrap();
    let engine = Engine::default();
    std::thread::scope(|scope| {
        (0..8).for_each(|_| {
            scope.spawn(|| get(&engine, home.path()));
        });
    });
    assert_eq!(files(home.path()).len(), 1);
    assert!(is_kept(&engine, home.path()));
}

#[test]
fn only_abandoned_temporary_files_are_removed() {
    let home = tempfile::tempdir().unwrap();
    fs::set_permissions(home.path(), fs::Permissions::from_mode(0o700)).unwrap();
    let written = home.path().join("a.1-0.tmp");
    let writing = set_aside(home.path(), &written, MAX_CACHE_BYTES)
        .unwrap()
        .keep()
        .unwrap();
    // No process holds a lock on this one.
    fs::write(home.path().join("b.2-0.tmp"), b"half").unwrap();
    get(&Engine::default(), home.path());
    assert_eq!(files(home.path()).len(), 2, "{:?}", files(home.path()));
    assert!(written.exists());
    drop(writing);
    drop(cache(home.path()));
    assert!(!written.exists());
}

#[test]
fn the_least_recently_used_entry_is_removed() {
    let home = tempfile::tempdir().unwrap();
    let engine = Engine::default();
    // Three modules that differ in one byte of a custom section.
    let modules: Vec<Vec<u8>> = (0..3u8)
        .map(|n| [b"\0asm\x01\0\0\0\0\x03\x01x".as_slice(), &[n]].concat())
        .collect();
    let digests: Vec<String> = modules.iter().map(|bytes| digest_of(bytes)).collect();
    let mut cache = cache(home.path());
    let get = |cache: &Cache, n: usize| {
        cache
            .get::<Module>(&engine, &modules[n], &digests[n])
            .map(drop)
            .unwrap();
    };
    let there = |n: usize| path_of(&engine, &digests[n], home.path()).unwrap().exists();
    get(&cache, 0);
    cache.most = 5 * fs::metadata(&files(home.path())[0]).unwrap().len() / 2;
    get(&cache, 1);
    assert!(there(0) && there(1));
    // The first is used again, so it is the most recent.
    let in_use = cache.cached::<Module>(&engine, &digests[0]);
    get(&cache, 2);
    assert_eq!([there(0), there(1), there(2)], [true, false, true]);
    get(&cache, 1);
    assert_eq!([there(0), there(1), there(2)], [false, true, true]);
    drop(in_use);
}

#[test]
fn an_entry_with_a_second_link_is_not_evicted() {
    let dir = tempfile::tempdir().unwrap();
    let [pinned, other] = ["a.cwasm", "b.cwasm"].map(|name| dir.path().join(name));
    fs::write(&pinned, "code").and(fs::write(&other, "code")).unwrap();
    fs::hard_link(&pinned, dir.path().join("pin")).unwrap();
    remove_unused(dir.path(), 0);
    assert_eq!([pinned.exists(), other.exists()], [true, false]);
}

/// Returns the state of a tenant's component, or None if it needs a compiler and may not have one.
fn run(dir: &Path, wasm: &[u8], tenant: &str, may_compile: bool) -> Option<i64> {
    let mut cache = cache(dir);
    if !may_compile {
        cache.compiler = Compiler::in_child_process("/bin/false", [""]);
    }
    let component = cache.get_for_tenant(&Engine::default(), wasm, &digest_of(wasm), tenant);
    component.ok().as_ref().map(state)
}

fn expected(wasm: &[u8]) -> i64 {
    state(&Component::new(&Engine::default(), wasm).unwrap())
}

#[test]
fn a_new_version_needs_no_compiler_within_its_tenant() {
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (FIRST.wasm(), SECOND.wasm());
    assert_eq!(run(dir.path(), &first, "a", true), Some(expected(&first)));
    assert_eq!(run(dir.path(), &second, "b", false), None);
    assert_eq!(run(dir.path(), &second, "a", false), Some(expected(&second)));

    remove_unused(dir.path(), 0);
    assert_eq!(files(dir.path()).len(), 0);
}

#[test]
fn a_damaged_skeleton_is_compiled_again() {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), &FIRST.wasm(), "a", true).unwrap();
    let is_skeleton = |path: &PathBuf| path.extension().unwrap() == SKELETON_EXTENSION;
    let path = files(dir.path()).into_iter().find(is_skeleton).unwrap();
    let whole = fs::read(&path).unwrap();
    let mut flipped = whole.clone();
    flipped[4100] ^= 1;

    for (global, damaged) in (0..).zip([&flipped[..], &whole[..whole.len() / 2], &[0; 4]]) {
        fs::write(&path, damaged).unwrap();
        let wasm = Version { global, ..SECOND }.wasm();
        assert_eq!(run(dir.path(), &wasm, "a", false), None);
        assert_eq!(run(dir.path(), &wasm, "a", true), Some(expected(&wasm)));
        assert_eq!(fs::read(&path).unwrap(), whole);
    }
}

#[test]
fn a_component_whose_skeleton_is_invalid_is_compiled_whole() {
    let dir = tempfile::tempdir().unwrap();
    let segment = "(data (i32.const 200004)";
    let wasm = FIRST.with(segment, &format!("(func (data.drop 2)) {segment}"));
    assert_eq!(run(dir.path(), &wasm, "a", true), Some(expected(&wasm)));
    assert_eq!(files(dir.path()).len(), 1);
}

/// Code whose first copies fail after a few bytes, as on a full disk.
struct FullDisk {
    code: io::Cursor<Vec<u8>>,
    failures: u32,
}

impl Read for FullDisk {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.failures > 0 && self.code.position() > 0 {
            self.failures -= 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.code.by_ref().take(100).read(buffer)
    }
}

impl Seek for FullDisk {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.code.seek(position)
    }
}

#[test]
fn a_full_disk_costs_the_skeletons_and_leaves_no_torn_entry() {
    let engine = Engine::default();
    for (failures, fits) in [(1, true), (2, false)] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a").with_extension(SKELETON_EXTENSION), "code").unwrap();
        let code = io::Cursor::new(engine.precompile_component(EMPTY).unwrap());

        let kept = cache(dir.path()).keep::<Component>(&engine, &digest_of(EMPTY), &mut FullDisk { code, failures });
        kept.map(drop).unwrap();
        assert_eq!(is_kept(&engine, dir.path()), fits);
        assert_eq!(files(dir.path()).len(), usize::from(fits));
    }
}
