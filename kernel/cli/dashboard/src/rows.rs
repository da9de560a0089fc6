//! Objects as rows of the page's tables: the cells of `get -o wide`, and what links objects. A row is much smaller than its object.
use crate::plugins;
use sampan_api::{
    KindInfo,
    plugin::ROLLED_BACK,
    pod_model::well_known,
    storage,
    views::{CronJob, Event, Plugin},
};
use sampan_kinds::event::last_seen;
use sampan_manifests::{
    custom_kinds,
    doc::{AnyObject, Doc, plain},
};
use sampan_printers::{
    Moment,
    columns::{Column, standard},
};
use serde_json::{Value, json};

/// Columns that the page leaves out. Every row has its name anyway.
const HIDDEN: &[&str] = &[
    "NAME",
    "NOMINATED NODE",
    "READINESS GATES",
    "SUBOBJECT",
    "FIRST SEEN",
    "SOURCE",
    "CONTAINERS",
    "SELECTOR",
    "KERNEL-VERSION",
    "CONTAINER-RUNTIME",
    "VOLUMEATTRIBUTESCLASS",
];

/// A column of claims that kubectl lacks.
static LAST_BACKUP: Column = standard("LAST BACKUP", |claim, _| {
    let time = AnyObject::new(claim)
        .metadata()
        .annotations()
        .get(well_known::LAST_BACKUP);
    time.unwrap_or("<none>").to_owned()
});

fn built_in(kind: &KindInfo) -> impl Iterator<Item = &'static Column> {
    let of_kubectl = sampan_kinds::columns(kind, true).filter(|column| !HIDDEN.contains(&column.name));
    of_kubectl.chain((kind.resource == storage::CLAIMS).then_some(&LAST_BACKUP))
}

/// Returns the names of a kind's columns.
pub fn headers(kind: &KindInfo) -> Value {
    match custom_kinds::details(kind) {
        Some(custom) => custom.columns.iter().map(|column| column.name.to_uppercase()).collect(),
        None => built_in(kind).map(|column| column.name).collect(),
    }
}

/// Returns a cell in a form that stays true until the object changes: an age is a time, from which the page counts.
fn lasting(doc: &Doc, column: &str, cell: String) -> String {
    match (doc.built_in_kind(), column) {
        (_, "AGE") => doc.object().created().to_owned(),
        ("Event", "LAST SEEN") => last_seen(&doc.value).to_owned(),
        ("CronJob", "LAST SCHEDULE") => {
            let time = CronJob::new(&doc.value).status().last_schedule_time();
            time.unwrap_or_default().to_owned()
        }
        ("", "OLDEST BACKUP") => {
            let time = doc.object().status()["oldestBackupTime"].as_str();
            time.unwrap_or("<none>").to_owned()
        }
        ("Pod", "RESTARTS") => cell.split(' ').next().unwrap_or_default().to_owned(),
        _ => cell,
    }
}

fn cells(doc: &Doc, now: Moment) -> Vec<String> {
    let Some(custom) = custom_kinds::details(doc.kind) else {
        let cell = |column: &Column| lasting(doc, column.name, (column.cell)(&doc.value, now));
        return built_in(doc.kind).map(cell).collect();
    };
    let all = custom.columns.iter().zip(custom.columns.cells(&doc.value, now));
    all.map(|(column, cell)| lasting(doc, &column.name.to_uppercase(), plain(&cell)))
        .collect()
}

/// Returns the row of an object.
pub fn of(doc: &Doc, now: Moment) -> Value {
    let mut row = json!({"uid": doc.uid(), "namespace": doc.namespace(), "name": doc.name(), "revision": doc.revision(),
        "cells": cells(doc, now), "problem": sampan_health::of(doc)});
    match doc.built_in_kind() {
        "Event" => row["about"] = Event::new(&doc.value).involved_object().json().clone(),
        "Plugin" => row["plugin"] = plugin(doc),
        _ => {}
    }
    if let Some(node) = sampan_session::dormant::node_of(doc) {
        row["dormantOn"] = node.into();
    }
    row
}

fn plugin(doc: &Doc) -> Value {
    let plugin = Plugin::new(&doc.value);
    let spec = plugin.spec();
    let mode = if spec.rolled_back() == Some(true) {
        ROLLED_BACK
    } else {
        spec.mode()
    };
    let is_switching = mode == "Active" && doc.object().condition("Active").status() == "False";

    json!({"slot": spec.slot(), "world": spec.world(), "mode": mode, "switching": is_switching,
        "version": plugin.status().version(), "onNodes": plugins::runs_on_nodes(doc)})
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_manifests::doc::list;

    #[test]
    fn a_pod_has_a_cell_for_each_column() {
        let created = "2026-03-01T12:00:00Z";
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web-5d-x", "creationTimestamp": created}});
        let pod = Doc::new(pod).unwrap();
        let row = of(&pod, Moment::now());
        assert_eq!(
            headers(pod.kind),
            json!(["READY", "STATUS", "RESTARTS", "AGE", "IP", "NODE"])
        );
        assert_eq!(list(&row, "/cells").len(), 6);
        assert_eq!(row["cells"][3], created);
    }
}
