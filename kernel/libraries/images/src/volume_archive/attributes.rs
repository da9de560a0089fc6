//! The metadata of a file, on disk and in the header and pax records of an archive's entry.
use super::fd_path;
use data_encoding::HEXLOWER;
use rustix::{
    fs::{self, AtFlags, CWD, Gid, Mode, Timespec, Timestamps, Uid, XattrFlags},
    io::Errno,
};
use std::{
    fs::{File, Metadata},
    io::{self, Read},
    os::unix::fs::MetadataExt,
};
use tar::{Entry, Header};

/// The prefix of GNU tar's records of extended attributes.
const ATTRIBUTE: &str = "SCHILY.xattr.";
/// The key of a record `NAME:VALUE` in hexadecimal, for attributes with a line break, which the crate `tar` cannot read.
const HEX_ATTRIBUTE: &str = "SAMPAN.xattr";
/// Linux's limit for the list of names, and for a value.
const MAX_ATTRIBUTE_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub struct Attributes {
    mode: u32,
    uid: u32,
    gid: u32,
    modified: Timespec,
    /// Names and values. They include access control lists and capabilities.
    extended: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Attributes {
    pub fn of_file(file: &File, status: &Metadata) -> io::Result<Self> {
        Ok(Attributes {
            mode: status.mode() & 0o7777,
            uid: status.uid(),
            gid: status.gid(),
            modified: Timespec {
                tv_sec: status.mtime(),
                tv_nsec: status.mtime_nsec(),
            },
            extended: if status.is_symlink() {
                Vec::new()
            } else {
                extended(file)?
            },
        })
    }

    pub fn of_entry(entry: &mut Entry<'_, impl Read>) -> io::Result<Self> {
        let header = entry.header();
        // chown(2) interprets the highest id as "unchanged".
        let id = |id: u64| {
            u32::try_from(id)
                .ok()
                .filter(|id| *id != u32::MAX)
                .ok_or_else(|| invalid("owner"))
        };

        let mut attributes = Attributes {
            mode: header.mode()? & 0o7777,
            uid: id(header.uid()?)?,
            gid: id(header.gid()?)?,
            modified: Timespec {
                tv_sec: i64::try_from(header.mtime()?).unwrap_or(0),
                tv_nsec: 0,
            },
            extended: Vec::new(),
        };

        for record in entry.pax_extensions()?.into_iter().flatten() {
            let record = record?;
            let key = record.key_bytes();
            let text = record.value().unwrap_or_default();
            if let Some(name) = key.strip_prefix(ATTRIBUTE.as_bytes()) {
                attributes.extended.push((name.to_vec(), record.value_bytes().to_vec()));
            } else if key == HEX_ATTRIBUTE.as_bytes() {
                let pair = text.split_once(':').and_then(|(name, value)| {
                    HEXLOWER
                        .decode(name.as_bytes())
                        .ok()
                        .zip(HEXLOWER.decode(value.as_bytes()).ok())
                });
                attributes
                    .extended
                    .push(pair.ok_or_else(|| invalid("extended attribute"))?);
            } else if key == b"mtime" {
                attributes.modified = parse_time(text).ok_or_else(|| invalid("time"))?;
            } else if key.starts_with(b"GNU.sparse.") {
                return Err(io::Error::other(
                    "it is a sparse file in pax format: pack it without --sparse",
                ));
            }
        }
        Ok(attributes)
    }

    /// Fills a header, and returns the pax records for all that it cannot hold.
    pub fn store(&self, header: &mut Header) -> Vec<u8> {
        let Timespec { tv_sec, tv_nsec } = self.modified;
        header.set_mode(self.mode);
        header.set_uid(self.uid.into());
        header.set_gid(self.gid.into());
        header.set_mtime(u64::try_from(tv_sec).unwrap_or(0));
        let mut records = Vec::new();
        if tv_sec < 0 {
            records.extend(record(b"mtime", tv_sec.to_string().as_bytes()));
        } else if tv_nsec != 0 {
            records.extend(record(b"mtime", format!("{tv_sec}.{tv_nsec:09}").as_bytes()));
        }
        for (name, value) in &self.extended {
            records.extend(
                if name.contains(&b'=') || name.contains(&b'\n') || value.contains(&b'\n') {
                    record(
                        HEX_ATTRIBUTE.as_bytes(),
                        format!("{}:{}", HEXLOWER.encode(name), HEXLOWER.encode(value)).as_bytes(),
                    )
                } else {
                    record(&[ATTRIBUTE.as_bytes(), name].concat(), value)
                },
            );
        }
        records
    }

    /// As [`Attributes::apply`], for a copy that may have other extended attributes, and may be on another type of file system.
    pub fn replace(mut self, file: &File) -> io::Result<()> {
        const PORTABLE: [&[u8]; 4] = [b"user.", b"trusted.", b"security.", b"system.posix_acl_"];
        let is_portable = |name: &[u8]| PORTABLE.iter().any(|start| name.starts_with(start));
        self.extended.retain(|(name, _)| is_portable(name));

        if !file.metadata()?.is_symlink() {
            for (name, _) in extended(file)?.iter().filter(|(name, _)| is_portable(name)) {
                fs::removexattr(fd_path(file), name.as_slice())?;
            }
        }
        self.apply(file)
    }

    /// Sets the attributes on a file, which may be open with `O_PATH`. Without root, the file keeps its owner.
    pub fn apply(&self, file: &File) -> io::Result<()> {
        // A new owner clears the setuid bit and the capabilities, so these come afterwards.
        if rustix::process::geteuid().is_root() {
            fs::chownat(
                file,
                "",
                Some(Uid::from_raw(self.uid)),
                Some(Gid::from_raw(self.gid)),
                AtFlags::EMPTY_PATH,
            )?;
        }
        let path = fd_path(file);
        if !file.metadata()?.is_symlink() {
            for (name, value) in &self.extended {
                fs::setxattr(&path, name.as_slice(), value, XattrFlags::empty())?;
            }
            fs::chmod(&path, Mode::from_raw_mode(self.mode))?;
        }
        let times = Timestamps {
            last_access: self.modified,
            last_modification: self.modified,
        };
        // The path of a descriptor leads to a symbolic link itself, and not on to its target.
        Ok(fs::utimensat(CWD, &path, &times, AtFlags::empty())?)
    }
}

fn extended(file: &File) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let path = fd_path(file);
    // Most files have none, and need no buffers.
    if matches!(fs::listxattr_query(&path), Ok(0) | Err(Errno::NOTSUP)) {
        return Ok(Vec::new());
    }

    let mut names = vec![0_u8; MAX_ATTRIBUTE_BYTES];
    let mut value = vec![0_u8; MAX_ATTRIBUTE_BYTES];
    let length = fs::listxattr(&path, &mut names[..])?;
    let mut found = Vec::new();
    // The label of SELinux belongs to the node's policy.
    for name in names[..length]
        .split(|byte| *byte == 0)
        .filter(|name| !name.is_empty() && *name != b"security.selinux")
    {
        match fs::getxattr(&path, name, &mut value[..]) {
            Err(Errno::NODATA) => {}
            length => found.push((name.to_vec(), value[..length?].to_vec())),
        }
    }
    Ok(found)
}

/// Formats `LENGTH KEY=VALUE\n`. The length counts its own digits.
fn record(key: &[u8], value: &[u8]) -> Vec<u8> {
    let rest = key.len() + value.len() + 3;
    let digits = |number: usize| number.to_string().len();
    let length = rest + digits(rest + digits(rest));
    [format!("{length} ").as_bytes(), key, b"=", value, b"\n"].concat()
}

/// Parses seconds with an optional fraction.
fn parse_time(text: &str) -> Option<Timespec> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let nanos: u32 = format!("{fraction:0<9.9}").parse().ok()?;
    Some(Timespec {
        tv_sec: seconds.parse().ok()?,
        tv_nsec: nanos.into(),
    })
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("its {what} is invalid"))
}
