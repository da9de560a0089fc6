//! Unpacks a layer's tar into an overlay lower. Layers are untrusted: the kernel resolves every path beneath the
//! directory, and sizes, counts and depths are limited.
//!
//! Keeps the invariant N4 of `docs/internals/node.md`.

mod budget;
mod entry;
mod listing;
mod normalize;
mod path;
#[cfg(target_os = "linux")]
mod read_ahead;
mod sparse;
#[cfg(target_os = "linux")]
mod tree;

use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufReader, Read},
};

use flate2::bufread::MultiGzDecoder;
use tar::{Archive, EntryType};

use crate::{
    digest::{Digest, HashingReader},
    error::{ImageError, Result},
};
use budget::{Budget, Budgeted};
use entry::Attributes;
use normalize::Normalized;
use path::EntryPath;
#[cfg(target_os = "linux")]
use {
    crate::reserve::{Meter, Reserve},
    path::Whiteout,
    read_ahead::ReadAhead,
    std::path::{Path, PathBuf},
    tree::{Allowance, Tree},
};

#[cfg(target_os = "linux")]
pub(crate) use listing::extract_with;
pub use listing::list_archive;
pub(crate) use listing::{extract, merge};

/// The space that an entry takes beside its content: a directory's block, or the rest of a file's last one.
#[cfg(target_os = "linux")]
const ENTRY_BYTES: u64 = 4096;

/// Limits of a layer.
#[derive(Clone, Copy, Debug)]
pub struct UnpackLimits {
    /// Bytes of the uncompressed tar, and of its files. Sparse files are larger than their part of the tar.
    pub bytes: u64,
    /// Entries of the tar.
    pub entries: u64,
    /// Components of a path.
    pub depth: usize,
}

impl Default for UnpackLimits {
    fn default() -> Self {
        Self {
            bytes: 64 << 30,
            entries: 2_000_000,
            depth: 128,
        }
    }
}

type TarStream = Normalized<Budgeted<HashingReader<Box<dyn Read>>>>;

/// Unpacks a layer into `target`, an empty directory, and returns the digest of the uncompressed tar (the diff id). The
/// layer may be plain, gzip or zstd. `lowers` are the layers below it, topmost first: directories without an entry of
/// their own get the owner and mode that they have there, and hard links may lead there.
/// `what` names the layer in errors. Needs root. Blocks. After an error the caller must remove the partly filled target.
///
/// # Errors
/// [`ImageError::UnsafeEntry`], [`ImageError::TooLarge`], [`ImageError::Malformed`], [`ImageError::NoSpace`].
#[cfg(target_os = "linux")]
pub fn unpack_layer(
    source: File,
    target: &Path,
    lowers: &[PathBuf],
    limits: &UnpackLimits,
    what: &str,
) -> Result<Digest> {
    let meter = Reserve::default().meter(target);
    let (layer, diff_id) = write_layer(Box::new(source), target, limits, meter, what)?;
    layer.finish(lowers)?;
    Ok(diff_id)
}

/// A layer whose entries are written.
#[cfg(target_os = "linux")]
pub(crate) struct UnfinishedLayer {
    tree: Tree,
    allowance: Allowance,
}

#[cfg(target_os = "linux")]
impl UnfinishedLayer {
    /// Takes what the layer needs from those below, topmost first, and syncs it.
    pub(crate) fn finish(self, lowers: &[PathBuf]) -> Result<()> {
        self.tree.finish(lowers, self.allowance)
    }
}

