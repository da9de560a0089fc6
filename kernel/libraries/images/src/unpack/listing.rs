//! Lists and reads the files of archives without unpacking them, for builds on top of an image. Needs no root.

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
    ffi::OsString,
    fs::File,
    io::{self, Read},
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use tar::EntryType;

use super::{
    UnpackLimits, archive, entry,
    path::{EntryPath, Whiteout},
    walk,
};
use crate::{
    error::{ImageError, Result},
    files::{FileContent, FileEntry, FileKind, Files, LocalFile, files_below},
};

/// First bytes of formats that [`super::decoder`] does not know.
const UNKNOWN_FORMATS: [(&[u8], &str); 2] = [(b"BZh", "bzip2"), (b"\xfd7zXZ\0", "xz")];

/// Returns the entries of a tar in their order, or `None` if the file is not a tar, compressed or not. A hard link has
/// the content of the file that it leads to. Blocks.
///
/// # Errors
/// [`ImageError::Unsupported`] for bzip2 and xz, [`ImageError::UnsafeEntry`], [`ImageError::Malformed`].
pub fn list_archive(file: &LocalFile) -> Result<Option<Vec<(PathBuf, FileEntry)>>> {
    let what = format!("archive {}", file.full_path().display());
    if !is_archive(file, &what)? {
        return Ok(None);
    }
    let entries = list(&Arc::new(file.clone()), &Files::new(), &what)?.into_iter();
    let entries = entries.filter(|(path, _)| !path.is_root());
    Ok(Some(entries.map(|(path, entry)| (to_path(&path), entry)).collect()))
}

/// Reports whether the file begins as a tar does, after decompression.
fn is_archive(file: &LocalFile, what: &str) -> Result<bool> {
    let mut magic = Vec::new();
    let read = file.open()?.take(6).read_to_end(&mut magic);
    read.map_err(|error| ImageError::io("reading", file.full_path(), error))?;
    if let Some((_, format)) = UNKNOWN_FORMATS.iter().find(|(begin, _)| magic.starts_with(begin)) {
        return Err(ImageError::unsupported(
            format!("{what}, compressed with {format},"),
            "compress it with gzip or zstd, or use COPY, which does not unpack it",
        ));
    }
    let limits = UnpackLimits::default();
    let Ok((mut tar, budget)) = archive(file.open()?, &limits, what) else {
        return Ok(false);
    };
    let mut found = false;
    let walked = walk(&mut tar, &budget, &limits, what, &mut |_, _, _| {
        found = true;
        Ok(false)
    });
    match walked {
        Ok(()) => Ok(found),
        Err(error @ ImageError::UnsafeEntry { .. }) => Err(error),
        Err(_) => Ok(false),
    }
}

/// Puts a layer on top of the files of the layers below it.
pub(crate) fn merge(layer: &LocalFile, what: &str, files: &mut Files) -> Result<()> {
    let entries = list(&Arc::new(layer.clone()), files, what)?;
    // A whiteout hides only what the layers below have, so its place in the archive does not matter.
    for (path, _) in &entries {
        match path.whiteout()? {
            Whiteout::Opaque(directory) => remove_below(files, &to_path(&directory)),
            Whiteout::Of(hidden) => {
                let hidden = to_path(&hidden);
                remove_below(files, &hidden);
                files.remove(&hidden);
            }
            Whiteout::None | Whiteout::Ignored => {}
        }
    }
    for (path, entry) in entries {
        if !path.is_root() && path.whiteout()? == Whiteout::None {
            add(files, to_path(&path), entry);
        }
    }
    Ok(())
}

fn remove_below(files: &mut Files, directory: &Path) {
    let hidden: Vec<PathBuf> = files_below(files, directory).map(|(path, _)| path.clone()).collect();
    for path in &hidden {
        files.remove(path);
    }
}

/// Adds an entry in place of what is there, with the directories above it.
fn add(files: &mut Files, path: PathBuf, entry: FileEntry) {
    let is_directory = |files: &Files, path: &Path| files.get(path).is_some_and(FileEntry::is_directory);
    if !entry.is_directory() && is_directory(files, &path) {
        remove_below(files, &path);
    }
    for parent in path.ancestors().skip(1) {
        if parent.as_os_str().is_empty() || is_directory(files, parent) {
            break;
        }
        files.insert(parent.to_owned(), FileEntry::new(FileKind::Directory, 0o755));
    }
    files.insert(path, entry);
}

