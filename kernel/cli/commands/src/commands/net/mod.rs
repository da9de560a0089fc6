//! `net`: inspects the pod network.
mod destination;

use super::peers;
use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use sampan_api::rpc::{self, TraceStep, TraceVerdict};
use sampan_output::{Table, formats::Format, terminal};
use sampan_session::Session;
use serde_json::Value;

const EXAMPLES: &str = "Examples:
  sampan net trace client-5d9c svc/web               # the first port of the Service
  sampan net trace client-5d9c svc/web:http -o json
  sampan net trace client-5d9c pod/db-0:5432
  sampan net trace client-5d9c svc/web.shop          # in the namespace shop
  sampan net trace client-5d9c pod/db-0:5432 --to-namespace shop
  sampan net trace client-5d9c 10.96.0.10:53 --protocol udp
  sampan net peers -o wide";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct NetArgs {
    #[command(subcommand)]
    what: NetCommand,
}

#[derive(Debug, Subcommand)]
enum NetCommand {
    /// Trace the path of a packet from a pod: policies, Services, routes and nodes
    #[command(after_help = "Example:\n  sampan net trace client-5d9c svc/web:http")]
    Trace {
        /// Pod that sends the packet
        pod: String,
        /// Destination: svc/NAME[.NAMESPACE][:PORT], pod/NAME:PORT or ADDRESS:PORT
        #[arg(value_name = "DEST")]
        destination: String,
        /// Namespace of the destination [default: that of the pod]
        #[arg(long, value_name = "NAMESPACE")]
        to_namespace: Option<String>,
        /// Protocol: tcp, udp or sctp [default: that of the Service's port, else tcp]
        #[arg(long, default_value = "", hide_default_value = true)]
        protocol: String,
        /// Output format: json, yaml
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
    /// List the connections between nodes, with round trips, loss and traffic
    #[command(after_help = "Example:\n  sampan net peers -o wide")]
    Peers {
        /// Output format: wide, json, yaml
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
}

pub async fn run(args: NetArgs, session: &Session) -> Result<()> {
    match args.what {
        NetCommand::Peers { output } => peers::run(&output.unwrap_or_default(), false, session).await,
        NetCommand::Trace {
            pod,
            destination,
            to_namespace,
            protocol,
            output,
        } => {
            let namespace = to_namespace.as_ref().unwrap_or(&session.namespace);
            let to = destination::find(&destination, namespace, session).await?;
            let request = rpc::TraceRequest {
                namespace: session.namespace.clone(),
                pod: pod.strip_prefix("pod/").unwrap_or(&pod).to_owned(),
                address: to.address.to_string(),
                port: to.port.into(),
                protocol: if protocol.is_empty() {
                    to.protocol
                } else {
                    protocol.to_ascii_lowercase()
                },
                ..rpc::TraceRequest::default()
            };
            let answer = session.once(session.runtime().trace(request)).await?;
            show(&answer.steps, &output.unwrap_or_default())
        }
    }
}

fn show(steps: &[TraceStep], format: &Format) -> Result<()> {
    if let Format::Json | Format::Yaml = format {
        let items: Vec<Value> = steps.iter().map(item).collect();
        let all = serde_json::json!({"kind": "Trace", "steps": items});
        match format {
            Format::Json => println!("{}", sampan_manifests::json::pretty(&all)),
            _ => print!("{}", sampan_manifests::yaml::to_text(&all)?),
        }
    } else {
        let mut table = Table::new(["PATH", "NODE", "STEP", "VERDICT", "WHAT"]);
        for step in steps {
            let way = match step.way {
                0 => String::new(),
                way => way.to_string(),
            };
            table.row([&way, &step.node, &step.what, word(step), &step.text]);
        }
        print!("{}", table.to_text(true));
    }

    let stops = steps
        .iter()
        .filter(|step| step.verdict() == TraceVerdict::Stops)
        .count();
    let ends = steps
        .iter()
        .filter(|step| step.verdict() != TraceVerdict::GoesOn)
        .count();
    terminal::flush();
    match (stops, ends) {
        (_, 0) => bail!("the trace is incomplete: no step shows where the packet ends"),
        (0, _) => Ok(()),
        (stops, ends) if stops == ends => bail!("the packet does not reach its destination"),
        (stops, ends) => {
            terminal::warn(&format!(
                "the packet does not reach its destination on {stops} of {ends} paths"
            ));
            Ok(())
        }
    }
}

fn word(step: &TraceStep) -> &'static str {
    match step.verdict() {
        TraceVerdict::Arrives => "arrives",
        TraceVerdict::Leaves => "leaves",
        TraceVerdict::Stops => "STOPS",
        TraceVerdict::GoesOn | TraceVerdict::Unspecified => "goes on",
    }
}

fn item(step: &TraceStep) -> Value {
    serde_json::json!({
        "way": step.way, "node": step.node, "step": step.what, "verdict": word(step), "text": step.text,
        "next": step.next_node,
    })
}
