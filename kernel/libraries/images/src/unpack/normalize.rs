//! Rewrites what Go's reader of tars accepts and the tar crate does not: pax records with a line feed in their value, sparse
//! files in the pax format, and an archive that ends without the padding of its last file.

use std::{
    collections::{BTreeMap, VecDeque},
    io::{self, Cursor, Read},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use tar::{EntryType, GnuExtSparseHeader, GnuHeader, Header};

use super::{
    budget::MAX_METADATA,
    sparse::{self, Extent, SparseFile},
};

/// Prefix of the pax records of extended attributes. [`Normalized`] encodes their values in base64.
pub(super) const ATTRIBUTE: &str = "SCHILY.xattr.";
const BLOCK: u64 = 512;

/// A tar in the form that the tar crate reads. It never reads beyond the entry that is asked for.
pub(super) struct Normalized<R> {
    inner: R,
    /// Headers or padding that are returned next.
    pending: Cursor<Vec<u8>>,
    /// True if the next block continues the map of a sparse file.
    in_sparse_map: bool,
    /// Remaining bytes of the entry's content, and of the padding after it.
    content: u64,
    padding: u64,
    /// The size that a pax record gives the next file.
    next_size: Option<u64>,
    /// Set if pax records say that the next file is sparse. It is returned as a regular one.
    next_sparse: Option<SparseFile>,
    /// The zeros that come before `content`, and the rest of the sparse file.
    hole: u64,
    extents: VecDeque<Extent>,
    /// The padding of a sparse file's stored data, which is dropped.
    stored_padding: u64,
}

impl<R: Read> Normalized<R> {
    pub(super) fn new(inner: R) -> Self {
        Self {
            inner,
            pending: Cursor::default(),
            in_sparse_map: false,
            content: 0,
            padding: 0,
            next_size: None,
            next_sparse: None,
            hole: 0,
            extents: VecDeque::new(),
            stored_padding: 0,
        }
    }

    pub(super) fn into_inner(self) -> R {
        self.inner
    }

    /// Reads `count` bytes, or fewer at the end of the archive.
    fn up_to(&mut self, count: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.inner.by_ref().take(count).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn sparse_map(&mut self) -> io::Result<Vec<u8>> {
        let mut block = GnuExtSparseHeader::new();
        self.inner.read_exact(block.as_mut_bytes())?;
        self.in_sparse_map = block.is_extended();
        Ok(block.as_bytes().to_vec())
    }

    fn pad(&mut self) -> io::Result<Vec<u8>> {
        let count = std::mem::take(&mut self.padding);
        let mut bytes = self.up_to(count)?;
        bytes.resize(count as usize, 0);
        Ok(bytes)
    }

    /// Reads a header. One that is invalid is left to the tar crate, which says why.
    fn header(&mut self) -> io::Result<Vec<u8>> {
        let stored_padding = std::mem::take(&mut self.stored_padding);
        self.up_to(stored_padding)?;

        let block = self.up_to(BLOCK)?;
        if block.len() as u64 != BLOCK {
            return Ok(block);
        }
        let header = Header::from_byte_slice(&block);
        let kind = header.entry_type();
        let mut size = header.entry_size().unwrap_or(0);
        let has_magic = header.as_ustar().is_some() || header.as_gnu().is_some();
        match kind {
            EntryType::XHeader if has_magic && size <= MAX_METADATA => {
                let text = self.up_to(size)?;
                self.up_to(padding_of(size))?;
                return self.rewrite(&text);
            }
            EntryType::XHeader | EntryType::GNULongName | EntryType::GNULongLink => {}
            EntryType::XGlobalHeader => self.next_size = None,
            _ => {
                size = self.next_size.take().unwrap_or(size);
                if let Some(file) = self.next_sparse.take() {
                    self.begin_sparse(file, kind, size)?;
                    return Ok(block);
                }
            }
        }
        self.in_sparse_map = kind.is_gnu_sparse() && header.as_gnu().is_some_and(GnuHeader::is_extended);
        (self.content, self.padding) = (size, padding_of(size));
        Ok(block)
    }

    /// Prepares the content of a sparse file that has `stored` bytes in the archive.
    fn begin_sparse(&mut self, file: SparseFile, kind: EntryType, stored: u64) -> io::Result<()> {
        if !matches!(kind, EntryType::Regular | EntryType::Continuous) {
            return Err(io::Error::other("an entry that is no regular file is marked as sparse"));
        }
        let hole = padding_of(file.size);
        self.extents = file.extents(&mut self.inner, stored)?;
        self.extents.push_back(Extent { hole, data: 0 });
        self.stored_padding = padding_of(stored);
        Ok(())
    }

    /// Returns entries that say what the pax records say, with no line feed within a record.
    fn rewrite(&mut self, text: &[u8]) -> io::Result<Vec<u8>> {
        let records = records(text).ok_or_else(|| io::Error::other("malformed pax extension"))?;
        let sparse = SparseFile::of(&records)?;
        // The last record of a key counts.
        let mut records = BTreeMap::from_iter(records);
        let size = records.get(b"size".as_slice());
        self.next_size = size.and_then(|size| str::from_utf8(size).ok()?.parse().ok());

        let real_size = sparse.as_ref().map(|file| file.size.to_string());
        let real_name = sparse.as_ref().and_then(|file| file.name.as_deref());
        records.extend(real_size.iter().map(|size| (b"size".as_slice(), size.as_bytes())));
        records.extend(real_name.map(|name| (b"path".as_slice(), name)));

        let mut entries = Vec::<u8>::new();
        let mut kept = Vec::<u8>::new();
        for (key, value) in records {
            let has_line_feed = value.contains(&b'\n');
            match key {
                _ if key.contains(&b'\n') || key.starts_with(sparse::PREFIX) => {}
                _ if key.starts_with(ATTRIBUTE.as_bytes()) => {
                    kept.extend(record(key, STANDARD.encode(value).as_bytes()));
                }
                b"path" if has_line_feed => entries.extend(entry(EntryType::GNULongName, value)),
                b"linkpath" if has_line_feed => entries.extend(entry(EntryType::GNULongLink, value)),
                // An empty value leaves the header's field in force.
                _ if has_line_feed || value.is_empty() => {}
                _ => kept.extend(record(key, value)),
            }
        }
        entries.extend(entry(EntryType::XHeader, &kept));
        self.next_sparse = sparse;
        Ok(entries)
    }
}

impl<R: Read> Read for Normalized<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.pending.read(buffer)?;
        if count > 0 || buffer.is_empty() {
            return Ok(count);
        }
        while (self.hole, self.content) == (0, 0)
            && let Some(extent) = self.extents.pop_front()
        {
            (self.hole, self.content) = (extent.hole, extent.data);
        }

        let next = if self.in_sparse_map {
            self.sparse_map()?
        } else if self.hole > 0 {
            let count = io::repeat(0).take(self.hole).read(buffer)?;
            self.hole -= count as u64;
            return Ok(count);
        } else if self.content > 0 {
            let count = self.inner.by_ref().take(self.content).read(buffer)?;
            self.content -= count as u64;
            return Ok(count);
        } else if self.padding > 0 {
            self.pad()?
        } else {
            self.header()?
        };
        self.pending = Cursor::new(next);
        self.pending.read(buffer)
    }
}

