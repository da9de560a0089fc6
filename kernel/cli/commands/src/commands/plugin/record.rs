//! `plugin record`: records the input and decisions of a scheduler for `plugin replay`.
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_api::{plugin::DEFAULT_SCHEDULER, rpc::RecordRequest};
use sampan_output::progress::{self, size};
use sampan_printers::age;
use sampan_replay::Writer;
use sampan_session::{Session, atomic_file::AtomicFile};
use std::{
    io::{self, Write},
    path::PathBuf,
    time::Duration,
};
use tokio::time::Instant;

/// Default duration of a recording.
const DEFAULT_DURATION: Duration = Duration::from_secs(30);

const EXAMPLES: &str = "A recording contains the state of the plugin at the start, then each update, request and \
    response, up to 256 MiB. It contains names and labels of nodes and pods: protect it like the cluster's objects. \
    Recording does not delay the scheduler.

Examples:
  sampan plugin record -f noon.rec
  sampan plugin record default-scheduler --for 5m -f noon.rec
  sampan plugin record --count 1000 -f noon.rec
  sampan plugin replay binpack --from noon.rec";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct RecordArgs {
    /// Name of the scheduler
    #[arg(default_value = DEFAULT_SCHEDULER)]
    slot: String,
    /// Duration of the recording [default: 30s, with --count no limit]
    #[arg(long = "for", value_name = "TIME", value_parser = age::parse_duration)]
    lasts: Option<Duration>,
    /// Stop after this number of decisions
    #[arg(long, value_name = "DECISIONS", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// File to write
    #[arg(short = 'f', long, value_name = "FILE")]
    file: PathBuf,
    /// Overwrite an existing file
    #[arg(long)]
    force: bool,
}

pub async fn run(args: RecordArgs, session: &Session) -> Result<()> {
    let file = &args.file;
    let mut temporary = AtomicFile::begin(file, ".recording-", args.force)?;
    let mut writer = Writer::new(io::BufWriter::new(temporary.file()));
    let why = receive(&args, session, &mut writer).await?;
    let decisions = writer.decisions;
    let bytes = writer.bytes;
    let written = writer.finish(&why).and_then(|mut out| out.flush());
    written.with_context(|| temporary.cannot())?;
    temporary.keep()?;
    println!(
        "{}: {decisions} decisions of {}, {}",
        file.display(),
        args.slot,
        size(bytes)
    );
    if !why.is_empty() {
        sampan_output::terminal::warn(&format!("the recording ended early: {why}"));
    }
    Ok(())
}

/// Writes the stream until the duration or the number of decisions is reached. Returns why it ended early, or an empty
/// string.
async fn receive<W: Write>(args: &RecordArgs, session: &Session, writer: &mut Writer<W>) -> Result<String> {
    let request = RecordRequest {
        slot: args.slot.clone(),
        decisions: args.count.unwrap_or_default(),
    };
    let mut stream = session.once(session.plugins().record(request)).await?;
    tracing::info!(slot = args.slot, "recording started");

    let lasts = args.lasts.or_else(|| args.count.is_none().then_some(DEFAULT_DURATION));
    let end = lasts.map(|lasts| Instant::now() + lasts);
    let bar = progress::spinner(&format!("recording {}", args.slot));
    let interrupt = tokio::signal::ctrl_c();
    tokio::pin!(interrupt);

    let why = loop {
        let over = async {
            match end {
                Some(end) => tokio::time::sleep_until(end).await,
                None => std::future::pending().await,
            }
        };
        let piece = tokio::select! {
            biased;
            () = over => break String::new(),
            _ = &mut interrupt => break "interrupted".to_owned(),
            piece = stream.message() => piece,
        };

        // An error ends the recording, and what was received is kept.
        let piece = match piece {
            Ok(piece) => piece,
            Err(status) => break format!("{:#}", session.error(status)),
        };
        match piece {
            Some(piece) if !piece.why.is_empty() => break piece.why,
            Some(piece) => writer.push(&piece.data).context("cannot write the recording")?,
            None if args.count.is_some_and(|count| writer.decisions >= count) => break String::new(),
            None => break "the server ended the recording".to_owned(),
        }
    };

    bar.finish_and_clear();
    if writer.lines == 0 {
        let why = if why.is_empty() { "no data received" } else { &why };
        bail!("nothing was recorded: {why}");
    }
    Ok(why)
}
