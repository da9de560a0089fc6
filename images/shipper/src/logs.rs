//! Finds the logs of a node: `NAMESPACE_POD_UID/CONTAINER/RUN.log`, with rotated files `RUN.log.YYYYMMDD-HHMMSS`.
use crate::{
    log::{Log, Segment, identify},
    state::{Counts, Progress},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// The name of the shipper's container.
pub const OWN_CONTAINER: &str = "log-shipper";

/// A directory that has changed this recently can change again and keep its time.
const RECENT: Duration = Duration::from_secs(2);

/// The container that has written a log.
#[derive(Clone, Copy)]
pub struct Origin<'a> {
    pub namespace: &'a str,
    pub pod: &'a str,
    pub uid: &'a str,
    pub container: &'a str,
}

impl Origin<'_> {
    /// Reads the name of a log. Names of namespaces and pods have no underscores.
    pub fn of(name: &str) -> Option<Origin<'_>> {
        let (namespace, rest) = name.split_once('_')?;
        let (pod, rest) = rest.split_once('_')?;
        let (uid, rest) = rest.split_once('/')?;
        Some(Origin {
            namespace,
            pod,
            uid,
            container: rest.split_once('/')?.0,
        })
    }
}

pub struct Entry {
    pub log: Log,
    /// It may have unread lines.
    pub is_due: bool,
    /// The node has removed all its files, or handed them over.
    pub is_removed: bool,
    /// It is removed, and read to its end.
    pub has_ended: bool,
    /// The files that the shipper has to delete, with their ids.
    handed_over: Vec<(PathBuf, Option<u64>)>,
    /// Its files are to be opened again.
    is_stale: bool,
}

impl Entry {
    fn new(resume: Option<Progress>, joins_traces: bool) -> Entry {
        Entry {
            log: Log::new(resume, joins_traces),
            is_due: false,
            is_removed: false,
            has_ended: false,
            handed_over: Vec::new(),
            is_stale: true,
        }
    }

    /// Frees the room of the removed files that are read, the oldest first.
    pub fn delete_read_files(&mut self) -> io::Result<()> {
        while let Some((path, id)) = self.handed_over.first()
            && (self.has_ended || !id.is_some_and(|id| self.log.needs(id)))
        {
            match fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(at(path, &error)),
                _ => self.handed_over.remove(0),
            };
        }
        if self.has_ended {
            self.log.reset();
        }
        Ok(())
    }
}

/// The names in a directory, and the time of its last change unless that is recent.
type Listing = (Vec<String>, Option<SystemTime>);

pub struct Logs {
    root: PathBuf,
    /// As `root`, for the pods that the node has removed.
    handover: PathBuf,
    /// By the path of the current file below the root.
    pub entries: BTreeMap<String, Entry>,
    listings: BTreeMap<PathBuf, Listing>,
    joins_traces: bool,
}

impl Logs {
    pub fn new(root: PathBuf, handover: PathBuf, progress: BTreeMap<String, Progress>, joins_traces: bool) -> Logs {
        let entries = progress
            .into_iter()
            .map(|(name, progress)| (name, Entry::new(Some(progress), joins_traces)));
        Logs {
            root,
            handover,
            entries: entries.collect(),
            listings: BTreeMap::new(),
            joins_traces,
        }
    }

    /// Opens new files, notes removed ones, and marks all logs as due. A failure with one log does not delay the others.
    pub fn scan(&mut self, counts: &mut Counts) -> io::Result<()> {
        let mut before = std::mem::take(&mut self.listings);
        let mut found = BTreeSet::new();
        let mut result = Ok(());
        let mut list = |directory: PathBuf| match list(&directory, before.remove(&directory)) {
            Ok((listing, has_changed)) => {
                let names = listing.0.clone();
                if names.is_empty()
                    && directory
                        .parent()
                        .is_some_and(|above| above.starts_with(&self.handover))
                {
                    let _ = fs::remove_dir(&directory);
                }
                self.listings.insert(directory, listing);
                (names, has_changed)
            }
            Err(error) => {
                result = Err(error);
                (Vec::new(), false)
            }
        };

        let pods = [&self.root, &self.handover].map(|root| std::iter::repeat(root).zip(list(root.clone()).0));
        for (root, pod) in pods.into_iter().flatten() {
            for container in list(root.join(&pod)).0 {
                let directory = format!("{pod}/{container}");
                let (files, has_changed) = list(root.join(&directory));
                let names = files.iter().filter_map(|file| current_name(file));
                let names = names.map(|file| format!("{directory}/{file}"));
                for name in names.filter(|name| Origin::of(name).is_some()) {
                    let entry = self
                        .entries
                        .entry(name.clone())
                        .or_insert_with(|| Entry::new(None, self.joins_traces));
                    entry.is_stale |= has_changed;
                    found.insert(name);
                }
            }
        }

        for (name, entry) in &mut self.entries {
            entry.is_due = true;
            if entry.is_stale || !found.contains(name) {
                result = result.and(refresh(&self.root, &self.handover, name, entry, counts));
            }
        }
        result
    }