/// `below` has the files of the layers below, to which hard links may lead.
fn list(source: &Arc<LocalFile>, below: &Files, what: &str) -> Result<Vec<(EntryPath, FileEntry)>> {
    let limits = UnpackLimits::default();
    let (mut tar, budget) = archive(source.open()?, &limits, what)?;
    let mut found: Vec<(EntryPath, FileEntry)> = Vec::new();
    // Positions in `found` of what hard links can lead to: all but directories.
    let mut targets: HashMap<Vec<u8>, usize> = HashMap::new();

    let walked = walk(&mut tar, &budget, &limits, what, &mut |path, entry, attributes| {
        let file = if entry.header().entry_type() == EntryType::Link {
            let refuse = |reason: &str| ImageError::unsafe_entry(&path.join(), reason);
            let target = entry
                .link_name_bytes()
                .ok_or_else(|| refuse("a hard link without a target"))?;
            let target = EntryPath::parse_target(&target)?;
            let own = targets.get(&target.join()).map(|position| &found[*position].1);
            let file = own.or_else(|| below.get(&to_path(&target)).filter(|file| !file.is_directory()));
            let file = file.ok_or_else(|| refuse("a hard link to a file that does not come before it"))?;
            file.clone()
        } else {
            FileEntry {
                kind: kind_of(path, entry, source, found.len())?,
                mode: attributes.mode,
                uid: attributes.uid,
                gid: attributes.gid,
                extended: attributes.extended.clone(),
            }
        };

        if !file.is_directory() {
            targets.insert(path.join(), found.len());
        }
        found.push((path.clone(), file));
        Ok(true)
    });

    budget.explain(walked, what)?;
    Ok(found)
}

/// Returns the kind of an entry that is no hard link. `index` is its position in the archive.
fn kind_of(
    path: &EntryPath,
    entry: &tar::Entry<'_, impl std::io::Read>,
    archive: &Arc<LocalFile>,
    index: usize,
) -> Result<FileKind> {
    let refuse = |reason: &str| ImageError::unsafe_entry(&path.join(), reason);
    match entry.header().entry_type() {
        EntryType::Directory => Ok(FileKind::Directory),
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            Ok(FileKind::Regular(FileContent::Archived {
                archive: archive.clone(),
                index: index as u64,
            }))
        }
        EntryType::Symlink => {
            let target = entry.link_name_bytes().map(Cow::into_owned);
            let target = target.ok_or_else(|| refuse("a symbolic link without a target"))?;
            Ok(FileKind::Symlink(OsString::from_vec(target).into()))
        }
        kind @ (EntryType::Char | EntryType::Block | EntryType::Fifo) => {
            let (major, minor) = entry::device(entry)?;
            Ok(FileKind::Device {
                type_flag: kind.as_byte(),
                major,
                minor,
            })
        }
        other => Err(refuse(&format!("entries of type {other:?} are not supported"))),
    }
}

/// Writes the contents of files to these paths.
pub(crate) fn extract(contents: &HashMap<&FileContent, PathBuf>) -> Result<()> {
    extract_with(contents, &mut |_| Ok(()))
}

/// As [`extract`]. `spend` gets the size of each archived file before it is written.
pub(crate) fn extract_with(
    contents: &HashMap<&FileContent, PathBuf>,
    spend: &mut dyn FnMut(u64) -> Result<()>,
) -> Result<()> {
    let mut archives: HashMap<&LocalFile, BTreeMap<u64, &Path>> = HashMap::new();
    for (content, target) in contents {
        match content {
            FileContent::Local(file) => write(&mut file.open()?, target)?,
            FileContent::Archived { archive, index } => {
                archives.entry(archive).or_default().insert(*index, target);
            }
        }
    }
    for (archive, wanted) in archives {
        extract_from(archive, &wanted, spend)?;
    }
    Ok(())
}

fn extract_from(
    file: &LocalFile,
    wanted: &BTreeMap<u64, &Path>,
    spend: &mut dyn FnMut(u64) -> Result<()>,
) -> Result<()> {
    let what = format!("archive {}", file.full_path().display());
    let limits = UnpackLimits::default();
    let (mut tar, budget) = archive(file.open()?, &limits, &what)?;

    let mut index = 0_u64;
    let mut left = wanted.len();
    let walked = walk(&mut tar, &budget, &limits, &what, &mut |_, entry, _| {
        if let Some(target) = wanted.get(&index) {
            spend(entry.size())?;
            write(entry, target)?;
            left -= 1;
        }
        index += 1;
        Ok(left > 0)
    });
    budget.explain(walked, &what)?;
    if left > 0 {
        return Err(ImageError::malformed(what, "it has changed during the build"));
    }
    Ok(())
}

fn write(content: &mut dyn Read, target: &Path) -> Result<()> {
    let failed = |error| ImageError::io("writing", target, error);
    let mut file = File::create(target).map_err(failed)?;
    io::copy(content, &mut file).map_err(failed)?;
    Ok(())
}

fn to_path(path: &EntryPath) -> PathBuf {
    OsString::from_vec(path.join()).into()
}
