//! `dashboard`: serves a web page about the clusters of the contexts on loopback.
use super::{
    cordon, delete, describe, diff::unified, drain::DrainArgs, edit, history, plan::Change, plugin, rollout, undo,
};
use anyhow::{Context, Result};
use clap::Args;
use sampan_api::rpc::{self, history_request::About, write_request::Call};
use sampan_dashboard::{Commands, DrainStep, Maintenance, PageServer};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_printers::Moment;
use sampan_session::{ContextSelection, Global, Session, WriteOptions, Written, context_thread};
use serde_json::Value;

const EXAMPLES: &str = "Examples:
  sampan dashboard                            # all contexts
  sampan dashboard --contexts east,west
  sampan dashboard --port 8001 -n team
  sampan dashboard --context lab --as anna";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DashboardArgs {
    /// Port on 127.0.0.1 [default: any free one]
    #[arg(short = 'p', long)]
    port: Option<u16>,
    #[command(flatten)]
    contexts: ContextSelection,
}

pub async fn run(args: &DashboardArgs, global: &Global) -> Result<()> {
    let contexts = if !args.contexts.is_given() && (global.context.is_some() || global.server.is_some()) {
        let context = Some(global.access()?.context);
        vec![Global {
            context,
            ..global.clone()
        }]
    } else {
        args.contexts.expand(global)?
    };

    let names: Vec<String> = contexts.iter().map(context_thread::name).collect();
    let port = args.port.unwrap_or(0);
    let names = names.join("\", \"");
    let plural = if contexts.len() > 1 { "s" } else { "" };
    let server = PageServer::bind::<CommandLine>(port, contexts)
        .await
        .with_context(|| format!("cannot listen on 127.0.0.1:{port} (--port)"))?;

    println!("{}", server.url());
    terminal::flush();
    let rights = match &global.impersonation.as_user {
        Some(user) => format!("the rights of \"{user}\""),
        None => "your rights".to_owned(),
    };
    terminal::note(&format!(
        "Open this URL in a browser. It gives {rights} in the context{plural} \"{names}\" until Ctrl-C ends this command."
    ));

    // A browser may close a connection at any time.
    sampan_system::process::ignore_sigpipe();
    server.serve().await;
    Ok(())
}

struct CommandLine;

impl Commands for CommandLine {
    async fn describe(doc: &Doc, session: &Session) -> Result<String> {
        let related = describe::related(doc, false, session).await?;
        Ok(sampan_output::describe::describe(doc, &related, Moment::now()))
    }

    fn restart(doc: &Doc) -> Result<Value> {
        rollout::restart_patch(doc)
    }

    fn promote(doc: &Doc) -> Result<Value> {
        rollout::promote_patch(doc)
    }

    async fn roll_back(doc: &Doc, revision: i64, session: &Session) -> Result<(i64, Option<Value>)> {
        rollout::undo_patch(doc, revision, session).await
    }

    async fn replace(original: &Doc, edited: &Doc, options: WriteOptions, session: &Session) -> Result<Written> {
        edit::write(original, edited, options, session).await
    }

    async fn plan(doc: &Doc, maintenance: Option<Maintenance>, session: &Session) -> Result<Value> {
        let nodes = std::slice::from_ref(doc);
        let change = match maintenance {
            None => {
                let mut change = Change::default();
                change
                    .write(&doc.identity(), Call::Delete(delete::in_background(doc)))
                    .done = Some("deleted");
                change
            }
            Some(Maintenance::Cordon) => cordon::change(nodes, true),
            Some(Maintenance::Uncordon) => cordon::change(nodes, false),
            Some(Maintenance::Drain { force }) => DrainArgs::of_dashboard(force).change(nodes, session).await?,
        };
        change.value(session).await
    }

    async fn cordon(node: &Doc, cordoned: bool, session: &Session) -> Result<&'static str> {
        session.merge(&node.key(), &cordon::patch(cordoned), 0).await?;
        Ok(cordon::word(cordoned))
    }

    async fn drain(node: &Doc, force: bool, tell: &impl AsyncFn(DrainStep<'_>), session: &Session) -> Result<()> {
        DrainArgs::of_dashboard(force).drain_with(node, tell, session).await
    }

    async fn history(about: About, limit: u32, session: &Session) -> Result<Value> {
        Ok(history::value(&history::read(about, limit, session).await?))
    }

    async fn undo(request: rpc::UndoRequest, session: &Session) -> Result<Value> {
        Ok(undo::value(&undo::request(request, session).await?))
    }

    fn diff(old: &str, new: &str) -> String {
        unified::diff(old, new)
    }

    fn plugin_diff(diff: &rpc::PluginDiff) -> Value {
        plugin::diff_value(diff)
    }
}
