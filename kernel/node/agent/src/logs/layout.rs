//! Creates and removes the logs of pods in the node's log directory, under the kubelet's names:
//! `pods/NAMESPACE_POD_UID/CONTAINER/RUN.log`, and a link to each in `containers`.
//!
//! `logs` in a pod's own directory is a link to its directory there. It is created first and removed last, and nothing
//! is removed that it does not lead to: other agents may use the same log directory. In pods of earlier versions `logs`
//! is itself the directory.
use crate::{reconcile::Desired, runtime::container_hash};
use rustix::fs::{CWD, Mode, OFlags, open, renameat};
use sampan_atomic_file::ignoring;
use std::{
    fs::{self, DirBuilder, DirEntry, OpenOptions},
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, symlink},
    path::{Path, PathBuf},
    time::Duration,
};

/// Name of the link in a pod's own directory.
pub const LINK: &str = "logs";

/// Longest name of a file. Bytes.
const MAX_NAME: usize = 255;

/// The shipper's directory for the logs of removed pods, and its lease on them: see `images/shipper/src/handover.rs`.
const HANDOVER: &str = "sampan-log-shipper/removed";
const LEASE: &str = "sampan-log-shipper/lease";
const LEASE_DURATION: Duration = Duration::from_secs(300);

/// Creates the empty log of a run with its link, and returns its path. Logs older than the previous run are removed.
/// `logs` is the [`LINK`] of the pod. Blocks.
pub fn create(log_dir: &Path, logs: &Path, pod: &Desired, container: &str, attempt: u32) -> io::Result<PathBuf> {
    let Desired { namespace, uid, .. } = pod;
    if !logs.is_dir() {
        let name = file_name(&format!("{namespace}_"), &pod.name, &format!("_{uid}"))?;
        // A link that exists stays: the pod keeps its place if the log directory is changed or emptied.
        let linked = symlink(std::path::absolute(log_dir)?.join("pods").join(name), logs);
        ignoring(ErrorKind::AlreadyExists, linked)?;
    }
    let place = Place::of(logs);
    if let Some(place) = &place {
        make_dir(&place.root.join("containers"), 0o755)?;
        make_dir(&place.root.join("pods"), 0o750)?;
        make_dir(&place.dir(), 0o755)?;
    }
    make_dir(&logs.join(container), 0o755)?;
    remove_files(logs, container, |file| {
        run_of(file).is_some_and(|run| run < attempt.saturating_sub(1))
    });
    let file = Path::new(container).join(format!("{attempt}.log"));
    let path = logs.join(&file);
    OpenOptions::new().create(true).append(true).mode(0o640).open(&path)?;
    if let Some(place) = &place {
        // Another program may have deleted the log of that run.
        place.remove_links(container, attempt.checked_sub(2).into_iter());
        let linked = symlink(place.target().join(file), place.link(container, attempt)?);
        ignoring(ErrorKind::AlreadyExists, linked)?;
    }
    Ok(path)
}

/// Removes the selected files of a container's logs, and the links to them. Blocks.
pub fn remove_files(logs: &Path, container: &str, is_selected: impl Fn(&DirEntry) -> bool) {
    let files = fs::read_dir(logs.join(container)).into_iter().flatten().flatten();
    let files: Vec<_> = files.filter(is_selected).collect();
    if files.is_empty() {
        return;
    }
    if let Some(place) = Place::of(logs) {
        let linked = files
            .iter()
            .filter(|file| file.file_name().as_encoded_bytes().ends_with(b".log"));
        place.remove_links(container, linked.filter_map(run_of));
    }
    for file in files {
        // The shim may have removed it meanwhile.
        let _ = fs::remove_file(file.path());
    }
}

/// Removes all that a pod has in the log directory, or hands it over to the log shipper. Blocks.
pub fn remove(logs: &Path) -> io::Result<()> {
    let Some(place) = Place::of(logs) else { return Ok(()) };
    if place.remove_links_by_name().is_none() {
        place.remove_links_by_target();
    }
    let renewed = fs::symlink_metadata(place.root.join(LEASE)).and_then(|lease| lease.modified());
    // A pod can write there, so a link is not followed.
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    if !renewed.is_ok_and(|time| time.elapsed().unwrap_or_default() < LEASE_DURATION) {
        end_handover(logs);
    } else if let Ok(handover) = open(place.root.join(HANDOVER), flags, Mode::empty())
        && let Err(error) = renameat(CWD, place.dir(), handover, &place.name)
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(pod = place.name, %error, "cannot hand a removed pod's logs over to the shipper");
    }
    ignoring(ErrorKind::NotFound, fs::remove_dir_all(place.dir()))
}