/// Does the part of [`unpack_layer`] that needs no layer below. [`UnfinishedLayer::finish`] does the rest.
#[cfg(target_os = "linux")]
pub(crate) fn write_layer(
    source: Box<dyn Read + Send>,
    target: &Path,
    limits: &UnpackLimits,
    mut meter: Meter,
    what: &str,
) -> Result<(UnfinishedLayer, Digest)> {
    let tar = ReadAhead::start(decoder(source, what)?);
    let tar = tar.map_err(|error| ImageError::io("starting a thread for", target, error))?;
    let (mut archive, budget) = archive_of_tar(Box::new(tar), limits);
    let mut tree = Tree::open(target, limits.depth)?;
    let walk = walk(&mut archive, &budget, limits, what, &mut |path, entry, attributes| {
        meter.spend(ENTRY_BYTES)?;
        place(&mut tree, path, entry, attributes, &mut |bytes| meter.spend(bytes))
    });
    budget.explain(walk, what)?;

    let bytes = budget.file_bytes_left();
    let allowance = Allowance { bytes, meter };
    Ok((UnfinishedLayer { tree, allowance }, finish(archive, &budget, what)?))
}

/// The content of a path in an archive.
pub(crate) enum Item<'a> {
    /// A regular file.
    File(&'a mut dyn Read),
    /// A link to this path. Links out of the archive are skipped.
    Link(Vec<u8>),
}

/// Called with the clean path of each item. Returns false to stop.
pub(crate) type ItemVisitor<'a> = &'a mut dyn FnMut(&[u8], Item<'_>) -> Result<bool>;

/// Visits the files and links of a tar without unpacking it. Returns the digest of the uncompressed tar unless the
/// visitor stopped.
pub(crate) fn each_item(source: File, what: &str, visit: ItemVisitor<'_>) -> Result<Option<Digest>> {
    let limits = UnpackLimits::default();
    let (mut archive, budget) = archive(source, &limits, what)?;
    let mut going_on = true;
    let walk = walk(&mut archive, &budget, &limits, what, &mut |path, entry, _| {
        let name = path.join();
        let target = match entry.header().entry_type() {
            EntryType::Regular | EntryType::Continuous => {
                going_on = visit(&name, Item::File(entry))?;
                return Ok(going_on);
            }
            EntryType::Symlink => entry.link_name_bytes().and_then(|target| path.follow(&target)),
            EntryType::Link => entry
                .link_name_bytes()
                .and_then(|target| EntryPath::parse_target(&target).ok()),
            _ => None,
        };
        if let Some(target) = target {
            going_on = visit(&name, Item::Link(target.join()))?;
        }
        Ok(going_on)
    });
    budget.explain(walk, what)?;
    if going_on {
        finish(archive, &budget, what).map(Some)
    } else {
        Ok(None)
    }
}

/// Returns a decoder for the stream's compression.
fn decoder(mut source: Box<dyn Read + Send>, what: &str) -> Result<Box<dyn Read + Send>> {
    let mut magic = [0; 4];
    let count = read_some(&mut source, &mut magic).map_err(|error| ImageError::malformed(what, error))?;
    let whole = std::io::Cursor::new(magic[..count].to_vec()).chain(source);
    let whole = BufReader::with_capacity(1 << 17, whole);
    Ok(match magic {
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(whole)),
        [0x28, 0xb5, 0x2f, 0xfd] => {
            let decoder = zstd::stream::read::Decoder::with_buffer(whole);
            Box::new(decoder.map_err(|error| ImageError::malformed(what, error))?)
        }
        _ => Box::new(whole),
    })
}

fn read_some(source: &mut impl Read, buffer: &mut [u8]) -> std::io::Result<usize> {
    let mut count = 0;
    while count < buffer.len() {
        match source.read(&mut buffer[count..])? {
            0 => break,
            more => count += more,
        }
    }
    Ok(count)
}

fn archive(source: File, limits: &UnpackLimits, what: &str) -> Result<(Archive<TarStream>, Budget)> {
    Ok(archive_of_tar(decoder(Box::new(source), what)?, limits))
}

fn archive_of_tar(tar: Box<dyn Read>, limits: &UnpackLimits) -> (Archive<TarStream>, Budget) {
    let budget = Budget::new(limits.bytes);
    let reader = Budgeted::new(HashingReader::new(tar), budget.clone());
    (Archive::new(Normalized::new(reader)), budget)
}