fn padding_of(size: u64) -> u64 {
    (BLOCK - size % BLOCK) % BLOCK
}

/// Parses records of the form `LENGTH KEY=VALUE\n`.
fn records(mut text: &[u8]) -> Option<Vec<(&[u8], &[u8])>> {
    let mut found = Vec::new();
    while !text.is_empty() {
        let space = text.iter().position(|byte| *byte == b' ')?;
        let length: usize = str::from_utf8(&text[..space]).ok()?.parse().ok()?;
        let (whole, rest) = text.split_at_checked(length)?;
        let pair = whole.get(space + 1..)?.strip_suffix(b"\n")?;
        let equals = pair.iter().position(|byte| *byte == b'=')?;
        found.push((&pair[..equals], &pair[equals + 1..]));
        text = rest;
    }
    Some(found)
}

fn record(key: &[u8], value: &[u8]) -> Vec<u8> {
    // The length counts its own digits, which have a fixed width here.
    let length = format!("{:08} ", key.len() + value.len() + 11);
    [length.as_bytes(), key, b"=".as_slice(), value, b"\n".as_slice()].concat()
}

fn entry(kind: EntryType, content: &[u8]) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(content.len() as u64);
    header.set_cksum();
    let mut bytes = [header.as_bytes().as_slice(), content].concat();
    bytes.resize(bytes.len().next_multiple_of(BLOCK as usize), 0);
    bytes
}
