//! `events`: lists events, oldest first, and watches for new ones.
use crate::targets;
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::{rpc, views::Event};
use sampan_kinds::event::{chronology, seen};
use sampan_manifests::doc::Doc;
use sampan_output::{
    Table,
    formats::{
        Format, merged,
        table::{self, TableOptions},
    },
    terminal,
};
use sampan_printers::Moment;
use sampan_session::{ContextSelection, Session, WatchEvent};
use serde_json::Value;

const EXAMPLES: &str = "Examples:
  sampan events
  sampan events -A --types=Warning
  sampan events --for=deploy/web -w";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct EventsArgs {
    /// List events across all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Only events pertaining to the specified resource
    #[arg(long = "for", value_name = "TYPE/NAME")]
    about: Option<String>,
    /// Only events of the given types: Normal, Warning
    #[arg(long, value_delimiter = ',')]
    types: Vec<String>,
    /// After listing the events, watch for more
    #[arg(short = 'w', long)]
    watch: bool,
    /// Output format: wide, yaml, json, name, jsonpath=…, custom-columns=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
    /// Don't print headers
    #[arg(long)]
    no_headers: bool,
    #[command(flatten)]
    pub contexts: ContextSelection,
}

/// Selects the events about an object.
pub fn selection(doc_kind: &sampan_api::KindInfo, namespace: &str, name: &str) -> rpc::Selection {
    // Events about cluster-scoped objects are in the default namespace.
    let namespace = if doc_kind.namespaced { namespace } else { "" };
    let fields = format!("involvedObject.kind={},involvedObject.name={name}", doc_kind.kind);
    rpc::Selection::within("events", namespace).with_fields(fields)
}

pub async fn run(args: &EventsArgs, session: &Session) -> Result<()> {
    args.check()?;
    let selection = args.selection(session)?;
    let listed = session.list(&selection).await?;
    let mut docs: Vec<Doc> = listed.objects.into_iter().filter(|doc| args.wants(doc)).collect();
    docs.sort_by_cached_key(|event| chronology(&event.value));

    let format = args.output.clone().unwrap_or_default();
    let kind = targets::kind("events")?;
    let table_options = TableOptions {
        wide: format == Format::Wide,
        namespace: args.all_namespaces,
        no_headers: args.no_headers,
        colours: terminal::colours(),
        ..TableOptions::default()
    };
    if docs.is_empty() && !args.watch && format.is_table() {
        if args.all_namespaces {
            terminal::note("No events found");
        } else {
            terminal::note(&format!("No events found in {} namespace.", session.namespace));
        }
        return Ok(());
    }

    let mut lines = table::for_kind(kind, &table_options);
    let time = |doc: &Doc| Some(Value::from(chronology(&doc.value).0));
    let keys: Vec<_> = docs.iter().map(time).collect();
    if format.is_table() {
        let now = Moment::now();
        docs.iter().for_each(|doc| row(doc, &table_options, now, &mut lines));
        merged::table(&mut lines, !args.no_headers, keys);
    } else if args.watch && merged::is_active() {
        // A list of all contexts is printed when they have ended, and a watch does not end.
        for doc in &docs {
            merged::object(&format, doc, !args.no_headers)?;
        }
    } else {
        merged::list(&format, &docs, !args.no_headers, keys)?;
    }
    if !args.watch {
        return Ok(());
    }

    merged::listed();
    let mut watcher = session.watch(selection, listed.revision);
    loop {
        terminal::flush();
        match watcher.next().await? {
            WatchEvent::Added(doc) | WatchEvent::Modified(doc) if args.wants(&doc) && format.is_table() => {
                row(&doc, &table_options, Moment::now(), &mut lines);
                merged::table(&mut lines, false, Vec::new());
            }
            WatchEvent::Added(doc) | WatchEvent::Modified(doc) if args.wants(&doc) => {
                merged::object(&format, &doc, !args.no_headers)?;
            }
            _ => {}
        }
    }
}

/// Adds an event's row, with the number of repetitions. As in kubectl, `get events` omits the number.
fn row(event: &Doc, table_options: &TableOptions, now: Moment, lines: &mut Table) {
    let mut cells = table::cells(event, "", table_options, now);
    let when = usize::from(table_options.namespace);
    if let Some(cell) = cells.get_mut(when) {
        *cell = seen(&event.value, now);
    }
    lines.row(cells);
}

impl EventsArgs {
    fn selection(&self, session: &Session) -> Result<rpc::Selection> {
        let namespace = if self.all_namespaces {
            ""
        } else {
            session.namespace.as_str()
        };
        let Some(about) = &self.about else {
            return Ok(rpc::Selection::within("events", namespace));
        };

        match targets::parse(std::slice::from_ref(about))?.as_slice() {
            [targets::Target { kind, name: Some(name) }] => Ok(selection(kind, namespace, name)),
            _ => bail!("cannot read \"{about}\": expected TYPE/NAME, as in deploy/web"),
        }
    }

    fn check(&self) -> Result<()> {
        let known = |kind: &String| {
            ["Normal", "Warning"]
                .iter()
                .any(|known| known.eq_ignore_ascii_case(kind))
        };
        match self.types.iter().find(|kind| !known(kind)) {
            Some(kind) => bail!("invalid event type \"{kind}\": must be one of Normal, Warning"),
            None => Ok(()),
        }
    }

    fn wants(&self, event: &Doc) -> bool {
        let kind = Event::new(&event.value).type_();
        self.types.is_empty() || self.types.iter().any(|wanted| wanted.eq_ignore_ascii_case(kind))
    }
}
