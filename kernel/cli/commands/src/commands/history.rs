//! `history`: who has changed an object and how, or what a plugin has done.
use crate::{
    object_names::{short, with_key},
    targets,
};
use anyhow::{Result, bail, ensure};
use clap::Args;
use sampan_api::{
    Key,
    rpc::{self, HistoryRecord, HistoryResponse, history_record::Action, history_request::About},
    time::Timestamp,
};
use sampan_output::{Table, formats::Format, terminal};
use sampan_session::Session;
use serde_json::{Value, json};

const EXAMPLES: &str = "Examples:
  sampan history deploy/web
  sampan history pod web-6d4cf56db6-x7k2p     # also after its deletion
  sampan history --plugin garbage-collector
  sampan history secret/db -o json
  sampan history --deleted -A                 # what `sampan undo` can bring back

For the revisions of a workload's pod template, use `sampan rollout history`.";

/// The number of changes without `--limit`.
pub const DEFAULT_LIMIT: u32 = 100;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct HistoryArgs {
    /// The object, as TYPE/NAME or TYPE NAME
    #[arg(value_name = "TYPE/NAME", num_args = 1..=2, required_unless_present_any = ["plugin", "deleted"])]
    args: Vec<String>,
    /// List the changes that this plugin has made, in all namespaces
    #[arg(long, value_name = "NAME", conflicts_with = "args")]
    plugin: Option<String>,
    /// List the deleted objects of the namespace, apart from those that controllers create again
    #[arg(long, conflicts_with_all = ["args", "plugin"])]
    deleted: bool,
    /// With --deleted, list those of the whole cluster
    #[arg(short = 'A', long, requires = "deleted")]
    all_namespaces: bool,
    /// Number of the newest changes to show
    #[arg(long, default_value_t = DEFAULT_LIMIT, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// Output format: yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

pub async fn run(args: HistoryArgs, session: &Session) -> Result<()> {
    if args.deleted {
        let namespace = if args.all_namespaces { "" } else { &*session.namespace };
        let history = read(About::DeletedIn(namespace.to_owned()), args.limit, session).await?;
        return show(&history, &args, "No deleted object is recorded.", session);
    }

    let subject = match &args.plugin {
        Some(name) => Key::new(sampan_api::plugin::RESOURCE, "", name),
        None => key(&args.args, &session.namespace)?,
    };

    let about = args.plugin.clone().map_or(About::Key((&subject).into()), About::Plugin);
    let mut history = read(about, args.limit, session).await?;
    // Without its definition, nothing tells whether a kind had namespaces.
    if history.records.is_empty() && args.plugin.is_none() && targets::parse(&args.args).is_err() {
        let key = Key::new(&subject.resource, "", &subject.name);
        history = read(About::Key((&key).into()), args.limit, session).await?;
    }

    let name = short(&(&subject).into(), "");
    if history.records.is_empty() {
        let exists = session.find(&subject).await.map_or(true, |found| found.is_some());
        ensure!(
            exists,
            "{name} does not exist, and has no history. {}",
            notes(&history).join(" ")
        );
    }

    let by = if args.plugin.is_some() { "by" } else { "of" };
    show(&history, &args, &format!("No change {by} {name} is recorded."), session)
}

fn show(history: &HistoryResponse, args: &HistoryArgs, if_empty: &str, session: &Session) -> Result<()> {
    match args.output.as_ref().filter(|format| !format.is_table()) {
        Some(format) => print!("{}", format.value(&value(history))?),
        None if history.records.is_empty() => terminal::note(if_empty),
        None => print!("{}", table(history, args.args.is_empty(), &session.namespace)),
    }

    if history.has_more {
        terminal::note("There are older changes: raise --limit to see them.");
    }
    notes(history).iter().for_each(|note| terminal::note(note));
    Ok(())
}

pub fn key(args: &[String], namespace: &str) -> Result<Key> {
    match targets::parse(args).as_deref() {
        Ok([targets::Target { kind, name: Some(name) }]) => Ok(targets::stub(kind, namespace, name).identity()),
        Ok(_) => bail!("name one object, as in deploy/web"),
        // The definition of a custom kind may be gone, too. Only its full name says which one is meant.
        Err(error) => match args.join("/").split_once('/') {
            Some((resource, name)) if resource.matches('.').count() > 1 => Ok(Key::new(resource, namespace, name)),
            _ => bail!("{error:#}. A kind whose definition is gone needs its full name, as in widgets.example.com/one"),
        },
    }
}

pub async fn read(about: About, limit: u32, session: &Session) -> Result<HistoryResponse> {
    let request = rpc::HistoryRequest {
        about: Some(about),
        limit,
    };
    let read = || async { session.history().read(request.clone()).await };
    session.retry(read).await
}

/// Returns the sentences about what the journal may lack.
fn notes(history: &HistoryResponse) -> Vec<String> {
    let time = Timestamp::from_millis;
    let mut notes = vec![match history.since_ms {
        0 => format!("The journal of the server {} is empty.", history.server),
        since => format!(
            "The journal of the server {} reaches back to {}.",
            history.server,
            time(since)
        ),
    }];
    let gap = |gap: &rpc::Period| format!("It may lack changes from {} to {}.", time(gap.from_ms), time(gap.to_ms));
    notes.extend(history.gaps.iter().map(gap));
    if !history.problem.is_empty() {
        notes.push(format!("It records nothing now: {}.", history.problem));
    }
    notes
}

fn action(record: &HistoryRecord) -> &'static str {
    match record.action() {
        Action::Created => "created",
        Action::Changed | Action::Unspecified => "changed",
        Action::Deleting => "deleting",
        Action::Deleted => "deleted",
    }
}

