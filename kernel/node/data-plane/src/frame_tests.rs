//! Tests that frames arrive whole however a socket cuts them, and that a reader refuses all else.
use super::*;
use crate::rows::Row;
use std::{
    collections::BTreeMap,
    io::{ErrorKind, Write},
    mem::{Discriminant, discriminant},
};
use test_support::seeded::Random;

/// All that a frame contains, in a form that can be compared.
type Content = (Discriminant<Frame>, String, BTreeMap<String, Option<Row>>);

fn content(frame: &Frame) -> Content {
    let (text, rows) = match frame {
        Frame::Changes(changes) => ("", changes.rows.clone()),
        Frame::Question(text) | Frame::Report(text) | Frame::State(text) | Frame::Log(text) | Frame::Failed(text) => {
            (text.as_str(), BTreeMap::new())
        }
        _ => ("", BTreeMap::new()),
    };
    (discriminant(frame), text.to_owned(), rows)
}

/// Returns a descriptor with an inode of its own.
fn descriptor() -> Arc<OwnedFd> {
    Arc::new(io::pipe().unwrap().0.into())
}

fn row(value: &str, descriptor: Option<Arc<OwnedFd>>) -> Row {
    let value = value.into();
    Entry { value, descriptor }
}

fn text(random: &mut Random) -> String {
    let times = random.pick(&[1, 10, 100, CHUNK]);
    random.pick(&["a", "\n", "三板\0"]).repeat(random.index(times))
}

fn changes(random: &mut Random) -> Changes {
    let mut changes = Changes::default();
    for number in 0..random.below(2 * MAX_DESCRIPTORS as u64) {
        let row = random
            .chance(4, 5)
            .then(|| row(&text(random), random.chance(2, 3).then(descriptor)));
        changes.rows.insert(format!("table/{number}"), row);
    }
    changes
}

fn frame(random: &mut Random) -> Frame {
    match random.below(17) {
        0 => Frame::Attach,
        1 => Frame::Question(text(random)),
        2 => Frame::Report(text(random)),
        3 => Frame::State(text(random)),
        4 => Frame::Log(text(random)),
        5 => Frame::Failed(text(random)),
        6 => Frame::Ready,
        7 => Frame::Proceed,
        8 => Frame::Retire,
        9 => Frame::Retired,
        10 => Frame::Stop,
        11 => Frame::Ping,
        12 => Frame::Unanswered,
        _ => Frame::Changes(changes(random)),
    }
}

/// Sends the frames of a writer in random parts through a small socket, and returns those that arrive.
fn transfer(writer: FrameWriter, random: &mut Random) -> Vec<Content> {
    let (sender, receiver) = UnixStream::pair().unwrap();
    rustix::net::sockopt::set_socket_send_buffer_size(&sender, 4096).unwrap();
    sender.set_nonblocking(true).unwrap();
    receiver.set_nonblocking(true).unwrap();
    let (mut parts, mut reader, mut received) = (FrameWriter::default(), FrameReader::default(), Vec::new());
    let mut deliver = |parts: &mut FrameWriter| {
        while parts.bytes() > 0 {
            if let Err(error) = parts.flush(&sender) {
                assert_eq!(error.kind(), ErrorKind::WouldBlock);
            }
            let error = loop {
                match reader.read(&receiver) {
                    Ok(frame) => received.push(content(&frame)),
                    Err(error) => break error,
                }
            };
            assert_eq!(error.kind(), ErrorKind::WouldBlock, "{error}");
        }
    };
    for (mut bytes, mut descriptor) in writer.chunks {
        while !bytes.is_empty() {
            let most = random.pick(&[1, HEADER, 100, 4 * CHUNK]).min(bytes.len());
            let part = bytes.split_to(1 + random.index(most));
            parts.bytes += part.len();
            parts.chunks.push_back((part, descriptor.take()));
            if random.chance(1, 3) {
                deliver(&mut parts);
            }
        }
    }
    deliver(&mut parts);
    assert!(reader.buffer.is_empty() && reader.descriptors.is_empty());
    received
}

#[test]
fn frames_and_their_descriptors_arrive_in_any_parts() {
    for seed in 0..100 {
        let (mut random, mut writer, mut sent) = (Random::new(seed), FrameWriter::default(), Vec::new());
        for _ in 0..8 {
            let frame = frame(&mut random);
            writer.push(&frame);
            sent.push(content(&frame));
        }
        assert!(transfer(writer, &mut random) == sent, "seed {seed}");
    }
}

