//! Description of a plugin: spec, status, and statistics of its calls.
use super::{Related, generic, page::Page};
use crate::progress::size;
use sampan_api::{
    plugin::{BUILTIN, ROLLED_BACK, World},
    rpc::PluginFigures,
};
use sampan_manifests::{
    doc::{Doc, list, number, plain, text},
    yaml,
};
use sampan_printers::columns::{or_else, or_none};

pub fn describe(doc: &Doc, related: &Related, page: &mut Page) {
    page.field(0, "Name", doc.name());
    page.metadata(doc);
    page.field(0, "World", doc.text("/spec/world"));
    page.field(0, "Slot", doc.text("/spec/slot"));
    let rolled_back = (doc.value["spec"]["rolledBack"] == true).then_some(ROLLED_BACK);
    page.field(0, "Mode", rolled_back.unwrap_or(doc.text("/spec/mode")));
    page.field_if(0, "Image", doc.text("/spec/image"));
    page.field_if(0, "Image Digest", doc.text("/status/imageDigest"));
    page.field(0, "Digest", doc.text("/spec/digest"));
    let is_built_in = doc.value["metadata"]["annotations"][BUILTIN] == doc.text("/spec/digest");
    match list(&doc.value, "/spec/grants") {
        [] if is_built_in && doc.text("/spec/world") == World::Controller.as_str() => {
            page.field(0, "Grants", "everything, Secrets included");
        }
        grants => page.list(0, "Grants", grants.iter().map(plain)),
    }
    match doc.at("/spec/config") {
        config if config.is_null() => page.field(0, "Config", "<none>"),
        config => {
            page.head(0, "Config");
            let text = yaml::to_text(config).unwrap_or_else(|_| config.to_string());
            text.lines().for_each(|line| page.line(1, line));
        }
    }
    page.head(0, "Component");
    page.field(1, "Name", or_none(doc.text("/status/name")));
    page.field(1, "Version", or_none(doc.text("/status/version")));
    page.field(1, "Summary", or_none(doc.text("/status/summary")));
    page.field(1, "Size", size(number(&doc.value, "/status/size").unsigned_abs()));
    page.field(0, "Phase", or_else(doc.text("/status/phase"), "Pending"));
    page.field_if(0, "Message", doc.text("/status/message"));
    for condition in list(&doc.value, "/status/conditions") {
        let (kind, message) = (text(condition, "/type"), text(condition, "/message"));
        page.field_if(0, kind, message);
    }
    // `plugin describe` brings figures. `describe plugin` shows every field instead, as kubectl does.
    match &related.figures {
        Some(figures) => self::figures(figures, page),
        None => generic::fields(doc, page),
    }
}

fn figures(figures: &PluginFigures, page: &mut Page) {
    page.head(0, "Figures");
    page.field(1, "Calls", figures.calls);
    page.field(1, "Traps", figures.traps);
    page.field(1, "Call p50", format_args!("{} µs", figures.p50_micros));
    page.field(1, "Call p99", format_args!("{} µs", figures.p99_micros));
    page.field(1, "Memory", size(figures.memory_bytes));
    page.field(1, "Synced Revision", figures.synced_revision);
    if figures.compared > 0 {
        let (compared, differed) = (figures.compared, figures.differed);
        page.field(
            1,
            "As Shadow",
            format_args!("{differed} of {compared} decisions differed"),
        );
    }
    if !figures.history.is_empty() {
        page.head(0, "History");
        figures.history.iter().for_each(|line| page.line(1, line));
    }
}
