//! `logs ship`: runs the log shipper of `images/shipper` on all nodes, or stops it.
mod objects;
mod receiver;

use super::{
    image::load_component,
    logs::{self, LogsArgs},
    write_args::{WriteArgs, word},
};
use anyhow::{Context, Result, ensure};
use clap::{ArgGroup, Args, Subcommand};
use objects::{NAME, NAMESPACE};
use receiver::ReceiverArgs;
use sampan_api::rpc::{DeleteRequest, Propagation};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_session::{Global, Session, WriteOptions};

const EXAMPLES: &str = "Examples:
  sampan logs ship --to https://search.example:9200 --username me --password-file password.txt
  sampan logs ship --to http://loki.monitoring.svc:3100 --parse-json --join-traces
  sampan logs ship --to https://otlp.example --protocol otlp --token-file token.txt --ca-file ca.crt
  sampan logs ship --to http://search.example:9200 --dry-run -o yaml
  sampan logs ship --stop";

// A pod with the name of the subcommand is `pod/ship`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub struct LogsCommand {
    #[command(subcommand)]
    command: Option<Shipping>,
    #[command(flatten)]
    pub print: LogsArgs,
}

#[derive(Debug, Subcommand)]
enum Shipping {
    /// Send the logs of all containers to Elasticsearch, OpenSearch, Loki or an OTLP receiver
    Ship(Box<ShipArgs>),
}

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, group(ArgGroup::new("action").required(true).args(["to", "stop", "image_only"])))]
struct ShipArgs {
    /// URL of the receiver
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    /// Remove the shipper; the next one continues where it has stopped
    #[arg(long)]
    stop: bool,
    /// Only load the shipper's image onto all nodes, as for nodes of another version
    #[arg(long, conflicts_with = "dry_run")]
    image_only: bool,
    #[command(flatten)]
    receiver: ReceiverArgs,
    /// Directory in which the nodes keep logs: their --log-dir, or node/log in a --data-dir of your choice
    #[arg(long, value_name = "DIRECTORY", default_value = "/var/log")]
    log_dir: String,
    /// Also send the fields and the level of each line that is a JSON object
    #[arg(long, conflicts_with_all = ["stop", "image_only"])]
    parse_json: bool,
    /// Send the lines of a stack trace as one entry
    #[arg(long, conflicts_with_all = ["stop", "image_only"])]
    join_traces: bool,
    #[command(flatten)]
    write_flags: WriteArgs,
}

pub async fn run(args: LogsCommand, global: &Global) -> Result<()> {
    match args.command {
        Some(Shipping::Ship(args)) => ship(&args, global).await,
        None => logs::run(&args.print, &global.session()?).await,
    }
}

async fn ship(args: &ShipArgs, global: &Global) -> Result<()> {
    ensure!(
        global.given_namespace().is_none_or(|namespace| namespace == NAMESPACE),
        "the shipper runs in {NAMESPACE} and sends the logs of all namespaces: leave out --namespace"
    );
    ensure!(args.log_dir.starts_with('/'), "--log-dir must be an absolute path");

    let flags = &args.write_flags;
    if args.stop {
        return stop(flags, &global.session()?).await;
    }

    let image = sampan_oci::artifact::builtin_name(sampan_addons::SHIPPER_IMAGE);
    let Some(to) = &args.to else {
        load_component(&image, sampan_addons::SHIPPER, &global.session()?).await?;
        println!("Loaded image: {image}");
        return Ok(());
    };

    let receiver = args.receiver.read(to)?;
    for warning in [receiver.warning(), receiver.loopback_warning()].into_iter().flatten() {
        terminal::warn(warning);
    }

    let switches = [("PARSE_JSON", args.parse_json), ("JOIN_TRACES", args.join_traces)];
    let objects = objects::all(&receiver, &image, &args.log_dir, &switches);
    let mut docs = objects.into_iter().map(Doc::new).collect::<Result<Vec<_>, _>>()?;

    if flags.on_client() {
        if flags.output.is_none() {
            docs.iter().try_for_each(|doc| flags.print_result(doc, "created"))?;
        }
    } else {
        let session = global.session()?;
        if !flags.on_server() {
            let loaded = load_component(&image, sampan_addons::SHIPPER, &session).await;
            loaded.context("cannot load the shipper's image")?;
        }
        apply(&mut docs, flags, &session).await?;
    }

    if let Some(format) = &flags.output {
        print!("{}", format.many(&docs, true)?);
    } else if !flags.on_client() && !flags.on_server() {
        println!("The shipper reports problems in its log: sampan logs -n {NAMESPACE} -l app={NAME} --prefix");
    }
    Ok(())
}

/// Applies the objects, and replaces each by the server's result.
async fn apply(docs: &mut [Doc], flags: &WriteArgs, session: &Session) -> Result<()> {
    let options = WriteOptions {
        dry_run: flags.on_server(),
        ..WriteOptions::default()
    };
    for doc in docs {
        let written = session.apply(&doc.value, options).await?;
        written.warn();
        if flags.output.is_none() {
            flags.print_result(doc, word(written.outcome))?;
        }
        if let Some(object) = written.object {
            *doc = object.without_managed_fields();
        }
    }
    Ok(())
}

async fn stop(flags: &WriteArgs, session: &Session) -> Result<()> {
    let mut has_found = false;
    for object in objects::identities().into_iter().rev() {
        let Some(doc) = session.find(&Doc::new(object)?.key()).await? else {
            continue;
        };
        has_found = true;
        if !flags.on_client() {
            let request = DeleteRequest {
                propagation: Propagation::Background.into(),
                dry_run: flags.on_server(),
                ..DeleteRequest::of(&doc.key(), doc.uid())
            };
            session.delete(request).await?;
        }
        flags.print_result(&doc, "deleted")?;
    }
    if !has_found {
        eprintln!("No log shipper runs.");
    }
    Ok(())
}