/// Returns the frames that a reader finds before the first error, and that error. The sender then closes.
fn read_all(mut reader: FrameReader, send: impl FnOnce(&mut UnixStream)) -> (Vec<Content>, io::Error) {
    let (mut sender, receiver) = UnixStream::pair().unwrap();
    send(&mut sender);
    drop(sender);
    let mut frames = Vec::new();
    loop {
        match reader.read(&receiver) {
            Ok(frame) => frames.push(content(&frame)),
            Err(error) => return (frames, error),
        }
    }
}

fn read_bytes(bytes: &[u8]) -> (Vec<Content>, io::Error) {
    read_all(FrameReader::default(), |sender| sender.write_all(bytes).unwrap())
}

fn encoded(kind: u8, text: &[u8]) -> Vec<u8> {
    [&u32::try_from(text.len()).unwrap().to_be_bytes()[..], &[kind], text].concat()
}

#[test]
fn no_bytes_do_harm() {
    for seed in 0..1000 {
        let (mut random, mut bytes) = (Random::new(seed), Vec::new());
        for _ in 0..random.below(6) {
            let text = Vec::from_iter((0..random.below(6)).map(|_| random.pick(b"aaa/\n\n\xff")));
            bytes.extend(encoded(random.below(20) as u8, &text));
        }
        for byte in &mut bytes {
            if random.chance(1, 30) {
                *byte = random.number() as u8;
            }
        }
        let kind = read_bytes(&bytes).1.kind();
        assert!(
            matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::InvalidData),
            "seed {seed}: {kind}"
        );
    }
}

#[test]
fn invalid_frames_are_refused_and_unknown_ones_skipped() {
    for (bytes, why) in [
        (vec![0xff, 0, 0, 0, 9], "a frame is too long"),
        (encoded(9, b"\xff"), "a frame is not UTF-8"),
        (encoded(SET, b"a/1"), "a row has no value"),
        (encoded(SET_WITH_DESCRIPTOR, b"a/1\n2"), "a row's descriptor is missing"),
    ] {
        assert_eq!(read_bytes(&bytes).1.to_string(), why);
    }
    let (_, error) = read_all(FrameReader::default(), |sender| {
        let mut writer = FrameWriter::default();
        (0..=MAX_DESCRIPTORS).for_each(|_| writer.push_text(9, &["a line"], Some(descriptor())));
        writer.flush(sender).unwrap();
    });
    assert_eq!(error.to_string(), "too many descriptors");
    let (frames, _) = read_bytes(&[encoded(200, b"of a later version"), encoded(15, b"")].concat());
    assert_eq!(frames, [content(&Frame::Stop)]);
}

#[test]
fn an_unfinished_batch_changes_nothing() {
    let batch = [encoded(SET, b"a/1\n2"), encoded(REMOVE, b"a/2"), encoded(COMMIT, b"")].concat();
    for length in 0..batch.len() {
        let (frames, error) = read_bytes(&batch[..length]);
        assert_eq!((frames.len(), error.kind()), (0, ErrorKind::UnexpectedEof), "{length}");
    }
    let (frames, _) = read_bytes(&batch);
    let rows = [("a/1".to_owned(), Some(row("2", None))), ("a/2".to_owned(), None)];
    assert_eq!((frames.len(), &frames[0].2), (1, &BTreeMap::from(rows)));
}

#[test]
fn a_reader_without_changes_refuses_rows() {
    for kind in [SET, SET_WITH_DESCRIPTOR, REMOVE, COMMIT] {
        let (frames, error) = read_all(FrameReader::without_changes(), |sender| {
            write(sender, &Frame::Ready).unwrap();
            sender.write_all(&encoded(kind, b"a/1\n2")).unwrap();
        });
        assert_eq!(frames, [content(&Frame::Ready)]);
        assert_eq!(error.to_string(), "the sender may not change rows");
    }
}

#[test]
fn a_held_descriptor_reaches_no_row_even_if_the_reader_is_older() {
    let row = row("2", Some(descriptor()));
    let mut changes = Changes::default();
    changes.rows.insert("a/1".to_owned(), Some(row.clone()));
    let frames = [Frame::Hold(descriptor()), Frame::Changes(changes)];
    let rows = BTreeMap::from([("a/1".to_owned(), Some(row)), (HELD_ROW.to_owned(), None)]);
    for knows_kind in [true, false] {
        let (read, _) = read_all(FrameReader::default(), |sender| {
            let mut writer = FrameWriter::default();
            frames.iter().for_each(|frame| writer.push(frame));
            if !knows_kind {
                let bytes = &mut writer.chunks[0].0;
                let kind = bytes.iter().position(|byte| *byte == HOLD).unwrap();
                bytes[kind] = 200;
            }
            writer.flush(sender).unwrap();
        });
        assert_eq!(read.len(), 1 + usize::from(knows_kind));
        assert_eq!(read.last().unwrap().2, rows);
    }
}
