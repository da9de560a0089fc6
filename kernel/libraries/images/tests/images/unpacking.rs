//! Tests hostile layers, and that all metadata of files is kept.

use std::{
    fs::{self, File},
    io::Write,
    os::unix::fs::{FileTypeExt, MetadataExt, symlink},
    path::{Path, PathBuf},
};

use sampan_images::{Digest, ImageError, UnpackLimits, unpack_layer};
use tar::{Builder, EntryType, Header};
use tempfile::TempDir;

use crate::support::is_root;

/// Builds a tar. Names are not checked.
pub struct Tar(Builder<Vec<u8>>);

impl Tar {
    pub fn new() -> Self {
        Self(Builder::new(Vec::new()))
    }

    pub fn add(mut self, kind: EntryType, name: &str, link: &str, content: &[u8]) -> Self {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
        header.set_entry_type(kind);
        header.set_mode(if kind == EntryType::Directory { 0o750 } else { 0o640 });
        header.set_uid(7);
        header.set_gid(8);
        header.set_mtime(1_000_000_000);
        header.set_size(content.len() as u64);
        header.set_cksum();
        self.0.append(&header, content).unwrap();
        self
    }

    pub fn file(self, name: &str, content: &[u8]) -> Self {
        self.add(EntryType::Regular, name, "", content)
    }

    pub fn dir(self, name: &str) -> Self {
        self.add(EntryType::Directory, name, "", b"")
    }

    pub fn link(self, name: &str, target: &str) -> Self {
        self.add(EntryType::Symlink, name, target, b"")
    }

    /// Adds pax records for the next entry.
    pub fn records(mut self, records: &[(&str, &[u8])]) -> Self {
        self.0.append_pax_extensions(records.iter().copied()).unwrap();
        self
    }

    pub fn bytes(self) -> Vec<u8> {
        self.0.into_inner().unwrap()
    }
}

pub struct Place {
    pub dir: TempDir,
    pub limits: UnpackLimits,
}

impl Place {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("layer")).unwrap();
        fs::write(dir.path().join("outside"), "outside").unwrap();
        Self {
            dir,
            limits: UnpackLimits::default(),
        }
    }

    pub fn layer(&self) -> PathBuf {
        self.dir.path().join("layer")
    }

    pub fn unpack(&self, bytes: &[u8], lowers: &[PathBuf]) -> Result<Digest, ImageError> {
        let path = self.dir.path().join("tar");
        fs::write(&path, bytes).unwrap();
        unpack_layer(
            File::open(path).unwrap(),
            &self.layer(),
            lowers,
            &self.limits,
            "layer x",
        )
    }
}

