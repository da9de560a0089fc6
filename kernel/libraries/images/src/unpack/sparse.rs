//! Reads the maps of sparse files in the pax format, which say where the stored parts of a file belong.
//!
//! Source: "Storing Sparse Files" in the manual of GNU tar. The versions 0.0 and 0.1 have the map in pax records, and 1.0 has it
//! before the file's data.

use std::{
    collections::VecDeque,
    io::{self, Read},
};

pub(super) const PREFIX: &[u8] = b"GNU.sparse.";

/// What the pax records say of a sparse file.
#[derive(Default)]
pub(super) struct SparseFile {
    pub(super) name: Option<Vec<u8>>,
    /// Bytes of the file with its holes.
    pub(super) size: u64,
    /// The offset and the length of each stored part, in turn.
    map: Vec<u64>,
    has_map_in_data: bool,
}

/// Bytes of zeros, and bytes of the archive that follow them.
pub(super) struct Extent {
    pub(super) hole: u64,
    pub(super) data: u64,
}

impl SparseFile {
    /// Returns `None` if the records are those of another file.
    pub(super) fn of(records: &[(&[u8], &[u8])]) -> io::Result<Option<Self>> {
        let mut found = None;
        for (key, value) in records {
            let Some(key) = key.strip_prefix(PREFIX) else { continue };
            let file: &mut Self = found.get_or_insert_default();
            match key {
                b"name" if !value.is_empty() => file.name = Some(value.to_vec()),
                b"size" | b"realsize" => file.size = number(value)?,
                b"offset" | b"numbytes" => file.map.push(number(value)?),
                b"map" if !value.is_empty() => {
                    file.map = value
                        .split(|byte| *byte == b',')
                        .map(number)
                        .collect::<Result<_, _>>()?;
                }
                b"major" => match number(value)? {
                    version @ (0 | 1) => file.has_map_in_data = version == 1,
                    _ => return Err(invalid("has an unknown version")),
                },
                _ => {}
            }
        }
        Ok(found)
    }

    /// Returns the extents, which add up to the file's size. `stored` is the size of the entry in the archive, of which this reads
    /// the map. The reader must limit that.
    pub(super) fn extents(mut self, archive: impl Read, stored: u64) -> io::Result<VecDeque<Extent>> {
        let mut content = archive.take(stored);
        if self.has_map_in_data {
            self.map = read_map(&mut content)?;
        }
        let (parts, []) = self.map.as_chunks() else {
            return Err(invalid("has an offset without a length"));
        };

        let mut extents = VecDeque::new();
        let mut end = 0;
        for &[offset, data] in parts {
            let hole = offset.checked_sub(end).ok_or_else(|| invalid("is out of order"))?;
            let within = offset.checked_add(data).filter(|end| *end <= self.size);
            end = within.ok_or_else(|| invalid("reaches beyond the file"))?;
            extents.push_back(Extent { hole, data });
        }
        extents.push_back(Extent {
            hole: self.size - end,
            data: 0,
        });

        if extents.iter().map(|extent| extent.data).sum::<u64>() != content.limit() {
            return Err(invalid("does not match the stored data"));
        }
        Ok(extents)
    }
}

/// Reads whole blocks with a number in each line: the count of parts, and then the offset and the length of each.
fn read_map(content: &mut impl Read) -> io::Result<Vec<u64>> {
    let mut count = None;
    let mut map = Vec::new();
    let mut line = Vec::new();
    loop {
        let mut block = [0; 512];
        content.read_exact(&mut block)?;
        for byte in block {
            if byte != b'\n' {
                line.push(byte);
                continue;
            }
            let value = number(&std::mem::take(&mut line))?;
            match count {
                None => count = Some(value.saturating_mul(2)),
                Some(_) => map.push(value),
            }
            if count == Some(map.len() as u64) {
                return Ok(map);
            }
        }
    }
}

fn number(text: &[u8]) -> io::Result<u64> {
    let parsed = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    parsed.ok_or_else(|| invalid("has an invalid number"))
}

fn invalid(reason: &str) -> io::Error {
    io::Error::other(format!("the map of a sparse file {reason}"))
}
