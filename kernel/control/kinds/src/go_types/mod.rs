//! Kubernetes' objects as Go's types hold them. These types read only some JSON, and do not tell an absent field from one
//! with a zero value, so a client writes back other JSON than it has read.
mod check;
mod equivalence;
mod normalize;
pub mod table;

pub(crate) use check::{check, check_status};
pub use equivalence::{align, keep_status};
pub(crate) use equivalence::{align_document, is_same_template, keep_stored};
pub(crate) use normalize::normalize;

use crate::Document;
use sampan_api::KindInfo;
use table::{Field, Table};

/// Returns false for the kinds that Kubernetes does not have.
pub(crate) fn has_type(kind: &KindInfo) -> bool {
    Table::get().find(kind.api_version, kind.kind).is_some()
}

/// Returns the fields of a document's kind, without the metadata. Custom kinds and Sampan's own have none.
fn fields_of(document: &Document) -> impl Iterator<Item = (&'static str, Field)> + use<> {
    let message = Table::get().find(&document.api_version, &document.kind);
    let fields = message.into_iter().flat_map(|message| &message.fields);
    fields.filter_map(|field| Some((field.name.filter(|name| *name != "metadata")?, *field)))
}

fn status_of(api_version: &str, kind: &str) -> Option<Field> {
    let table = Table::get();
    table.field(table.find(api_version, kind)?, "status").copied()
}