fn refuse(tar: Tar, reason: &str) {
    let place = Place::new();
    let error = place.unpack(&tar.bytes(), &[]).unwrap_err();
    assert!(matches!(error, ImageError::UnsafeEntry { .. }), "{error:?}");
    assert!(error.to_string().contains(reason), "{error}");
    assert_eq!(fs::read(place.dir.path().join("outside")).unwrap(), b"outside");
    let mut names: Vec<_> = fs::read_dir(place.dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    names.sort();
    assert_eq!(names, ["layer", "outside", "tar"]);
}

#[test]
fn entries_cannot_leave_the_layer() {
    if !is_root() {
        return;
    }
    refuse(Tar::new().file("/../outside", b"x"), "contains ..");
    refuse(
        Tar::new().file("../outside", b"x"),
        "\"../outside\": its path contains ..",
    );
    refuse(Tar::new().file("a/../../outside", b"x"), "contains ..");
    refuse(
        Tar::new().link("a", "..").add(EntryType::Link, "b", "a/outside", b""),
        "which the image does not have",
    );
    refuse(
        Tar::new().add(EntryType::Link, "b", "../outside", b""),
        "leads out of the layer",
    );
    refuse(
        Tar::new().add(EntryType::Link, "b", "/etc/passwd", b""),
        "which the image does not have",
    );
    refuse(
        Tar::new().dir("d").add(EntryType::Link, "b", "d", b""),
        "which is a directory",
    );
    refuse(Tar::new().file("a/.wh...", b""), "hides nothing");
    refuse(Tar::new().link("a", "a").file("a/x", b"x"), "forms a loop");
    refuse(
        Tar::new().file("a", b"x").file("a/b", b"x"),
        "is another type of file in this layer",
    );
    refuse(Tar::new().file("./", b"x"), "root directory");
    refuse(
        Tar::new().file("d/x", b"").file("d", b"x"),
        "directory that is not empty",
    );
}

#[test]
fn sizes_counts_and_depths_are_bounded() {
    if !is_root() {
        return;
    }
    let mut place = Place::new();
    place.limits = UnpackLimits {
        bytes: 1 << 20,
        entries: 10,
        depth: 5,
    };
    let too_large = |result: Result<Digest, ImageError>| {
        let error = result.unwrap_err();
        assert!(matches!(error, ImageError::TooLarge { .. }), "{error:?}");
        error.to_string()
    };
    too_large(place.unpack(&Tar::new().file("big", &vec![0; 2 << 20]).bytes(), &[]));
    let many = (0..20).fold(Tar::new(), |tar, number| tar.file(&format!("f{number}"), b""));
    assert!(too_large(place.unpack(&many.bytes(), &[])).contains("10 entries"));
    let deep = place
        .unpack(&Tar::new().file("1/2/3/4/5/6", b"").bytes(), &[])
        .unwrap_err()
        .to_string();
    assert!(deep.contains("more than 5 directories deep"), "{deep}");

    // Gzip that expands to gigabytes: as a file, and as metadata that the tar reader keeps in memory.
    place.limits.bytes = 1 << 40;
    for (kind, reason) in [
        (EntryType::Regular, None),
        (EntryType::GNULongName, Some("header of an entry")),
    ] {
        place.limits.bytes = if reason.is_some() { 1 << 40 } else { 4 << 20 };
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_path("bomb").unwrap();
        header.set_size(64 << 30);
        header.set_mode(0o600);
        header.set_cksum();
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(header.as_bytes()).unwrap();
        encoder.write_all(&vec![b'a'; 8 << 20]).unwrap();
        let error = too_large(place.unpack(&encoder.finish().unwrap(), &[]));
        assert!(reason.is_none_or(|reason| error.contains(reason)), "{error}");
    }
    // The tar is truncated.
    let whole = Tar::new().file("a", &[1; 2000]).bytes();
    let error = place.unpack(&whole[..1200], &[]).unwrap_err().to_string();
    assert!(
        error.contains("cannot be read") || error.contains("not a valid tar"),
        "{error}"
    );
}

#[test]
fn metadata_is_preserved() {
    if !is_root() {
        return;
    }
    let capability = [1, 0, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let mut builder = Builder::new(Vec::new());
    let pax = [
        ("SCHILY.xattr.security.capability", &capability[..]),
        ("SCHILY.xattr.trusted.overlay.opaque", b"y"),
        ("mtime", b"1000000000.5"),
        ("uid", b"3000000"),
    ];
    builder.append_pax_extensions(pax).unwrap();
    let mut header = Header::new_ustar();
    header.set_size(2);
    header.set_mode(0o4755);
    builder.append_data(&mut header, "bin/ping", &b"hi"[..]).unwrap();
    let long = format!("{}/{}", "d".repeat(200), "f".repeat(200));
    header = Header::new_gnu();
    header.set_size(1);
    header.set_mode(0o600);
    builder.append_data(&mut header, &long, &b"x"[..]).unwrap();
    let more = Tar(builder)
        .dir("d")
        .file("d/a", b"a")
        .add(EntryType::Link, "d/b", "d/a", b"")
        .add(EntryType::Link, "d/c", "/d/a", b"")
        .link("d/l", "/nowhere")
        .add(EntryType::Fifo, "d/p", "", b"")
        .file("d/a2", b"first")
        .file("d/a2", b"second");
    let bytes = more.bytes();
    let place = Place::new();
    assert_eq!(place.unpack(&bytes, &[]).unwrap(), Digest::of(&bytes));
    let layer = place.layer();
    let ping = fs::metadata(layer.join("bin/ping")).unwrap();
    assert_eq!(
        (ping.mode() & 0o7777, ping.uid(), ping.mtime(), ping.mtime_nsec()),
        (0o4755, 3_000_000, 1_000_000_000, 500_000_000)
    );
    let mut value = [0; 64];
    let count = rustix::fs::getxattr(layer.join("bin/ping"), "security.capability", &mut value).unwrap();
    assert_eq!(value[..count], capability);
    assert!(rustix::fs::getxattr(layer.join("bin/ping"), "trusted.overlay.opaque", &mut value).is_err());
    assert_eq!(fs::read(layer.join(long)).unwrap(), b"x");
    let dir = fs::metadata(layer.join("d")).unwrap();
    assert_eq!(
        (dir.mode() & 0o7777, dir.uid(), dir.gid(), dir.mtime()),
        (0o750, 7, 8, 1_000_000_000)
    );
    assert_eq!(fs::metadata(layer.join("d/b")).unwrap().nlink(), 3);
    assert_eq!(fs::read_link(layer.join("d/l")).unwrap(), Path::new("/nowhere"));
    assert_eq!(fs::symlink_metadata(layer.join("d/l")).unwrap().uid(), 7);
    assert!(fs::metadata(layer.join("d/p")).unwrap().file_type().is_fifo());
    assert_eq!(fs::read(layer.join("d/a2")).unwrap(), b"second");
}

/// A directory without an entry in this layer must keep the mode that it has below.
#[test]
fn implied_directories_keep_their_mode() {
    if !is_root() {
        return;
    }
    let below = Place::new();
    below.unpack(&Tar::new().dir("tmp").dir("tmp/in").bytes(), &[]).unwrap();
    rustix::fs::chmod(below.layer().join("tmp"), rustix::fs::Mode::from_raw_mode(0o1777)).unwrap();
    symlink("/etc", below.layer().join("link")).unwrap();
    let place = Place::new();
    place
        .unpack(
            &Tar::new()
                .file("tmp/in/x", b"")
                .file("link/y", b"")
                .file("n/z", b"")
                .bytes(),
            &[below.layer()],
        )
        .unwrap();
    let found = |path: &str| {
        let found = fs::symlink_metadata(place.layer().join(path)).unwrap();
        (found.mode() & 0o7777, found.uid())
    };
    assert_eq!(found("tmp"), (0o1777, 7));
    assert_eq!(found("tmp/in"), (0o750, 7));
    assert_eq!((found("link"), found("n")), ((0o755, 0), (0o755, 0)));
}

#[test]
fn links_in_a_path_lead_where_they_do_in_the_container() {
    if !is_root() {
        return;
    }
    let place = Place::new();
    let around = place.dir.path();
    let tar = Tar::new()
        .link("var/run", around.to_str().unwrap())
        .file("var/run/outside", b"absolute")
        .link("a", "b")
        .link("b", "..")
        .file("a/outside", b"relative")
        .file("a/.wh.hidden", b"");
    place.unpack(&tar.bytes(), &[]).unwrap();
    let within = place.layer().join(around.strip_prefix("/").unwrap());
    assert_eq!(fs::read(within.join("outside")).unwrap(), b"absolute");
    assert_eq!(fs::read(place.layer().join("outside")).unwrap(), b"relative");
    assert_eq!(fs::read(around.join("outside")).unwrap(), b"outside");
    assert!(place.layer().join("hidden").exists() && !around.join("hidden").exists());
}

#[test]
fn pax_records_may_have_line_feeds() {
    if !is_root() {
        return;
    }
    // CAP_DAC_OVERRIDE and CAP_FOWNER together are the byte of a line feed.
    let capability = [1, 0, 0, 2, b'\n', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let mut builder = Builder::new(Vec::new());
    let pax = [
        ("SCHILY.xattr.security.capability", &capability[..]),
        ("comment", b"\n14 path=other\n\n"),
        ("path", b"two\nlines"),
        ("uid", b"3000000"),
    ];
    builder.append_pax_extensions(pax).unwrap();
    let (place, bytes) = (Place::new(), Tar(builder).file("f", b"x").file("next", b"y").bytes());
    assert_eq!(place.unpack(&bytes, &[]).unwrap(), Digest::of(&bytes));
    let (file, mut value) = (place.layer().join("two\nlines"), [0; 64]);
    let count = rustix::fs::getxattr(&file, "security.capability", &mut value).unwrap();
    assert_eq!(value[..count], capability);
    assert_eq!(fs::metadata(file).unwrap().uid(), 3_000_000);
    assert_eq!(fs::read(place.layer().join("next")).unwrap(), b"y");
}

#[test]
fn the_last_file_needs_no_padding() {
    if !is_root() {
        return;
    }
    let (place, bytes) = (Place::new(), Tar::new().file("f", b"abc").bytes());
    assert_eq!(place.unpack(&bytes[..515], &[]).unwrap(), Digest::of(&bytes[..515]));
    assert_eq!(fs::read(place.layer().join("f")).unwrap(), b"abc");
    assert!(place.unpack(&bytes[..514], &[]).is_err());
}

/// ko, Buildpacks and kaniko write such entries.
#[test]
fn absolute_paths_begin_at_the_layer() {
    if !is_root() {
        return;
    }
    let place = Place::new();
    let outside = place.dir.path().join("outside");
    let tar = Tar::new().dir("/").file(outside.to_str().unwrap(), b"inside");
    place.unpack(&tar.bytes(), &[]).unwrap();
    let inside = place.layer().join(outside.strip_prefix("/").unwrap());
    assert_eq!(fs::read(inside).unwrap(), b"inside");
    assert_eq!(fs::read(outside).unwrap(), b"outside");
}
