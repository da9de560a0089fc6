//! Tests of registration, with frames that no library would send.
use super::*;
use crate::{Config, Counts};
use seeded::Random;
use std::{collections::BTreeMap, path::Path};
use tokio::sync::{mpsc, watch};

const WIDGET: &str = "example.com/widget";
const SEEDS: u64 = 1000;

fn devices(dir: &Path) -> Arc<Devices> {
    let config = Config {
        sockets: dir.to_owned(),
        resources: dir.join("resources.json"),
        pods: dir.to_owned(),
        record: "devices.json".into(),
        cdi: Vec::new(),
        boot: String::new(),
    };
    Devices::new(config, watch::Sender::new(Counts::new()))
}

/// Returns the body of a call.
fn body(resource: &str, endpoint: &str) -> Vec<u8> {
    let request = RegisterRequest {
        version: "v1beta1".into(),
        endpoint: endpoint.into(),
        resource_name: resource.into(),
    };
    let mut body = vec![0];
    body.extend((request.encoded_len() as u32).to_be_bytes());
    body.extend(request.encode_to_vec());
    body
}

/// The outcome of a connection.
struct Exchange {
    end: io::ErrorKind,
    accepted: Vec<RegisterRequest>,
    /// The stream of each answered call, and whether the call has succeeded.
    answers: Vec<(u32, bool)>,
}

/// Sends bytes on a connection, and checks that the answer consists of valid frames.
async fn exchange(devices: &Arc<Devices>, input: &[u8]) -> Exchange {
    let ((sender, mut receiver), mut output) = (mpsc::unbounded_channel(), Vec::new());
    let result = devices
        .clone()
        .answer(tokio::io::join(input, &mut output), sender)
        .await;
    let (mut rest, mut answers) = (output.as_slice(), Vec::new());
    while let [0, 0, length, kind, flags, a, b, c, d, more @ ..] = rest {
        let (payload, after) = more.split_at(usize::from(*length));
        let id = u32::from_be_bytes([*a, *b, *c, *d]);
        assert_eq!(id == 0, matches!(*kind, SETTINGS | PING), "{input:?}");
        assert!(*kind != PING || payload.len() == 8, "{input:?}");
        if *kind == HEADERS && flags & END_STREAM != 0 {
            answers.push((id, payload == headers(&[("grpc-status", "0")])));
        }
        rest = after;
    }
    assert!(rest.is_empty(), "{input:?}");
    Exchange {
        end: result.unwrap_err().kind(),
        accepted: std::iter::from_fn(|| receiver.try_recv().ok()).collect(),
        answers,
    }
}

/// Returns a valid connection with three interleaved calls, and their streams in the order in which they end. The endpoint of
/// each is the number of its stream.
fn connection(random: &mut Random) -> (Vec<u8>, Vec<u32>) {
    let (mut bytes, mut ended) = (PREFACE.to_vec(), Vec::new());
    let mut bodies = BTreeMap::from([1_u32, 3, 5].map(|id| (id, body(WIDGET, &id.to_string()))));
    bytes.extend(frame(SETTINGS, 0, 0, &[]));
    for id in bodies.keys() {
        bytes.extend(frame(HEADERS, END_HEADERS, *id, &headers(&[(":authority", "/a/path")])));
    }
    while !bodies.is_empty() {
        let id = random.pick(&Vec::from_iter(bodies.keys().copied()));
        let mut chunk = bodies.remove(&id).unwrap();
        let (rest, mut flags) = (chunk.split_off(random.index(30).min(chunk.len())), 0);
        if rest.is_empty() && random.chance(1, 2) {
            flags |= END_STREAM;
            ended.push(id);
        } else {
            bodies.insert(id, rest);
        }
        if random.chance(1, 3) {
            let padding = random.index(9);
            chunk = [vec![padding as u8], chunk, vec![0; padding]].concat();
            flags |= PADDED;
        }
        bytes.extend(frame(DATA, flags, id | random.pick(&[0, RESERVED_BIT]), &chunk));
        // HTTP/2 demands that frames of unknown types are ignored.
        let other = random.pick(&[PING, 0x42]);
        bytes.extend(frame(other, random.pick(&[0, ACK]), 0, &random.number().to_be_bytes()));
    }
    (bytes, ended)
}

