//! Encrypted snapshots open only with their key, also with the program `age`, and bring the cluster's keys along.
use super::*;
use age::{secrecy::ExposeSecret, x25519};

const KEYS: &[u8] = br#"{"ca.crt": "certificate", "ca.key": "private"}"#;

/// Writes a private key as an editor on Windows would, and returns its recipient.
#[allow(deprecated)] // As in `encryption.rs`.
pub(super) fn new_key(path: &Path) -> Recipient {
    let key = x25519::Identity::generate();
    fs::write(
        path,
        format!("\u{feff}# mine\r\n{}\r\n", key.to_string().expose_secret()),
    )
    .unwrap();
    key.to_public().to_string().parse().unwrap()
}

fn encrypt(plain: &[u8], recipient: Recipient, keys: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut encoder = Encoder::encrypted(&mut out, &Encryption::new(vec![recipient], true), keys).unwrap();
    encoder.push(plain).unwrap();
    encoder.finish().unwrap();
    out
}

fn read(bytes: &[u8], identities: &Identities) -> Result<SnapshotFile, BackupError> {
    SnapshotFile::read(Path::new("x.snap"), bytes.to_vec(), identities)
}

#[tokio::test]
async fn a_missing_key_a_wrong_one_and_damage_are_told_apart() {
    let dir = tempfile::tempdir().unwrap();
    let (_, plain) = saved(dir.path()).await;
    let [key, other, phrase] = ["key", "other", "phrase"].map(|name| dir.path().join(name));
    let (recipient, _) = (new_key(&key), new_key(&other));
    let [right, wrong] = [key, other].map(|path| Identities::read(&[path], None).unwrap());
    let file = encrypt(&plain, recipient.clone(), KEYS);
    assert!(read(&file, &right).unwrap().keys.is_some());
    assert!(matches!(
        read(&file, &Identities::default()),
        Err(BackupError::NoIdentity(_))
    ));
    assert!(matches!(read(&file, &wrong), Err(BackupError::WrongIdentity(_))));
    let escaping = encrypt(&plain, recipient, br#"{"ca.crt": "", "ca.key": "", "../x": ""}"#);
    for bad in [
        &file[..file.len() - 1],
        &file[..30],
        &[&file[..], b"x"].concat(),
        &escaping,
    ] {
        assert!(matches!(read(bad, &right), Err(BackupError::Unusable { .. })));
    }

    let with_phrase = |text: &str| {
        fs::write(&phrase, text).unwrap();
        Identities::read(&[], Some(&phrase))
    };
    assert!(with_phrase("\n").is_err());
    with_phrase("\u{feff}two words\r\n").unwrap();
    let file = encrypt(&plain, Recipient::of_passphrase_file(&phrase).unwrap(), &[]);
    assert!(read(&file, &with_phrase("two words").unwrap()).unwrap().keys.is_none());
    assert!(matches!(
        read(&file, &with_phrase("two").unwrap()),
        Err(BackupError::WrongPassphrase(_))
    ));
    assert!(matches!(read(&file, &right), Err(BackupError::NoPassphrase(_))));
}

#[test]
fn an_empty_or_short_file_is_refused_with_cause_and_next_step() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/encrypted-1");
    let identities = Identities::read(&[fixture.join("identity")], None).unwrap();
    let file = fs::read(fixture.join("saved.snap")).unwrap();
    // The cuts are in the first line, the header, the nonce and the content.
    for length in [0, 10, 100, 300, 400, file.len() - 1] {
        let error = read(&file[..length], &identities).err().unwrap().to_string();
        let cause = if length == 0 { "is empty" } else { "is cut short" };
        assert!(
            error.contains(cause) && error.contains("copy it again"),
            "{length}: {error}"
        );
    }
}

#[test]
fn data_after_the_end_of_a_compressed_snapshot_is_not_gathered() {
    let padded = [&b"SAMPCKP1"[..], &vec![0; 4 << 20]].concat();
    let refused = read(&zstd::encode_all(&padded[..], 1).unwrap(), &Identities::default());
    assert!(refused.err().unwrap().to_string().contains("other data follows"));
}

#[tokio::test]
async fn what_the_program_age_decrypts_is_restored_with_its_keys_beside_a_node() {
    if !test_support::programs::have(&["age", "age-keygen"]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let run = |program, args: &str| {
        let output = test_support::programs::command(program)
            .args(args.split(' '))
            .current_dir(&dir)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        output.stdout
    };
    let (path, plain) = saved(dir.path()).await;
    run("age-keygen", "-o key");
    run("age-keygen", "-y -o public key");
    let identities = Identities::read(&[dir.path().join("key")], None).unwrap();
    assert!(read(&run("age", "-R public saved"), &identities).unwrap().is_encrypted);
    let recipient = Recipient::read_all(&dir.path().join("public")).unwrap().remove(0);
    fs::write(&path, encrypt(&plain, recipient, KEYS)).unwrap();
    let decrypted = run("age", "-d -i key saved");
    assert_eq!(zstd::decode_all(&decrypted[..]).unwrap(), plain);

    fs::write(&path, decrypted).unwrap();
    let data = dir.path().join("new");
    private_dir(&data.join("node/pods")).unwrap();
    restore(&path, &data, Names::default()).unwrap();
    assert_eq!(fs::read_to_string(data.join("server/ca.key")).unwrap(), "private");
    assert!(matches!(
        restore(&path, &data, Names::default()),
        Err(BackupError::NotEmpty { .. })
    ));
}

/// Version 0.4 wrote the fixture: a snapshot, the checkpoint of its restore in two frames, and a log with one more write.
#[tokio::test]
async fn the_first_encrypted_formats_open() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/encrypted-1");
    let identities = Identities::read(&[fixture.join("identity")], None).unwrap();
    let file = SnapshotFile::open(&fixture.join("saved.snap"), &identities).unwrap();
    assert!(file.keys.is_some());
    assert_eq!(file.contents.blob_bytes, 256 << 10);

    let dir = tempfile::tempdir().unwrap();
    for name in [
        "encryption.key",
        "log/0000000000000001.log",
        "snap/0000000000000001.checkpoint",
    ] {
        let copy = dir.path().join(name);
        private_dir(copy.parent().unwrap()).unwrap();
        fs::copy(fixture.join(name), copy).unwrap();
    }
    let disk_keys = sampan_auth::keys::DiskKeys::open(dir.path(), None, false).unwrap();
    let config = ReplicaConfig {
        keys: disk_keys.in_use().clone(),
        ..ReplicaConfig::first_member(dir.path(), "lab")
    };
    let replica = ReplicaHandle::open(&config).unwrap();
    replica.barrier().await.unwrap();
    for name in ["saved", "logged"] {
        assert!(
            replica.snapshot().get(&Key::new("namespaces", "", name)).is_some(),
            "{name}"
        );
    }
    replica.shutdown().await;
}

#[test]
fn the_keys_of_a_cluster_include_the_shared_keys() {
    let server = tempfile::tempdir().unwrap();
    for name in ["ca.crt", "ca.key", sampan_auth::keys::SHARED_KEYS_FILE] {
        fs::write(server.path().join(name), "key").unwrap();
    }
    let files = sampan_auth::keys::KeyFiles::open(server.path(), None).unwrap();
    let keys = ClusterKeys::read(server.path(), |name| files.read(name)).unwrap();
    let keys = String::from_utf8(keys.encode()).unwrap();
    assert!(keys.contains(sampan_auth::keys::SHARED_KEYS_FILE), "{keys}");
}
