//! `get`: lists objects, and watches them with `-w`.
use crate::targets::{self, Scope, Target, TargetArgs};
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::KindInfo;
use sampan_manifests::doc::Doc;
use sampan_output::{
    Table,
    formats::{
        Format,
        merged::{self, Rank, SortKey},
        table::{self, TableOptions},
    },
    terminal,
};
use sampan_printers::{Moment, jsonpath};
use sampan_session::{ContextSelection, Session, WatchEvent, dormant, failure::ErrorTracker};
use std::collections::{BTreeSet, HashMap};

const EXAMPLES: &str = "Examples:
  sampan get pods
  sampan get po,deploy -A -o wide
  sampan get deploy/web -o yaml
  sampan get deploy --contexts east,west
  sampan get pods -l app=web --sort-by=.spec.nodeName -w
  sampan get pods -o jsonpath='{range .items[*]}{.metadata.name}{\"\\n\"}{end}'
  sampan get pods -o custom-columns=NAME:.metadata.name,IP:.status.podIP
  sampan get peers -o wide                    # connections between nodes";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct GetArgs {
    #[command(flatten)]
    pub which: TargetArgs,
    /// List the requested objects across all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Selector (field query) to filter on, as in status.phase=Running,spec.nodeName!=n1
    #[arg(long)]
    field_selector: Option<String>,
    /// Output format: wide, yaml, json, name, jsonpath=…, go-template=…, custom-columns=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
    /// Don't print headers
    #[arg(long)]
    no_headers: bool,
    /// Show all labels as the last column
    #[arg(long)]
    show_labels: bool,
    /// Keep metadata.managedFields in YAML and JSON
    #[arg(long)]
    show_managed_fields: bool,
    /// Prefix each name with its resource type
    #[arg(long)]
    show_kind: bool,
    /// Comma-separated labels to present as columns
    #[arg(short = 'L', long, value_name = "KEY", value_delimiter = ',')]
    label_columns: Vec<String>,
    /// Sort the list by this field, as in .metadata.creationTimestamp
    #[arg(long, value_name = "PATH", value_parser = SortBy::parse)]
    sort_by: Option<SortBy>,
    /// After listing the requested objects, watch for changes
    #[arg(short = 'w', long)]
    watch: bool,
    /// Watch for changes to the requested objects, without listing first
    #[arg(long)]
    watch_only: bool,
    /// Output the event type when watching: ADDED, MODIFIED or DELETED
    #[arg(long)]
    output_watch_events: bool,
    /// Return exit code 0 if the requested object does not exist
    #[arg(long)]
    ignore_not_found: bool,
    #[command(flatten)]
    pub contexts: ContextSelection,
}

/// The path of `--sort-by`, with its text for errors.
#[derive(Clone, Debug)]
struct SortBy {
    text: String,
    path: jsonpath::Path,
}

impl SortBy {
    fn parse(text: &str) -> Result<Self, jsonpath::ParseError> {
        Ok(SortBy {
            text: text.to_owned(),
            path: jsonpath::Path::parse(text)?,
        })
    }

    fn key(&self, doc: &Doc) -> SortKey {
        self.path.find(&doc.value).first().map(|value| (*value).clone())
    }

    fn sort(&self, docs: &mut [Doc]) {
        docs.sort_by_cached_key(|doc| Rank::of(self.key(doc).as_ref()));
    }

    /// Checks that some object of a list has the field, unless the list is empty.
    fn check(&self, docs: &[Doc]) -> Result<()> {
        if docs.is_empty() || docs.iter().any(|doc| self.key(doc).is_some()) {
            return Ok(());
        }
        let message = format!(
            "couldn't find any field with path {:?} in the list of objects",
            self.text
        );
        // The objects of another context may have it.
        if merged::is_active() {
            terminal::warn(&message);
            return Ok(());
        }
        bail!("{message}: `sampan explain` lists the fields")
    }
}