/// Returns the author in words, such as `plugin replicaset 0.1.0, for rs/web-5d8f`.
pub fn author(record: &HistoryRecord, namespace: &str) -> String {
    let origin = record.origin.clone().unwrap_or_default();
    let undo = (origin.undoes != 0).then(|| format!(", undo of {}", origin.undoes));
    let author = if !origin.plugin.is_empty() {
        let version = if origin.version.is_empty() {
            &origin.digest
        } else {
            &origin.version
        };
        let reconciled = origin.reconciled.map(|key| format!(", for {}", short(&key, namespace)));
        format!("plugin {} {version}{}", origin.plugin, reconciled.unwrap_or_default())
    } else if !origin.impersonator.is_empty() {
        format!("{}, as {}", origin.impersonator, origin.user)
    } else if !origin.user.is_empty() {
        origin.user
    } else if !origin.component.is_empty() {
        format!("server ({})", origin.component)
    } else {
        "<unknown>".to_owned()
    };
    author + &undo.unwrap_or_default()
}

pub fn change(path: &str, before: &str, after: &str) -> String {
    let [before, after] = [before, after].map(|text| if text.is_empty() { "<none>" } else { text });
    format!("{path}: {before} -> {after}")
}

fn table(history: &HistoryResponse, names_objects: bool, namespace: &str) -> String {
    let headers = ["REVISION", "TIME", "OBJECT", "ACTION", "BY", "CHANGES"];
    let is_shown = |column: usize| names_objects || column != 2;
    let mut table = Table::new((0..headers.len()).filter(|at| is_shown(*at)).map(|at| headers[at]));

    for record in &history.records {
        let change = |field: &rpc::FieldChange| change(&field.path, &field.before, &field.after);
        let mut changes: Vec<String> = record.changes.iter().map(change).collect();
        changes.extend((record.omitted > 0).then(|| format!("and {} more fields", record.omitted)));

        let mut cells = [
            record.revision.to_string(),
            Timestamp::from_millis(record.time_ms).to_string(),
            short(&record.key.clone().unwrap_or_default(), namespace),
            action(record).to_owned(),
            author(record, namespace),
            String::new(),
        ];

        changes.resize(changes.len().max(1), String::new());
        for change in changes {
            cells[5] = change;
            let cells = std::mem::take(&mut cells).into_iter().enumerate();
            table.row(cells.filter(|(at, _)| is_shown(*at)).map(|(_, cell)| cell));
        }
    }
    table.to_text(true)
}

fn given(text: &str) -> Value {
    Value::from(Some(text).filter(|text| !text.is_empty()))
}

pub fn record_value(record: &HistoryRecord) -> Value {
    let key = record.key.clone().unwrap_or_default();
    let origin = record.origin.clone().unwrap_or_default();
    let mut origin = json!({"user": origin.user, "impersonator": origin.impersonator, "plugin": origin.plugin,
        "version": origin.version, "digest": origin.digest, "component": origin.component,
        "reconciled": origin.reconciled.map(|key| with_key(&key, Value::Null)),
        "undoes": (origin.undoes != 0).then_some(origin.undoes)});
    if let Value::Object(fields) = &mut origin {
        fields.retain(|_, value| !value.is_null() && *value != "");
    }

    let change = |change: &rpc::FieldChange| json!({"path": change.path, "before": given(&change.before), "after": given(&change.after)});
    let fields = json!({"uid": record.uid, "revision": record.revision, "time": Timestamp::from_millis(record.time_ms),
        "action": action(record), "by": author(record, &key.namespace), "origin": origin, "undoable": record.kept,
        "changes": Value::from_iter(record.changes.iter().map(change)), "omitted": record.omitted});
    with_key(&key, fields)
}

/// Returns what `-o json` prints. `docs/reference/history.md` describes the fields.
pub fn value(history: &HistoryResponse) -> Value {
    let time = Timestamp::from_millis;
    let gap = |gap: &rpc::Period| json!({"from": time(gap.from_ms), "to": time(gap.to_ms)});
    json!({
        "records": Value::from_iter(history.records.iter().map(record_value)),
        "hasMore": history.has_more,
        "server": history.server,
        "since": (history.since_ms > 0).then(|| time(history.since_ms)),
        "gaps": Value::from_iter(history.gaps.iter().map(gap)),
        "problem": given(&history.problem),
    })
}