/// Removes the logs that wait for a shipper in a pod's log directory. The next shipper counts a gap. Blocks.
pub fn end_handover(logs: &Path) {
    if let Some(place) = Place::of(logs) {
        let _ = fs::remove_dir_all(place.root.join(HANDOVER));
    }
}

/// Where a pod's logs are.
struct Place {
    /// The log directory at the pod's first start.
    root: PathBuf,
    /// `NAMESPACE_POD_UID`
    name: String,
}

impl Place {
    /// Returns `None` unless `logs` is a link to the directory of the pod that has it.
    fn of(logs: &Path) -> Option<Self> {
        let dir = fs::read_link(logs).ok()?;
        let name = dir.file_name()?.to_str()?;
        let uid = logs.parent()?.file_name()?.to_str()?;
        let root = dir.parent().filter(|pods| pods.ends_with("pods"))?.parent()?;
        name.ends_with(&format!("_{uid}")).then(|| Place {
            root: root.to_owned(),
            name: name.to_owned(),
        })
    }

    fn dir(&self) -> PathBuf {
        self.root.join("pods").join(&self.name)
    }

    /// Returns the directory as links name it. The path is relative, so that a pod may mount the logs anywhere.
    fn target(&self) -> PathBuf {
        Path::new("../pods").join(&self.name)
    }

    /// Returns the link to the log of a run. It has less room for the pod's name than the directory has.
    fn link(&self, container: &str, run: u32) -> io::Result<PathBuf> {
        let mut parts = self.name.splitn(3, '_');
        let [namespace, pod, uid] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let id = container_hash(uid, container, run);
        let name = file_name("", pod, &format!("_{namespace}_{container}-{id}.log"))?;
        Ok(self.root.join("containers").join(name))
    }

    fn remove_links(&self, container: &str, runs: impl Iterator<Item = u32>) {
        for run in runs {
            let _ = self.link(container, run).and_then(fs::remove_file);
        }
    }

    /// Returns `None` if a container's runs are unknown, since another program has deleted its logs.
    fn remove_links_by_name(&self) -> Option<()> {
        for container in fs::read_dir(self.dir()).ok()?.flatten() {
            let logs = fs::read_dir(container.path()).ok()?.flatten();
            let last = logs.filter_map(|log| run_of(&log)).max()?;
            // Two runs are kept, and the log of either may have been deleted.
            self.remove_links(
                container.file_name().to_str()?,
                last.saturating_sub(1)..=last.saturating_add(1),
            );
        }
        Some(())
    }

    /// Reads the links of all pods.
    fn remove_links_by_target(&self) {
        let links = fs::read_dir(self.root.join("containers"));
        let target = self.target();
        for link in links.into_iter().flatten().flatten() {
            if fs::read_link(link.path()).is_ok_and(|to| to.starts_with(&target)) {
                let _ = fs::remove_file(link.path());
            }
        }
    }
}

fn run_of(log: &DirEntry) -> Option<u32> {
    log.file_name().to_str()?.split('.').next()?.parse().ok()
}

/// Joins the parts of a file's name. The pod's name is cut if the whole would be too long.
fn file_name(before: &str, pod: &str, after: &str) -> io::Result<String> {
    let room = MAX_NAME.saturating_sub(before.len() + after.len());
    let name = format!("{before}{}{after}", pod.get(..room).unwrap_or(pod));
    if name.contains('/') {
        return Err(io::Error::other(format!("\"{name}\" is no name of a file")));
    }
    Ok(name)
}

