//! `plugin list` and `plugin describe`.
use crate::targets;
use anyhow::Result;
use sampan_api::{Key, plugin, rpc, views::Event};
use sampan_kinds::event::last_seen;
use sampan_manifests::doc::Doc;
use sampan_output::{
    formats::{
        Format,
        table::{self, TableOptions},
    },
    terminal,
};
use sampan_printers::Moment;
use sampan_session::Session;
use std::collections::BTreeMap;

/// Reason of the events that nodes report when a plugin fails.
const FAILED: &str = "PluginFailed";

/// Maximum number of nodes in the column FAILED ON.
const NAMED: usize = 3;

pub async fn list(output: Option<Format>, session: &Session) -> Result<()> {
    let kind = targets::kind("plugins")?;
    let docs = targets::Scope::default().list(kind, session).await?;
    let format = output.unwrap_or_default();
    if !format.is_table() {
        print!("{}", format.many(&docs, true)?);
        return Ok(());
    }
    let table_options = TableOptions {
        wide: format == Format::Wide,
        colours: terminal::colours(),
        ..TableOptions::default()
    };
    let events = rpc::Selection::of("events").with_fields(format!("involvedObject.kind={}", kind.kind));
    let events = session.list(&events).await?.objects;
    let now = Moment::now();
    let mut lines = table::for_kind(kind, &table_options).with("FAILED ON");
    for doc in &docs {
        let mut cells = table::cells(doc, "", &table_options, now);
        cells.push(failed_on(doc, &events, now));
        lines.row(cells);
    }
    print!("{}", lines.to_text(true));
    Ok(())
}

/// Returns the nodes on which a plugin has failed since its last change, and the age of the last failure.
fn failed_on(plugin: &Doc, events: &[Doc], now: Moment) -> String {
    let is_of_it = |event: &&Doc| {
        let view = Event::new(&event.value);
        view.involved_object().name() == plugin.name()
            && view.involved_object().uid() == plugin.uid()
            && view.reason() == FAILED
            && event.revision() > plugin.revision()
    };

    let mut nodes: BTreeMap<&str, &str> = BTreeMap::new();
    for event in events.iter().filter(is_of_it) {
        let at = last_seen(&event.value);
        let node = Event::new(&event.value).source().host();
        let last = nodes.entry(node).or_insert(at);
        *last = at.max(*last);
    }
    // Events without a host are from the control plane, whose failures are in the phase.
    nodes.remove("");

    let Some(last) = nodes.values().max() else {
        return "<none>".to_owned();
    };
    let named: Vec<&str> = nodes.keys().copied().take(NAMED).collect();
    let more = match nodes.len() - named.len() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    format!("{}{more} ({} ago)", named.join(","), now.since(last))
}

pub async fn describe(name: &str, session: &Session) -> Result<()> {
    let mut client = session.plugins();
    let figures = session
        .once(client.describe(rpc::PluginRequest { name: name.to_owned() }))
        .await?;
    let doc = match figures.object.as_ref().filter(|object| !object.json.is_empty()) {
        Some(object) => Doc::from_message(object)?,
        None => session.get(&Key::new(plugin::RESOURCE, "", name)).await?,
    };
    let mut related = crate::commands::describe::related(&doc, true, session).await?;
    // Servers have no statistics of plugins that run on nodes; their failures are in the events.
    related.figures = (!sampan_dashboard::runs_on_nodes(&doc)).then_some(figures);
    print!("{}", sampan_output::describe::describe(&doc, &related, Moment::now()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn nodes_are_named_since_the_plugin_changed() {
        let doc = |value: Value| Doc::new(value).unwrap();
        let plugin = doc(
            json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": "routes", "uid": "u",
            "resourceVersion": "10"}}),
        );
        let event = |node: &str, revision: u32, seconds: u32, uid: &str| {
            doc(
                json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": "e", "resourceVersion": revision.to_string()},
                "reason": "PluginFailed", "source": {"component": "kubelet", "host": node}, "involvedObject": {"kind": "Plugin",
                "name": "routes", "uid": uid}, "lastTimestamp": format!("2026-03-01T11:59:{seconds:02}Z")}),
            )
        };
        let now = Moment::parse("2026-03-01T12:00:00Z").unwrap();
        let mut events = vec![
            event("old", 9, 50, "u"),
            event("n1", 11, 50, "other"),
            event("", 12, 50, "u"),
        ];
        assert_eq!(failed_on(&plugin, &events, now), "<none>");
        events.extend([
            event("n2", 11, 55, "u"),
            event("n1", 12, 40, "u"),
            event("n1", 13, 30, "u"),
        ]);
        assert_eq!(failed_on(&plugin, &events, now), "n1,n2 (5s ago)");
        events.extend(["n3", "n4", "n5"].map(|node| event(node, 14, 20, "u")));
        assert_eq!(failed_on(&plugin, &events, now), "n1,n2,n3 and 2 more (5s ago)");
    }
}
