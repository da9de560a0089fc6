//! Hard links to files of the layers below.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use tar::EntryType;

use crate::{
    support::{have, is_root, run},
    unpacking::{Place, Tar},
};

fn links(tar: Tar, links: &[(&str, &str)]) -> Tar {
    let add = |tar: Tar, (name, target): &(&str, &str)| tar.add(EntryType::Link, name, target, b"");
    links.iter().fold(tar, add)
}

/// Returns the content, mode, owner and time of a file, and its attribute `user.note`.
fn facts(path: &Path) -> (Vec<u8>, u32, u32, i64, [u8; 4]) {
    let found = fs::symlink_metadata(path).unwrap();
    let mut note = [0; 4];
    let _ = rustix::fs::getxattr(path, "user.note", &mut note);
    (fs::read(path).unwrap(), found.mode(), found.uid(), found.mtime(), note)
}

#[test]
fn a_link_has_the_file_that_gnu_tar_gives_it_and_the_layer_below_stays() {
    if !is_root() || !have(&["tar"]) {
        return;
    }
    let base = Tar::new()
        .records(&[("SCHILY.xattr.user.note", b"kept")])
        .file("usr/bin/tool", b"tool")
        .file("old", b"old")
        .link("bin", "usr/bin");
    let upper = [
        ("a", "usr/bin/tool"),
        ("b", "a"),
        ("c", "bin/tool"),
        ("before", "old"),
        ("replaced", "old"),
    ];
    let upper = links(Tar::new(), &upper).file("old", b"new").file("replaced", b"own");
    let upper = links(upper, &[("after", "old")]);

    let [below, place] = [Place::new(), Place::new()];
    below.unpack(&base.bytes(), &[]).unwrap();
    place.unpack(&upper.bytes(), &[below.layer()]).unwrap();

    let flat = tempfile::tempdir().unwrap();
    for layer in [&below, &place] {
        let archive = layer.dir.path().join("tar");
        let [archive, flat] = [&archive, flat.path()].map(|path| path.to_str().unwrap());
        run("tar", &["--xattrs", "-xf", archive, "-C", flat]);
    }
    for name in ["a", "b", "c", "before", "replaced", "old", "after"] {
        assert_eq!(
            facts(&place.layer().join(name)),
            facts(&flat.path().join(name)),
            "{name}"
        );
    }
    let count = |path: PathBuf| fs::metadata(path).unwrap().nlink();
    assert_eq!(count(place.layer().join("a")), 2);
    assert_eq!(count(below.layer().join("usr/bin/tool")), 1);
}

#[test]
fn a_link_reaches_only_what_the_image_shows_and_counts_towards_the_limit() {
    if !is_root() {
        return;
    }
    let [base, middle] = [Place::new(), Place::new()];
    let around = base.dir.path().to_str().unwrap();
    let tar = Tar::new()
        .link("absolute", around)
        .link("relative", "..")
        .link("last", "../outside")
        .dir("directory")
        .file("removed", b"")
        .file("large", &[0; 20_000]);
    base.unpack(&tar.bytes(), &[]).unwrap();
    middle
        .unpack(&Tar::new().file(".wh.removed", b"").bytes(), &[])
        .unwrap();

    for (target, reason) in [
        ("absolute/outside", "which the image does not have"),
        ("relative/outside", "which the image does not have"),
        ("removed", "which the image does not have"),
        ("last", "not a regular file"),
        ("directory", "not a regular file"),
        ("large", "too large"),
    ] {
        let mut place = Place::new();
        place.limits.bytes = 10_000;
        let tar = links(Tar::new(), &[("link", target)]).bytes();
        let error = place.unpack(&tar, &[middle.layer(), base.layer()]).unwrap_err();
        assert!(error.to_string().contains(reason), "{target}: {error}");
    }
}
