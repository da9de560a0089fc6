//! Finds the programs and libraries of others that tests use. A test is skipped if one is missing or has another version than
//! the test was written for.
use std::{
    collections::BTreeMap,
    env,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::Command,
    sync::{Mutex, PoisonError},
};

/// A major and a minor number.
type Version = (u32, u32);

const LATEST: Version = (u32::MAX, 0);

/// The programs whose version matters, with the arguments that print it.
const VERSIONS: [(&str, &str, RangeInclusive<Version>); 8] = [
    ("busybox", "--help", (1, 35)..=LATEST),
    ("clang", "--version", (14, 0)..=LATEST),
    // Each minor version generates other bindings.
    ("componentize-py", "--version", (0, 26)..=(0, 26)),
    ("helm", "version --short", (4, 0)..=LATEST),
    ("kube-apiserver", "--version", (1, 34)..=LATEST),
    // Tests compare with its output, which changes with each minor version.
    ("kubectl", "version --client", (1, 34)..=(1, 34)),
    ("node", "--version", (26, 0)..=LATEST),
    ("redis-server", "--version", (6, 2)..=LATEST),
];

/// Returns the path of a program or a library, or reports the test as skipped. An absolute path stands for itself.
pub fn find(name: &str) -> Option<PathBuf> {
    static KNOWN: Mutex<BTreeMap<String, Result<PathBuf, String>>> = Mutex::new(BTreeMap::new());
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let entry = known.entry(name.to_owned());
    let found = entry.or_insert_with(|| search(name, &directories(name))).clone();
    found.inspect_err(|cause| crate::skip!("needs {name}: {cause}")).ok()
}

/// Checks that [`find`] finds all of these.
pub fn have(names: &[&str]) -> bool {
    names.iter().all(|name| find(name).is_some())
}

/// Returns a command for a program that the test has checked with [`have`].
#[track_caller]
pub fn command(name: &str) -> Command {
    let Some(path) = find(name) else {
        panic!("{name} is missing, and the test has not asked `have` for it");
    };
    Command::new(path)
}

/// Returns the directory of the build's profile, which has the binaries, and somewhere below them the running test program.
pub fn profile_dir() -> PathBuf {
    let test = env::current_exe().unwrap_or_default();
    let profile = test.ancestors().find(|dir| dir.join(".cargo-lock").is_file());
    profile.map_or_else(
        || panic!("{} is in no target directory", test.display()),
        Path::to_owned,
    )
}

/// Returns the directories to search, those that `.ci/packages` fills first.
fn directories(name: &str) -> Vec<PathBuf> {
    let installed = |dir: &str| vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target").join(dir)];
    let mut machine = Vec::from_iter(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    // A user's PATH may lack these.
    machine.extend(["/usr/sbin", "/sbin"].map(PathBuf::from));
    match name {
        "kubectl" | "helm" => [installed("kubernetes/bin"), machine].concat(),
        "componentize-py" => [installed("python/bin"), machine].concat(),
        // These need the libraries of that environment.
        "kopf" | "pytest" => installed("python/bin"),
        // Debian's build cannot discover targets in Kubernetes.
        "prometheus" => installed("prometheus/bin"),
        "opa" => [installed("opa/bin"), machine].concat(),
        "kube-apiserver" | "kube-controller-manager" | "etcd" => [installed("kube-apiserver/bin"), machine].concat(),
        "traefik" => installed("traefik/bin"),
        "weed" => installed("seaweedfs/bin"),
        "@kubernetes/client-node" => installed("node/node_modules"),
        "playwright-core" => installed("browser/node_modules"),
        "libfaketimeMT.so.1" => vec![format!("/usr/lib/{}-linux-gnu/faketime", env::consts::ARCH).into()],
        _ => machine,
    }
}

/// Returns the first file of this name that fits, or why the first one does not.
fn search(name: &str, directories: &[PathBuf]) -> Result<PathBuf, String> {
    let mut cause = None;
    let paths = directories.iter().map(|dir| dir.join(name));
    for path in paths.filter(|path| path.exists()) {
        match check(name, &path) {
            Ok(()) => return Ok(path),
            Err(unfit) => cause.get_or_insert(format!("{} {unfit}", path.display())),
        };
    }
    Err(cause.unwrap_or_else(|| "it is not installed".to_owned()))
}

fn check(name: &str, path: &Path) -> Result<(), String> {
    let Some((_, arguments, wanted)) = VERSIONS.iter().find(|row| row.0 == name) else {
        return Ok(());
    };
    let output = Command::new(path).args(arguments.split(' ')).output();
    let output = output.map_err(|error| format!("does not run: {error}"))?;
    let printed = [output.stdout, output.stderr].concat();
    let found = first_version(&String::from_utf8_lossy(&printed)).ok_or("prints no version")?;
    if !wanted.contains(&found) {
        let (major, minor) = wanted.start();
        let later = if *wanted.end() == LATEST { " or later" } else { "" };
        return Err(format!("is {}.{}, not {major}.{minor}{later}", found.0, found.1));
    }
    // Images get busybox without libraries.
    let is_dynamic = || {
        Command::new("ldd")
            .arg(path)
            .output()
            .is_ok_and(|ldd| ldd.status.success())
    };
    if name == "busybox" && is_dynamic() {
        return Err("is not linked statically".to_owned());
    }
    Ok(())
}

fn first_version(text: &str) -> Option<Version> {
    text.split(|c: char| !c.is_ascii_digit() && c != '.').find_map(|word| {
        let mut numbers = word.split('.').map(|number| number.parse().ok());
        Some((numbers.next()??, numbers.next()??))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir(name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name)
    }

    #[test]
    fn a_program_of_another_version_is_passed_over_or_named() {
        let found = search("kubectl", &[dir("none"), dir("old"), dir("current")]);
        assert_eq!(found, Ok(dir("current/kubectl")));
        let cause = search("kubectl", &[dir("old")]).unwrap_err();
        assert!(cause.ends_with("old/kubectl is 1.32, not 1.34"), "{cause}");
        assert_eq!(search("helm", &[dir("old")]).unwrap_err(), "it is not installed");
    }

    #[test]
    fn versions_are_read_as_programs_print_them() {
        assert_eq!(first_version("Redis server v=7.0.15 sha=00000000:0"), Some((7, 0)));
        assert_eq!(first_version("x86_64 clang version 14.0.6"), Some((14, 0)));
        assert_eq!(first_version("unknown flag."), None);
    }
}
