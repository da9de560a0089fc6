//! `plugin audit`: lists the existing objects that an admission plugin would refuse.
use crate::commands::version::print;
use anyhow::{Context, Result, ensure};
use clap::Args;
use sampan_api::rpc::{PluginAuditPiece, PluginAuditRequest, PluginFinding};
use sampan_output::{Table, formats::Format, progress, terminal};
use sampan_printers::columns::or_none;
use sampan_session::Session;
use serde_json::{Value, json};

#[derive(Debug, Args)]
#[command(
    after_help = "The plugin reviews each stored object as if it were created now. It need not be active, and nothing \
changes. The exit code is 1 if it would refuse an object.

Examples:
  sampan plugin load my-policy.wasm --name mine && sampan plugin audit mine
  sampan plugin audit mine -n shop -o json"
)]
pub struct AuditArgs {
    /// Name of an admission plugin
    name: String,
    /// Audit the whole cluster; this is the default without -n
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Output format: yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

pub async fn run(args: AuditArgs, session: &Session) -> Result<()> {
    ensure!(
        matches!(
            args.output,
            None | Some(Format::Yaml | Format::Json | Format::Template(_))
        ),
        "unsupported output format: use yaml, json or jsonpath=…"
    );

    let name = &args.name;
    let is_scoped = session.namespace_given && !args.all_namespaces;
    let request = PluginAuditRequest {
        name: name.clone(),
        namespace: if is_scoped {
            session.namespace.clone()
        } else {
            String::new()
        },
    };

    let spinner = progress::spinner(&format!("loading {name}"));
    let audit = receive(request, session, |message| spinner.set_message(message)).await;
    spinner.finish_and_clear();
    let audit = audit?;

    print(args.output.as_ref(), &value(&audit), || table(&audit.findings))?;
    let total = audit.total;
    let reviewed = audit.reviewed;
    let unreadable = audit.unreadable;
    if unreadable > 0 {
        terminal::warn(&format!(
            "{unreadable} more objects were left out, since you may not read them"
        ));
    }

    let why = if audit.why.is_empty() {
        "the server stops"
    } else {
        &audit.why
    };
    ensure!(
        reviewed == total,
        "the audit ended after {reviewed} of {total} objects: {why}"
    );

    let refused = audit.findings.iter().filter(|one| one.result != "warning").count();
    ensure!(refused == 0, "{name} would refuse {refused} of {total} objects");
    terminal::note(&format!("{name} would refuse none of {total} objects"));
    Ok(())
}

/// Returns the last piece, with the findings of all.
async fn receive(request: PluginAuditRequest, session: &Session, show: impl Fn(String)) -> Result<PluginAuditPiece> {
    let mut pieces = session.once(session.plugins().audit(request)).await?;
    let mut last = None;
    let mut findings = Vec::new();
    while let Some(mut piece) = pieces.message().await.map_err(|status| session.error(status))? {
        show(format!("reviewed {} of {} objects", piece.reviewed, piece.total));
        findings.append(&mut piece.findings);
        last = Some(piece);
    }
    let last = last.context("the server stops: try again")?;
    Ok(PluginAuditPiece { findings, ..last })
}

fn table(findings: &[PluginFinding]) -> String {
    let mut table = Table::new(["NAMESPACE", "OBJECT", "RESULT", "MESSAGE"]);
    for one in findings {
        let object = format!("{}/{}", one.resource, one.name);
        let message = one.message.replace(char::is_control, " ");
        table.row([or_none(&one.namespace), object, one.result.clone(), message]);
    }
    table.to_text(!findings.is_empty())
}

fn value(audit: &PluginAuditPiece) -> Value {
    let findings = audit.findings.iter().map(|one| {
        json!({"resource": one.resource, "namespace": one.namespace, "name": one.name, "result": one.result,
            "message": one.message})
    });
    json!({"revision": audit.revision, "total": audit.total, "reviewed": audit.reviewed, "unreadable": audit.unreadable,
        "findings": Vec::from_iter(findings)})
}