    /// Deletes the files that are read, and forgets the logs that have ended. All lines that were read must be sent, except
    /// those of held logs.
    pub fn release(&mut self, is_held: impl Fn(&str) -> bool) -> io::Result<()> {
        let sent = self.entries.iter_mut().filter(|(name, _)| !is_held(name));
        let deleted = sent.map(|(_, entry)| entry.delete_read_files());
        let failure = deleted.filter_map(Result::err).reduce(|first, _| first);
        self.entries
            .retain(|name, entry| is_held(name) || !entry.has_ended || !entry.handed_over.is_empty());
        failure.map_or(Ok(()), Err)
    }
}

/// Returns the listing of a directory, and whether it was read anew. Most scans only need its time.
fn list(directory: &Path, before: Option<Listing>) -> io::Result<(Listing, bool)> {
    let changed = fs::metadata(directory).and_then(|directory| directory.modified()).ok();
    let changed = changed.filter(|time| time.elapsed().is_ok_and(|age| age > RECENT));
    match before {
        Some(listing) if changed.is_some() && listing.1 == changed => Ok((listing, false)),
        _ => Ok(((names_in(directory)?, changed), true)),
    }
}

/// Returns the sorted names in a directory, or none if there is no such directory.
fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    let name = |entry: io::Result<fs::DirEntry>| entry.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let names = fs::read_dir(directory).and_then(|entries| entries.map(name).collect::<io::Result<Vec<_>>>());
    let mut names = match names {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Vec::new(),
        names => names.map_err(|error| at(directory, &error))?,
    };
    names.sort();
    Ok(names)
}

fn at(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}

/// Returns `RUN.log` for a file of that run.
fn current_name(file: &str) -> Option<&str> {
    let (name, suffix) = file.split_at(file.find(".log")? + ".log".len());
    let is_of_time = |byte: u8| byte.is_ascii_digit() || matches!(byte, b'.' | b'-');
    suffix.bytes().all(is_of_time).then_some(name)
}

/// Gives a log its present files. If they change meanwhile, that is left to the next scan.
fn refresh(root: &Path, handover: &Path, name: &str, entry: &mut Entry, counts: &mut Counts) -> io::Result<()> {
    entry.is_stale = true;
    let (directory, current) = name.rsplit_once('/').unwrap_or_default();
    let files = || -> io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        // A pod that starts again after its node's shutdown has files in both.
        for directory in [handover, root].map(|root| root.join(directory)) {
            let mut files = names_in(&directory)?;
            files.retain(|file| current_name(file) == Some(current));
            // The current file is the newest, but its name is sorted first.
            files.sort_by_key(|file| file == current);
            paths.extend(files.iter().map(|file| directory.join(file)));
        }
        Ok(paths)
    };
    let listed = files()?;
    // Only after the listing: a file that is missing there gets no further record.
    entry.log.check_empty(name)?;

    let mut segments = Vec::new();
    let mut empty = None;
    let mut handed_over = Vec::new();
    for path in &listed {
        let mut file = match fs::File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened.map_err(|error| at(path, &error))?,
        };
        let id = identify(&mut file, name).map_err(|error| at(path, &error))?;
        let is_handed_over = path.starts_with(handover);
        handed_over.extend(is_handed_over.then(|| (path.clone(), id)));
        let Some(id) = id else {
            empty = Some(file);
            continue;
        };
        let mut segment = Segment::new(file, id);
        if is_handed_over {
            segment.mark_removed();
        }
        segments.push(segment);
    }
    if files()? != listed {
        return Ok(());
    }

    // The first record of an empty file does not change the directory.
    entry.is_stale = segments.len() < listed.len();
    entry.is_removed = listed.len() == handed_over.len();
    entry.has_ended &= entry.is_removed;
    entry.handed_over = handed_over;

    // The log of a shipper's pod is removed before the next one starts.
    let is_own = Origin::of(name).is_some_and(|origin| origin.container == OWN_CONTAINER);
    if entry.log.update(segments, empty) && !is_own {
        counts.gaps += 1;
        eprintln!("files of {name} were removed, and may have had lines that are not sent");
    }
    Ok(())
}
