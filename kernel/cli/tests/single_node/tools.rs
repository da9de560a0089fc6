//! Finds programs that tests use, and builds an image with busybox.
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Checks whether all of these programs are installed, and prints why a test is skipped if not.
pub fn have(programs: &[&str]) -> bool {
    let missing: Vec<_> = programs.iter().filter(|program| find(program).is_none()).collect();
    if !missing.is_empty() {
        skips::skip!("needs {missing:?}; `.ci/packages` installs them");
    }
    missing.is_empty()
}

/// Returns the path of a program on the PATH or in the `sbin` directories, which a user's PATH may lack.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain([PathBuf::from("/usr/sbin"), PathBuf::from("/sbin")]);
    dirs.map(|dir| dir.join(program)).find(|path| path.is_file())
}

/// Creates a root file system with busybox.
pub fn busybox(root: &Path) {
    fs::create_dir_all(root.join("bin")).unwrap();
    fs::create_dir_all(root.join("etc")).unwrap();
    fs::create_dir_all(root.join("tmp")).unwrap();
    fs::copy(find("busybox").unwrap(), root.join("bin/busybox")).unwrap();
    for tool in [
        "sh", "sleep", "cat", "echo", "httpd", "wget", "env", "ls", "dd", "rm", "true", "seq",
    ] {
        std::os::unix::fs::symlink("busybox", root.join("bin").join(tool)).unwrap();
    }
    fs::write(root.join("etc/passwd"), "root:x:0:0::/:/bin/sh\n").unwrap();
}
