//! Runs a command for several contexts side by side.
//!
//! Each context has a thread, so that it has custom kinds of its own, and the wait for one cluster holds up no other.
use anyhow::{Context, Result};
use sampan_output::{
    formats::merged::{self, Merger, Part},
    terminal,
};
use sampan_session::{Global, Session, context_thread, failure};
use std::{
    process::ExitCode,
    sync::mpsc::{self, Receiver, RecvTimeoutError, Sender},
    time::{Duration, Instant},
};

/// Time after which tables are printed without the clusters that are slow, and those that have not responded are named.
const MERGE_TIMEOUT: Duration = Duration::from_secs(3);

/// A message of a context's thread.
enum Message {
    /// A server of the cluster has responded.
    Reached,
    Output(Part),
    /// With the exit code.
    Ended(u8),
}

/// Runs a command, which returns its exit code, for each context. The exit code is the highest; `failed` is that of an error.
///
/// # Errors
/// If a thread cannot be started, or the list of all contexts does not fit the format.
pub fn run(
    contexts: &[Global],
    failed: u8,
    command: &(impl AsyncFn(&Session) -> Result<u8> + Sync),
) -> Result<ExitCode> {
    let names: Vec<String> = contexts.iter().map(context_thread::name).collect();
    let mut merger = Merger::new(names.clone());

    let codes = std::thread::scope(|scope| -> Result<Vec<u8>> {
        let (sender, messages) = mpsc::channel();
        for (index, global) in contexts.iter().enumerate() {
            let sender = sender.clone();
            let thread = move || {
                let code = run_one(index, global, &sender, command).unwrap_or_else(|error| {
                    failure::print_error(&error);
                    failed
                });
                // The receiver is gone only if the command has failed already.
                let _ = sender.send((index, Message::Ended(code)));
            };
            let started = context_thread::builder().spawn_scoped(scope, thread);
            started.context("cannot start a thread")?;
        }
        drop(sender);
        Ok(merge(&messages, &names, failed, &mut merger))
    })?;

    print!("{}", merger.take_list()?);
    let with_error = names.iter().zip(&codes).filter(|(_, code)| **code == failed);
    let with_error: Vec<&str> = with_error.map(|(name, _)| name.as_str()).collect();
    if !with_error.is_empty() {
        let count = with_error.len();
        let all = names.len();
        let list = with_error.join(", ");
        terminal::error_line(&format!("error: failed in {count} of {all} contexts: {list}"));
    }
    Ok(ExitCode::from(codes.into_iter().max().unwrap_or(0)))
}

fn run_one(
    index: usize,
    global: &Global,
    sender: &Sender<(usize, Message)>,
    command: &impl AsyncFn(&Session) -> Result<u8>,
) -> Result<u8> {
    let runtime = context_thread::enter(global)?;
    let output = sender.clone();
    merged::redirect(move |part| {
        let _ = output.send((index, Message::Output(part)));
    });
    let code = runtime.block_on(async {
        let session = global.session()?;
        // A cluster that is away fails once here, and not in each request of the command.
        session.reach().await?;
        let _ = sender.send((index, Message::Reached));
        command(&session).await
    });
    // Does not wait for the look-up of a host's name.
    runtime.shutdown_background();
    code
}

/// Prints the tables of all contexts until their threads have ended, and returns their exit codes.
fn merge(messages: &Receiver<(usize, Message)>, names: &[String], failed: u8, merger: &mut Merger) -> Vec<u8> {
    let mut codes = vec![failed; names.len()];
    let mut silent = vec![true; names.len()];
    let mut deadline = Some(Instant::now() + MERGE_TIMEOUT);

    loop {
        let received = match deadline {
            Some(deadline) => messages.recv_timeout(deadline.saturating_duration_since(Instant::now())),
            None => messages.recv().map_err(RecvTimeoutError::from),
        };

        match received {
            Ok((index, Message::Reached)) => silent[index] = false,
            Ok((index, Message::Output(part))) => merger.add(index, part),
            Ok((index, Message::Ended(code))) => {
                codes[index] = code;
                silent[index] = false;
                merger.add(index, Part::Listed);
            }
            Err(RecvTimeoutError::Timeout) => {
                for (name, _) in names.iter().zip(&silent).filter(|(_, is_silent)| **is_silent) {
                    terminal::note(&terminal::printable(&format!("[{name}] no response yet")));
                }
                deadline = None;
            }
            Err(RecvTimeoutError::Disconnected) => return codes,
        }

        if deadline.is_none() || merger.all_listed() {
            deadline = None;
            print!("{}", merger.take_tables());
            terminal::flush();
        }
    }
}