/// Reads the bytes after the end of the tar, which are part of the digest.
fn finish(archive: Archive<TarStream>, budget: &Budget, what: &str) -> Result<Digest> {
    let mut reader = archive.into_inner().into_inner();
    let rest = std::io::copy(&mut reader, &mut std::io::sink());
    budget.explain(
        rest.map_err(|error| ImageError::malformed(what, format!("not a valid tar: {error}"))),
        what,
    )?;
    Ok(reader.into_inner().finish())
}

type EntryVisitor<'a> = &'a mut dyn FnMut(&EntryPath, &mut tar::Entry<'_, TarStream>, &Attributes) -> Result<bool>;

fn walk(
    archive: &mut Archive<TarStream>,
    budget: &Budget,
    limits: &UnpackLimits,
    what: &str,
    visit: EntryVisitor<'_>,
) -> Result<()> {
    let broken = |error: std::io::Error| ImageError::malformed(what, format!("not a valid tar: {error}"));
    let mut entries = archive.entries().map_err(broken)?;
    let mut count = 0;
    loop {
        // Between entries the tar crate keeps everything in memory: long names, extended headers and sparse maps.
        let next = budget.metadata_only(|| entries.next());
        let Some(entry) = next else { return Ok(()) };
        let mut entry = entry.map_err(broken)?;

        count += 1;
        if count > limits.entries {
            return Err(ImageError::too_large(what, format!("{} entries", limits.entries)));
        }

        // The holes of a sparse file take time even if nobody writes them.
        budget.spend_file_bytes(entry.size(), what)?;

        let kind = entry.header().entry_type();
        if kind == EntryType::XGlobalHeader {
            std::io::copy(&mut entry, &mut std::io::sink()).map_err(broken)?;
            continue;
        }

        let path = EntryPath::parse(&entry.path_bytes(), limits.depth)?;
        let attributes = Attributes::read(&mut entry)?;
        if !visit(&path, &mut entry, &attributes)? {
            return Ok(());
        }
        // Reads the rest of the entry here, where it is not kept in memory.
        std::io::copy(&mut entry, &mut std::io::sink()).map_err(broken)?;
    }
}

/// Unpacks an entry. `spend` gets the bytes of a file before they are written.
#[cfg(target_os = "linux")]
fn place(
    tree: &mut Tree,
    path: &EntryPath,
    entry: &mut tar::Entry<'_, TarStream>,
    attributes: &Attributes,
    spend: &mut dyn FnMut(u64) -> Result<()>,
) -> Result<bool> {
    match path.whiteout()? {
        Whiteout::None => {}
        Whiteout::Ignored => return Ok(true),
        Whiteout::Opaque(dir) => return tree.make_opaque(&dir).map(|()| true),
        Whiteout::Of(path) => return tree.white_out(&path).map(|()| true),
    }

    let unsafe_entry = |reason: &str| ImageError::unsafe_entry(&path.join(), reason);
    match entry.header().entry_type() {
        EntryType::Directory => tree.directory(path, attributes)?,
        _ if path.is_root() => return Err(unsafe_entry("it would replace the root directory")),
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            tree.file(path, attributes, entry, spend)?;
        }
        EntryType::Symlink => {
            let target = entry
                .link_name_bytes()
                .ok_or_else(|| unsafe_entry("a symbolic link without a target"))?;
            tree.symlink(path, &target, attributes)?;
        }
        EntryType::Link => {
            let target = entry
                .link_name_bytes()
                .ok_or_else(|| unsafe_entry("a hard link without a target"))?;
            tree.hard_link(path, &target)?;
        }
        EntryType::Char | EntryType::Block | EntryType::Fifo => {
            tree.node(path, entry.header().entry_type(), entry::device(entry)?, attributes)?;
        }
        other => return Err(unsafe_entry(&format!("entries of type {other:?} are not supported"))),
    }
    Ok(true)
}

/// Returns true for extended attributes that are unpacked. Others belong to the host or to overlayfs.
fn keeps_attribute(name: &str) -> bool {
    name == "security.capability" || (name.starts_with("user.") && !name.starts_with("user.overlay."))
}

type ExtendedAttributes = BTreeMap<String, Vec<u8>>;
