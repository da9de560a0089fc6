//! `maintain`: has each machine drained, run a command and reboot. It plans, creates the Maintenance, and follows that; the
//! controller `maintenance` does the work. `upgrade` shares `machines` and `steering`.
mod drains;
pub(super) mod machines;
mod progress;
pub(super) mod steering;

use anyhow::{Result, ensure};
use clap::Args;
use machines::Machines;
use sampan_session::Global;
use serde_json::json;
use std::process::ExitCode;
use steering::{Steering, Verb};

const EXAMPLES: &str = "Examples:
  sampan maintain --reboot -- sh -c 'apt-get update && apt-get -y upgrade'
  sampan maintain --reboot --plan      # which workloads would pause
  sampan maintain -l zone=a -- systemctl restart chrony
  sampan maintain --watch              # after Ctrl-C, which does not stop the work
  sampan maintain --resume             # after a failure

The command runs as root, without a shell and without input.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct MaintainArgs {
    /// Command to run on each machine after its drain
    #[arg(last = true, value_name = "COMMAND", conflicts_with = "steer")]
    command: Vec<String>,
    /// Reboot each machine after the command
    #[arg(long, conflicts_with = "steer")]
    reboot: bool,
    /// Continue even if there are pods using emptyDir (local data that is deleted with them)
    #[arg(long, conflicts_with = "steer")]
    delete_emptydir_data: bool,
    #[command(flatten)]
    steering: Steering,
}

pub async fn run(args: MaintainArgs, global: &Global) -> Result<ExitCode> {
    let steering = &args.steering;
    if steering.is_about_existing() {
        return steering.steer(Verb::Maintain, global).await;
    }
    ensure!(
        args.reboot || !args.command.is_empty(),
        "must specify a command after --, or --reboot, or both"
    );

    let session = steering.session_for_new(global).await?;
    let machines = Machines::choose(steering.selector.as_deref(), &session).await?;
    if let Some(server) = machines.other_servers().next().filter(|_| steering.selector.is_none()) {
        anyhow::bail!(
            "server {} runs no node, so it cannot take part: patch it yourself, and choose the others with -l kubernetes.io/os",
            server.name
        );
    }

    let plan = drains::plan(&args, &machines, &session).await?;
    if let Some(code) = steering.show(&plan)? {
        return Ok(code);
    }
    let task = json!({"nodes": machines.names(), "command": args.command, "reboot": args.reboot,
        "deleteEmptyDirData": args.delete_emptydir_data});
    steering.start(task, &session).await
}
