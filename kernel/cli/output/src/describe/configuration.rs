//! Descriptions of config maps, secrets and namespaces.
use super::{Related, limits, page::Page};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use sampan_api::{
    service_account::SECRET_TYPE,
    views::{ConfigMap, Namespace, NamespaceCondition, Secret},
};
use sampan_manifests::doc::Doc;

/// Adds name, namespace, labels and annotations.
pub fn heading(doc: &Doc, page: &mut Page) {
    page.name(doc);
    page.labels_and_annotations(doc);
}

pub fn config_map(doc: &Doc, page: &mut Page) {
    let map = ConfigMap::new(&doc.value);
    heading(doc, page);

    page.line(0, "\nData\n====");
    for (key, value) in map.data().iter() {
        page.line(0, format_args!("{key}:\n----\n{}\n", value.replace('\t', "    ")));
    }

    page.line(0, "\nBinaryData\n====");
    for (key, value) in map.binary_data().iter() {
        page.line(0, format_args!("{key}: {} bytes", decoded(value).len()));
    }
    page.line(0, "");
}

/// Shows the keys and sizes of a secret, and no value except the token of a ServiceAccount, which kubectl shows too.
pub fn secret(doc: &Doc, page: &mut Page) {
    let secret = Secret::new(&doc.value);
    heading(doc, page);

    page.line(0, format_args!("\nType:  {}\n\nData\n====", secret.type_()));
    for (key, value) in secret.data().iter() {
        if key == "token" && secret.type_() == SECRET_TYPE {
            page.field(0, key, String::from_utf8_lossy(&decoded(value)));
        } else {
            page.field(0, key, format_args!("{} bytes", decoded(value).len()));
        }
    }
}

fn decoded(value: &str) -> Vec<u8> {
    STANDARD.decode(value.trim()).unwrap_or_default()
}

pub fn namespace(doc: &Doc, related: &Related, page: &mut Page) {
    let phase = match doc.metadata().deletion_timestamp() {
        None => Namespace::new(&doc.value).status().phase(),
        Some(_) => "Terminating",
    };

    heading(doc, page);
    page.field(0, "Status", phase);
    page.conditions(doc, &[NamespaceCondition::LAST_TRANSITION_TIME.name]);
    limits::of_namespace(related, page);
}