pub async fn run(args: &GetArgs, session: &Session) -> Result<()> {
    // Peers are not objects: the nodes report them.
    if let [peers] = args.which.args.as_slice()
        && matches!(peers.as_str(), "peers" | "peer")
    {
        return super::peers::run(&args.output.clone().unwrap_or_default(), args.no_headers, session).await;
    }

    let mut scope = args.which.scope(args.all_namespaces);
    scope.fields = args.field_selector.clone().unwrap_or_default();
    scope.check()?;

    let targets = args.which.targets(session)?;
    if args.all_namespaces
        && args.which.files.filename.is_empty()
        && targets.iter().any(|(target, _)| target.name.is_some())
    {
        bail!("a resource cannot be retrieved by name across all namespaces: use -n NAMESPACE instead of -A");
    }

    if args.watch || args.watch_only {
        return watch(args, scope, &targets, session).await;
    }

    let mut errors = ErrorTracker::default();
    let mut groups: Vec<(&'static KindInfo, Vec<Doc>)> = Vec::new();
    for (target, namespace) in &targets {
        let found = match &target.name {
            Some(_) if !(scope.labels.is_empty() && scope.fields.is_empty()) => {
                bail!("name cannot be provided when a selector is specified")
            }
            Some(name) => match session.get(&targets::key(target.kind, namespace, name)).await {
                Ok(doc) => vec![doc],
                Err(error) if args.ignore_not_found && sampan_session::failure::is_not_found(&error) => Vec::new(),
                Err(error) => {
                    errors.fail(&error);
                    Vec::new()
                }
            },
            None => errors
                .note(session.list(&scope.selection(target.kind, session)).await)
                .map_or(vec![], |l| l.objects),
        };
        match groups.last_mut() {
            Some((kind, docs)) if *kind == target.kind => docs.extend(found),
            _ => groups.push((target.kind, found)),
        }
    }

    if let Some(sort_by) = &args.sort_by {
        groups.iter_mut().for_each(|(_, docs)| sort_by.sort(docs));
    }
    // After an error, "No resources found" would be misleading.
    if errors.failed() && groups.iter().all(|(_, docs)| docs.is_empty()) {
        return errors.finish();
    }

    let single = matches!(targets.as_slice(), [(Target { name: Some(_), .. }, _)]);
    show(args, groups, single, session).await?;
    errors.finish()
}

async fn show(
    args: &GetArgs,
    groups: Vec<(&'static KindInfo, Vec<Doc>)>,
    single: bool,
    session: &Session,
) -> Result<()> {
    let format = args.output.clone().unwrap_or_default();
    if !format.is_table() {
        let docs = groups.into_iter().flat_map(|(_, docs)| docs);
        let docs = Vec::from_iter(docs.map(|doc| args.visible(doc)));
        // As in kubectl, a named object is no list.
        if let Some(sort_by) = args.sort_by.as_ref().filter(|_| !single) {
            sort_by.check(&docs)?;
        }
        match docs.as_slice() {
            [] if single && !merged::is_active() => {}
            [only] if single && !merged::is_active() => print!("{}", format.one(only)?),
            docs => merged::list(&format, docs, !args.no_headers, args.sort_keys(docs))?,
        }
        return Ok(());
    }

    if let Some(sort_by) = &args.sort_by {
        // As in kubectl, a table of one row needs no order.
        for (_, docs) in groups.iter().filter(|(_, docs)| docs.len() > 1) {
            sort_by.check(docs)?;
        }
    }

    let mut first = true;
    for (kind, docs) in groups.iter().filter(|(_, docs)| !docs.is_empty()) {
        if !std::mem::take(&mut first) && !merged::is_active() {
            println!();
        }
        let mut table_options = args.table_options(&format, groups.len() > 1, kind);
        if table_options.wide {
            table_options.asleep = asleep(docs, session).await;
        }
        let mut table = listing(kind, docs, &table_options, Moment::now());
        merged::table(&mut table, !args.no_headers, args.sort_keys(docs));
    }

    if first && !single {
        let namespaced = groups.iter().any(|(kind, _)| kind.namespaced);
        terminal::note_no_resources((namespaced && !args.all_namespaces).then_some(session.namespace.as_str()));
    }
    Ok(())
}

/// Returns whether each running dormant pod sleeps, by its uid.
async fn asleep(docs: &[Doc], session: &Session) -> HashMap<String, String> {
    let pods: Vec<&Doc> = docs.iter().filter(|doc| dormant::node_of(doc).is_some()).collect();
    let namespace = match pods.first().map(|pod| pod.namespace()) {
        None => return HashMap::new(),
        Some(first) if pods.iter().all(|pod| pod.namespace() == first) => first,
        Some(_) => "",
    };
    let nodes: BTreeSet<String> = docs.iter().filter_map(dormant::node_of).map(str::to_owned).collect();
    let found = dormant::list(namespace.to_owned(), Vec::from_iter(nodes), session).await;
    let found = found.inspect_err(|error| terminal::warn(&format!("cannot tell which pods sleep: {error:#}")));
    let found = found.unwrap_or_default();
    terminal::warn_of(&found.problems);
    let cell = |uid: &str| {
        found
            .asleep
            .get(uid)
            .map_or_else(|| "<unknown>".to_owned(), bool::to_string)
    };
    pods.iter().map(|pod| (pod.uid().to_owned(), cell(pod.uid()))).collect()
}

impl GetArgs {
    /// Returns an object as it is printed.
    fn visible(&self, doc: Doc) -> Doc {
        let doc = doc.with_policy_annotation();
        match self.output {
            Some(Format::Yaml | Format::Json) if !self.show_managed_fields => doc.without_managed_fields(),
            _ => doc,
        }
    }

    fn sort_keys(&self, docs: &[Doc]) -> Vec<SortKey> {
        let keys = |sort_by: &SortBy| docs.iter().map(|doc| sort_by.key(doc)).collect::<Vec<_>>();
        self.sort_by.as_ref().map(keys).unwrap_or_default()
    }

    fn table_options(&self, format: &Format, several: bool, kind: &KindInfo) -> TableOptions {
        TableOptions {
            wide: *format == Format::Wide,
            namespace: self.all_namespaces && kind.namespaced,
            no_headers: self.no_headers,
            show_labels: self.show_labels,
            label_columns: self.label_columns.clone(),
            show_kind: several || self.show_kind,
            events: self.output_watch_events && (self.watch || self.watch_only),
            colours: terminal::colours(),
            asleep: HashMap::new(),
        }
    }
}

/// Returns a table of objects of one kind.
fn listing(kind: &KindInfo, docs: &[Doc], table_options: &TableOptions, now: Moment) -> Table {
    let mut table = table::for_kind(kind, table_options);
    for doc in docs {
        table.row(table::cells(doc, "", table_options, now));
    }
    table
}

/// Prints the changes of a watch.
struct Lines {
    format: Format,
    table_options: TableOptions,
    table: Table,
    headers: bool,
}

async fn watch(args: &GetArgs, mut scope: Scope, targets: &[(Target, String)], session: &Session) -> Result<()> {
    let [(target, namespace)] = targets else {
        bail!("you may only specify a single resource type or object to watch");
    };
    if args.sort_by.is_some() && args.watch_only {
        bail!("--sort-by and --watch-only cannot be used together");
    }

    let mut session = session.clone();
    if let Some(name) = &target.name {
        session.namespace.clone_from(namespace);
        // With --ignore-not-found, the object may be created later.
        if !args.ignore_not_found {
            session.get(&targets::key(target.kind, namespace, name)).await?;
        }
        let comma = if scope.fields.is_empty() { "" } else { "," };
        scope.fields = format!("{}{comma}metadata.name={name}", scope.fields);
    }

    let selection = scope.selection(target.kind, &session);
    let revision = if args.watch_only {
        merged::listed();
        session.list(&selection).await?.revision
    } else {
        0
    };

    let format = args.output.clone().unwrap_or_default();
    let table_options = args.table_options(&format, false, target.kind);
    let mut lines = Lines {
        table: table::for_kind(target.kind, &table_options),
        headers: !table_options.no_headers,
        format,
        table_options,
    };

    let mut watcher = session.watch(selection, revision);
    let mut gathered: Option<Vec<Doc>> = (!args.watch_only).then(Vec::new);
    loop {
        let (event, doc) = match watcher.next().await? {
            WatchEvent::Added(doc) => ("ADDED", args.visible(doc)),
            WatchEvent::Modified(doc) => ("MODIFIED", args.visible(doc)),
            WatchEvent::Deleted(doc) => ("DELETED", args.visible(doc)),
            WatchEvent::Restarted => continue,
            WatchEvent::Synced(_) => {
                if let Some(mut docs) = gathered.take() {
                    args.sort_by.iter().for_each(|sort_by| sort_by.sort(&mut docs));
                    let added: Vec<_> = docs.iter().map(|doc| ("ADDED", doc)).collect();
                    lines.print(&added, args.sort_keys(&docs))?;
                    merged::listed();
                }
                continue;
            }
        };
        match &mut gathered {
            Some(docs) => docs.push(doc),
            None => lines.print(&[(event, &doc)], Vec::new())?,
        }
    }
}

impl Lines {
    fn print(&mut self, changes: &[(&str, &Doc)], keys: Vec<SortKey>) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        if self.format.is_table() {
            let now = Moment::now();
            for (event, doc) in changes {
                self.table.row(table::cells(doc, event, &self.table_options, now));
            }
            merged::table(&mut self.table, std::mem::take(&mut self.headers), keys);
        } else {
            for (event, doc) in changes {
                self.object(event, doc)?;
            }
        }
        terminal::flush();
        Ok(())
    }

    fn object(&mut self, event: &str, doc: &Doc) -> Result<()> {
        let shown = if self.table_options.events {
            Doc {
                kind: doc.kind,
                value: serde_json::json!({"type": event, "object": doc.value}),
            }
        } else {
            doc.clone()
        };
        match &self.format {
            Format::Yaml => println!("{}---", merged::one(&self.format, &shown)?),
            Format::Template(_) => println!("{}", merged::one(&self.format, &shown)?),
            format => merged::object(format, &shown, std::mem::take(&mut self.headers))?,
        }
        Ok(())
    }
}

#[cfg(test)]
mod table_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::cmp::Ordering;

    #[test]
    fn sorting_knows_numbers_and_quantities() {
        let order = |a: Value, b: Value| Rank::of(Some(&a)).cmp(&Rank::of(Some(&b)));
        assert_eq!(order(json!(9), json!(10)), Ordering::Less);
        assert_eq!(order(json!("64Mi"), json!("1Gi")), Ordering::Less);
        assert_eq!(order(json!("b"), json!("a")), Ordering::Greater);
        assert!(Rank::of(None) < Rank::of(Some(&json!(1))));
        // As text, "1a" would be after "10" and before "2", which is before "10".
        assert_eq!(order(json!("2"), json!("1a")), Ordering::Less);
    }
}