fn make_dir(dir: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(mode).create(dir)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::sync::Arc;

    /// Starts a run of the container `c`, and returns the pod's link.
    fn start(home: &Path, name: &str, uid: &str, attempt: u32) -> PathBuf {
        let pod = json!({"metadata": {"namespace": "shop", "name": name, "uid": uid}});
        let pod = Desired::new(Arc::new(serde_json::from_value(pod).unwrap()));
        fs::create_dir_all(home.join(uid)).unwrap();
        let logs = home.join(uid).join(LINK);
        let path = create(&home.join("log"), &logs, &pod, "c", attempt).unwrap();
        fs::write(path, format!("{uid} {attempt}")).unwrap();
        logs
    }

    /// Returns the contents of the files behind the links.
    fn linked(home: &Path) -> Vec<String> {
        let links = fs::read_dir(home.join("log/containers")).unwrap().flatten();
        let mut texts: Vec<_> = links.map(|link| fs::read_to_string(link.path()).unwrap()).collect();
        texts.sort();
        texts
    }

    #[test]
    fn two_runs_are_kept_and_only_the_pods_own_logs_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let home = dir.path();
        start(home, "web", "other", 0);
        let [.., logs] = [0, 1, 2].map(|attempt| start(home, "web", "u1", attempt));
        assert_eq!(linked(home), ["other 0", "u1 1", "u1 2"]);
        assert!(home.join("log/pods/shop_web_u1/c/2.log").is_file());
        let link = format!("log/containers/web_shop_c-{}.log", container_hash("u1", "c", 2));
        assert!(home.join(link).is_file());
        remove(&logs).unwrap();
        remove(&logs).unwrap();
        assert_eq!(linked(home), ["other 0"]);
        assert!(!home.join("log/pods/shop_web_u1").exists());

        fs::remove_file(&logs).unwrap();
        symlink(home.join("log/pods/shop_web_other"), &logs).unwrap();
        remove(&logs).unwrap();
        assert_eq!(linked(home), ["other 0"]);
    }

    #[test]
    fn the_link_of_a_deleted_log_goes_with_its_pod() {
        let dir = tempfile::tempdir().unwrap();
        for deleted in [&["0.log"][..], &["1.log"], &["0.log", "1.log"]] {
            let [_, logs] = [0, 1].map(|attempt| start(dir.path(), "web", "u1", attempt));
            for name in deleted {
                fs::remove_file(logs.join("c").join(name)).unwrap();
            }
            remove(&logs).unwrap();
            assert!(linked(dir.path()).is_empty());
        }
    }

    #[test]
    fn a_shipper_gets_the_logs_of_removed_pods_while_its_lease_lasts() {
        let dir = tempfile::tempdir().unwrap();
        let (home, root) = (dir.path(), dir.path().join("log"));
        fs::create_dir_all(root.join(HANDOVER)).unwrap();
        let lease = fs::File::create(root.join(LEASE)).unwrap();
        remove(&start(home, "web", "u1", 0)).unwrap();
        assert!(root.join(HANDOVER).join("shop_web_u1/c/0.log").is_file());
        lease.set_modified(std::time::UNIX_EPOCH).unwrap();
        remove(&start(home, "web", "u2", 0)).unwrap();
        assert!(!root.join(HANDOVER).exists());
        assert_eq!(fs::read_dir(root.join("pods")).unwrap().count(), 0);
    }

    #[test]
    fn a_long_name_is_cut_and_an_emptied_directory_is_made_again() {
        let dir = tempfile::tempdir().unwrap();
        let (home, name) = (dir.path(), "x".repeat(253));
        start(home, &name, "u1", 0);
        fs::remove_dir_all(home.join("log")).unwrap();
        let [.., logs] = [1, 2].map(|attempt| start(home, &name, "u1", attempt));
        assert_eq!(linked(home), ["u1 1", "u1 2"]);
        remove(&logs).unwrap();
        assert!(linked(home).is_empty());
    }

    #[test]
    fn a_pod_of_an_earlier_version_keeps_its_directory() {
        let dir = tempfile::tempdir().unwrap();
        let home = dir.path();
        fs::create_dir_all(home.join("u1/logs/c")).unwrap();
        fs::write(home.join("u1/logs/c/0.log"), "").unwrap();
        let logs = start(home, "web", "u1", 1);
        assert!(logs.join("c/0.log").is_file() && logs.join("c/1.log").is_file());
        assert!(!home.join("log").exists());
    }
}
