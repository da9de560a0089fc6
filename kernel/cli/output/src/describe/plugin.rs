//! Description of a plugin: spec, status, and statistics of its calls.
use super::{Related, generic, page::Page};
use crate::progress::size;
use sampan_api::{
    plugin::{BUILTIN, ROLLED_BACK, World},
    rpc::PluginFigures,
    views::{Plugin, PluginStatus},
};
use sampan_manifests::{doc::Doc, yaml};
use sampan_printers::columns::{or_else, or_none};
use serde_json::Value;

pub fn describe(doc: &Doc, related: &Related, page: &mut Page) {
    let plugin = Plugin::new(&doc.value);
    let spec = plugin.spec();
    let is_rolled_back = spec.rolled_back() == Some(true);

    page.field(0, "Name", doc.name());
    page.metadata(doc);
    page.field(0, "World", spec.world());
    page.field(0, "Slot", spec.slot());
    page.field(0, "Mode", if is_rolled_back { ROLLED_BACK } else { spec.mode() });
    page.field_if(0, "Image", spec.image());
    page.field_if(0, "Image Digest", plugin.status().image_digest());
    page.field(0, "Digest", spec.digest());

    grants(plugin, page);
    config(spec.config(), page);
    status(plugin.status(), page);

    // `plugin describe` brings figures. `describe plugin` shows every field instead, as kubectl does.
    match &related.figures {
        Some(figures) => self::figures(figures, page),
        None => generic::fields(doc, page),
    }
}

fn grants(plugin: Plugin<'_>, page: &mut Page) {
    let spec = plugin.spec();
    let is_built_in = plugin.metadata().annotations().get(BUILTIN) == Some(spec.digest());
    if spec.grants().is_empty() && is_built_in && spec.world() == World::Controller.as_str() {
        page.field(0, "Grants", "everything, Secrets included");
    } else {
        page.list(0, "Grants", spec.grants().iter().map(str::to_owned));
    }
}

fn config(config: &Value, page: &mut Page) {
    if config.is_null() {
        return page.field(0, "Config", "<none>");
    }

    page.head(0, "Config");
    let text = yaml::to_text(config).unwrap_or_else(|_| config.to_string());
    text.lines().for_each(|line| page.line(1, line));
}

fn status(status: PluginStatus<'_>, page: &mut Page) {
    page.head(0, "Component");
    page.field(1, "Name", or_none(status.name()));
    page.field(1, "Version", or_none(status.version()));
    page.field(1, "Summary", or_none(status.summary()));
    page.field(1, "Size", size(status.size().unwrap_or(0).unsigned_abs()));

    page.field(0, "Phase", or_else(status.phase(), "Pending"));
    page.field_if(0, "Message", status.message());
    for condition in status.conditions() {
        page.field_if(0, condition.type_(), condition.message());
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
        let share = format!("{} of {} decisions differed", figures.differed, figures.compared);
        page.field(1, "As Shadow", share);
    }

    if !figures.history.is_empty() {
        page.head(0, "History");
        figures.history.iter().for_each(|line| page.line(1, line));
    }
}
