//! Descriptions of roles and bindings.
use super::{configuration::heading, page::Page};
use crate::{
    commands::auth::{RULE_HEADERS, rule_rows},
    doc::{Doc, list},
};

pub fn role(doc: &Doc, page: &mut Page) {
    heading(doc, page);
    page.head(0, "PolicyRule");
    page.table(1, &RULE_HEADERS, rule_rows(list(&doc.value, "/rules").iter()));
}

pub fn binding(doc: &Doc, page: &mut Page) {
    heading(doc, page);
    page.head(0, "Role");
    page.field(1, "Kind", doc.text("/roleRef/kind"));
    page.field(1, "Name", doc.text("/roleRef/name"));
    page.head(0, "Subjects");
    let rows = list(&doc.value, "/subjects").iter().map(|subject| {
        let cell = |field: &str| subject[field].as_str().unwrap_or_default().to_owned();
        vec![cell("kind"), cell("name"), cell("namespace")]
    });
    page.table(1, &["Kind", "Name", "Namespace"], rows);
}