#[tokio::test]
async fn every_framing_of_a_call_registers_its_plugin() {
    let dir = tempfile::tempdir().unwrap();
    let devices = devices(dir.path());
    for seed in 0..SEEDS {
        let (bytes, ids) = connection(&mut Random::new(seed));
        let done = exchange(&devices, &bytes).await;
        assert_eq!(
            done.answers,
            Vec::from_iter(ids.iter().map(|id| (*id, true))),
            "seed {seed}"
        );
        let endpoints = done.accepted.into_iter().map(|request| request.endpoint);
        assert!(endpoints.eq(ids.iter().map(u32::to_string)), "seed {seed}");
    }
}

#[tokio::test]
async fn a_damaged_connection_ends_and_registers_only_what_it_confirms() {
    let dir = tempfile::tempdir().unwrap();
    let devices = devices(dir.path());
    for seed in 0..SEEDS {
        let mut random = Random::new(seed);
        let (mut bytes, _) = connection(&mut random);
        for _ in 0..random.between(1, 4) {
            let at = random.index(bytes.len());
            match random.below(8) {
                0 => bytes.truncate(at + 1),
                1 => bytes.insert(at, random.number() as u8),
                _ => bytes[at] = random.pick(&[0, 1, 4, 6, 8, 9, 0x80, 0xff]),
            }
        }
        let done = exchange(&devices, &bytes).await;
        let confirmed = done.answers.iter().filter(|(_, is_ok)| *is_ok);
        assert_eq!(confirmed.count(), done.accepted.len(), "seed {seed}");
        assert!(
            done.accepted.iter().all(|one| devices.has(&one.resource_name)),
            "seed {seed}"
        );
    }
}

#[tokio::test]
async fn malformed_frames_end_the_connection_and_malformed_calls_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (devices, valid) = (devices(dir.path()), body(WIDGET, "a"));
    let after_preface = |frames: Vec<u8>| [PREFACE.to_vec(), frames].concat();
    for bytes in [
        b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec(),
        after_preface(vec![0xff; 9]),
        after_preface(frame(DATA, 0, 1, &[]).repeat(MAX_BYTES / 8)),
        after_preface(frame(DATA, END_STREAM, 0, &valid)),
        after_preface(frame(DATA, PADDED, 1, &[2, 0])),
        after_preface(frame(PING, 0, 0, &[0; 7])),
    ] {
        assert_eq!(exchange(&devices, &bytes).await.end, io::ErrorKind::InvalidData);
    }
    let (mut compressed, mut too_short) = (valid.clone(), valid);
    compressed[0] = 1;
    too_short[4] += 1;
    for (kind, payload) in [(HEADERS, Vec::new()), (DATA, compressed), (DATA, too_short)] {
        let bytes = after_preface(frame(kind, END_STREAM, 1, &payload));
        assert_eq!(exchange(&devices, &bytes).await.answers, [(1, false)]);
    }
}

#[tokio::test]
async fn a_full_disk_refuses_only_new_resources() {
    const NEW: &str = "example.com/new";
    let dir = tempfile::tempdir().unwrap();
    devices(dir.path()).check(&body(WIDGET, "a")).await.unwrap();
    // The next write fails, and removes the link.
    std::os::unix::fs::symlink("/dev/full", dir.path().join("resources.json.new")).unwrap();
    let restarted = devices(dir.path());
    restarted.check(&body(WIDGET, "a")).await.unwrap();
    assert!(
        restarted
            .check(&body(NEW, "b"))
            .await
            .unwrap_err()
            .contains("cannot write")
    );
    assert!(!restarted.has(NEW) && devices(dir.path()).has(WIDGET));
    restarted.check(&body(NEW, "b")).await.unwrap();
    assert!(devices(dir.path()).has(NEW));
}
