//! The flags of `plugin record`.
use clap::Args;
use sampan_api::plugin::DEFAULT_SCHEDULER;
use sampan_printers::age;
use std::{path::PathBuf, time::Duration};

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
    pub slot: String,
    /// Duration of the recording [default: 30s, with --count no limit]
    #[arg(long = "for", value_name = "TIME", value_parser = age::parse_duration)]
    pub lasts: Option<Duration>,
    /// Stop after this number of decisions
    #[arg(long, value_name = "DECISIONS", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// File to write
    #[arg(short = 'f', long, value_name = "FILE")]
    pub file: PathBuf,
    /// Overwrite an existing file
    #[arg(long)]
    pub force: bool,
}
