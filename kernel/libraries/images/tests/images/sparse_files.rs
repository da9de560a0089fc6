//! Sparse files in each format that GNU tar writes, and maps that lie.

use std::{fs, os::unix::fs::FileExt};

use sampan_images::{Digest, ImageError};

use crate::{
    support::{have, is_root, run},
    unpacking::{Place, Tar},
};

#[test]
fn each_format_of_gnu_tar_gives_the_packed_files() {
    if !is_root() || !have(&["tar"]) {
        return;
    }
    let source = tempfile::tempdir().unwrap();
    let long = format!("{}\nname", "n".repeat(150));
    let scattered = Vec::from_iter((0..80).map(|part| part * 16_384 + 7));
    let files: [(&str, u64, &[u64]); 5] = [
        ("ends-with-data", (1 << 20) + 3, &[1 << 20]),
        ("only-a-hole", 100_001, &[]),
        ("scattered", 2_000_001, &scattered),
        (&long, 70_000, &[0]),
        ("dense", 3, &[0]),
    ];
    for (name, size, offsets) in files {
        let file = fs::File::create(source.path().join(name)).unwrap();
        file.set_len(size).unwrap();
        offsets.iter().for_each(|at| file.write_all_at(b"abc", *at).unwrap());
    }

    for format in [
        "--format=gnu",
        "--format=pax --sparse-version=0.0",
        "--format=pax --sparse-version=0.1",
        "--format=pax --sparse-version=1.0",
    ] {
        let place = Place::new();
        let archive = place.dir.path().join("sparse.tar");
        let mut words = Vec::from_iter(format.split(' '));
        words.extend(["-S", "-C", source.path().to_str().unwrap()]);
        words.extend(["-cf", archive.to_str().unwrap(), "."]);
        run("tar", &words);

        let bytes = fs::read(archive).unwrap();
        assert!(bytes.len() < 1 << 20, "{format}: the holes are stored");
        assert_eq!(place.unpack(&bytes, &[]).unwrap(), Digest::of(&bytes), "{format}");
        assert_eq!(fs::read_dir(place.layer()).unwrap().count(), files.len(), "{format}");
        for (name, ..) in files {
            let [packed, unpacked] = [source.path(), &place.layer()].map(|dir| fs::read(dir.join(name)).unwrap());
            assert!(packed == unpacked, "{format}: {name}");
        }
    }
}

fn refusal(name: &str, size: &str, map: &str) -> ImageError {
    let records = [
        ("GNU.sparse.size", size),
        ("GNU.sparse.map", map),
        ("GNU.sparse.name", name),
    ];
    let tar = Tar::new().records(&records.map(|(key, value)| (key, value.as_bytes())));
    let place = Place::new();
    let error = place.unpack(&tar.file("stored", b"data").bytes(), &[]).unwrap_err();
    assert_eq!(fs::read_dir(place.layer()).unwrap().count(), 0, "{error}");
    error
}

#[test]
fn a_wrong_map_or_size_is_refused_before_anything_is_written() {
    if !is_root() {
        return;
    }
    for (name, map, reason) in [
        ("a", "8,2,0,2", "is out of order"),
        ("a", "8,4", "reaches beyond the file"),
        ("a", "18446744073709551615,4", "reaches beyond the file"),
        ("a", "0,3", "does not match the stored data"),
        ("a", "0,4,8", "an offset without a length"),
        ("a", "-1,4", "an invalid number"),
        ("../outside", "0,4", "contains .."),
    ] {
        let error = refusal(name, "10", map).to_string();
        assert!(error.contains(reason), "{map}: {error}");
    }

    // The content of a whiteout is read, and not written.
    for name in ["a", ".wh.a"] {
        let error = refusal(name, "1000000000000000", "0,4");
        assert!(matches!(error, ImageError::TooLarge { .. }), "{error:?}");
    }

    let endless = format!("999999999\n{}", "0\n".repeat(3 << 20));
    let tar = Tar::new().records(&[("GNU.sparse.major", b"1")]);
    let error = Place::new().unpack(&tar.file("a", endless.as_bytes()).bytes(), &[]);
    assert!(matches!(error, Err(ImageError::TooLarge { .. })), "{error:?}");
}
