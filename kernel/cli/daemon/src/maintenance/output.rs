//! Runs the programs of a step. All their output goes to the journal, and its end to the step's record.
use super::record::{OUTPUT, Record};
use anyhow::{Context, Result, bail, ensure};
use sampan_atomic_file::Fsync;
use std::{
    io::{self, Read, Write},
    process::{Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

/// Bytes of output that a report has.
const TAIL: usize = 4096;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Time for the rest of the output after a program has ended. A daemon that it has started may keep the pipe open.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// Runs a program without input, and kills it at the deadline.
///
/// # Errors
/// Unless it ends with 0.
pub fn run(mut command: Command, deadline: Option<Instant>, record: &Record) -> Result<()> {
    let name = command.get_program().to_string_lossy().into_owned();
    let (mut reader, writer) = io::pipe()?;
    command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    let mut child = command.spawn().with_context(|| format!("cannot run {name}"))?;
    // It holds the writing end of the pipe.
    drop(command);

    let (copying, copied) = mpsc::channel::<()>();
    let record = record.clone();
    thread::spawn(move || {
        let mut chunk = vec![0; 64 << 10];
        while let Ok(length @ 1..) = reader.read(&mut chunk) {
            append(&chunk[..length], &record);
        }
        drop(copying);
    });

    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if deadline.is_some_and(|deadline| Instant::now() > deadline) {
            child.kill().and_then(|()| child.wait())?;
            bail!("{name} has not ended in time");
        }
        thread::sleep(POLL_INTERVAL);
    };
    let _: Result<(), RecvTimeoutError> = copied.recv_timeout(LAST_WORDS);
    ensure!(status.success(), "{name} has ended with {status}");
    Ok(())
}

/// A full disk or journal loses output, but does not stop the program.
fn append(bytes: &[u8], record: &Record) {
    let mut stdout = io::stdout();
    let _ = stdout.write_all(bytes).and_then(|()| stdout.flush());

    let path = record.file(OUTPUT);
    let mut text = std::fs::read(&path).unwrap_or_default();
    text.extend(bytes);
    let tail = &text[text.len().saturating_sub(TAIL)..];
    let _ = sampan_atomic_file::write(&path, &path.with_extension("new"), tail, Fsync::Nothing);
}
