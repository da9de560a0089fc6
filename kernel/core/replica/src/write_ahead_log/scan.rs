//! Reads the log at a start, and changes no segment.
//!
//! A record is only begun when the one before is on disk. So an invalid record is a torn write only if it is the last one, is
//! incomplete, and lies behind the [watermark](crate::watermark). Anything else is damage.
use super::{
    Position, Segment, file,
    record::{self, ENCRYPTED, MAGIC},
};
use crate::{
    Damage, EncryptionKeys, NEWER, OpenError,
    encryption::{Cipher, HEADER_BYTES},
    io_error,
};
use sampan_state::Persisted;
use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

/// A log that has been read.
pub struct Scan {
    /// The first damage found.
    pub damage: Option<Damage>,
    pub(super) ended: Vec<Segment>,
    pub(super) current: Segment,
    /// The last segment up to the end of its last record.
    pub(super) content: Vec<u8>,
    /// An incomplete record follows `content`.
    pub(super) is_torn: bool,
    /// Number of the next record. The first record defines where the numbers begin.
    pub(super) next: Option<u64>,
    pub(super) keys: EncryptionKeys,
    /// That of the last segment.
    pub(super) cipher: Option<Cipher>,
}

impl Scan {
    /// Calls `each` for every valid record, oldest first, also for those behind damage. The log must reach to `synced`.
    ///
    /// # Errors
    /// If it cannot be read, or a newer build has written it.
    pub fn read(
        dir: &Path,
        synced: Position,
        keys: &EncryptionKeys,
        mut each: impl FnMut(Persisted),
    ) -> Result<Self, OpenError> {
        let mut scan = Scan {
            damage: None,
            ended: Vec::new(),
            current: Segment::empty(dir, 1),
            content: MAGIC.to_vec(),
            is_torn: false,
            next: None,
            keys: keys.clone(),
            cipher: None,
        };

        for (count, number) in numbers(dir).map_err(io_error(dir))?.into_iter().enumerate() {
            if scan.is_torn {
                scan.note_damage(scan.current.bytes);
            }
            let before = std::mem::replace(&mut scan.current, Segment::empty(dir, number));
            scan.ended.extend((count > 0).then_some(before));
            scan.read_current(&mut each)?;
        }

        if scan.current.end() < synced {
            let path = Segment::empty(dir, synced.segment).path;
            if path.exists() {
                scan.note_damage(scan.current.bytes);
            }
            scan.damage.get_or_insert(Damage::Missing(path));
        }
        Ok(scan)
    }

    fn note_damage(&mut self, offset: u64) {
        let path = self.current.path.clone();
        self.damage.get_or_insert(Damage::Record { path, offset });
    }

    fn read_current(&mut self, each: &mut impl FnMut(Persisted)) -> Result<(), OpenError> {
        let path = self.current.path.clone();
        let mut bytes = std::mem::take(&mut self.content);
        bytes.clear();
        // The bytes before a bad sector are kept.
        if let Err(error) = File::open(&path).and_then(|mut file| file.read_to_end(&mut bytes)) {
            self.damage.get_or_insert(Damage::of_read(&path, error)?);
        }

        self.cipher = self.keys.open(&bytes).map_err(io_error(&path))?;
        if self.cipher.is_some() {
            self.current.bytes = HEADER_BYTES as u64;
        }
        match bytes.first_chunk() {
            // It was created, but never written to.
            None => bytes = MAGIC.to_vec(),
            Some(MAGIC) if self.cipher.is_none() => {}
            Some(ENCRYPTED) if self.cipher.is_some() => {}
            Some(ENCRYPTED) => {
                // No record can be read without the header.
                bytes.clear();
                self.note_damage(0);
            }
            Some(magic) if magic.starts_with(b"SAMPLOG") && magic > ENCRYPTED => {
                let what = NEWER.to_owned();
                return Err(OpenError::Version { path, what });
            }
            Some(_) => self.note_damage(0),
        }

        // A payload can look like a record at every place, which would make the search quadratic.
        let mut budget = 1024 * bytes.len() as u64;
        loop {
            self.read_records(&bytes, each);
            let at = self.current.bytes;
            let next = self.next.unwrap_or(0);
            let end = usize::try_from(at).unwrap_or(usize::MAX);
            self.is_torn = bytes.iter().skip(end).any(|byte| *byte != 0);

            if self.is_torn
                && let Some(later) = record::find_next(&bytes, at, next, self.cipher.as_ref(), &mut budget)
            {
                self.note_damage(at);
                self.current.bytes = later;
                continue;
            }
            if self.is_torn && record::was_complete(&bytes, end, self.next) {
                self.note_damage(at);
            }
            bytes.resize(end, 0);
            self.content = bytes;
            return Ok(());
        }
    }

    /// Reads up to the next invalid record.
    fn read_records(&mut self, bytes: &[u8], each: &mut impl FnMut(Persisted)) {
        while let Some((found, record, end)) = record::decode_at(bytes, self.current.bytes, self.cipher.as_ref()) {
            if self.next.is_some_and(|next| next != found) {
                let path = self.current.path.clone();
                let offset = self.current.bytes;
                self.damage.get_or_insert(Damage::RecordsMissing { path, offset });
            }
            if let Some(entry) = record.entries.last() {
                self.current.last_index = self.current.last_index.max(entry.index);
            }
            each(record);
            (self.next, self.current.bytes) = (Some(found + 1), end);
        }
    }
}

/// Returns the numbers of the segments in a directory, in order. Removes files that an earlier process has not completed.
fn numbers(dir: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == file::UNFINISHED) {
            std::fs::remove_file(&path)?;
        }
        let name = path.file_name().and_then(|name| name.to_str());
        let number = name.and_then(|name| name.strip_suffix(".log"));
        numbers.extend(number.and_then(|number| u64::from_str_radix(number, 16).ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}
