//! Checks an update against the fields that the table of types marks as `immutable`.
use crate::{
    Causes, Document,
    type_table::{Constraint, FieldType, Schema},
};
use sampan_api::kinds;
use std::{collections::HashMap, sync::OnceLock};

/// Adds the immutable fields in which two objects differ. Both have their defaults.
pub fn check_change(stored: &Document, next: &Document, causes: &mut Causes) {
    let paths = immutable_fields(&stored.kind).iter();
    for path in paths.filter(|path| !stored.is_custom() && stored.at(path) != next.at(path)) {
        causes.immutable(path, ": delete the object and create it again");
    }
}

/// Returns the paths of the immutable fields of a built-in kind.
fn immutable_fields(kind: &str) -> &'static [String] {
    static BY_KIND: OnceLock<HashMap<&str, Vec<String>>> = OnceLock::new();
    let by_kind = BY_KIND.get_or_init(|| {
        let of_kind = |kind| Some((kind, paths(*Schema::get().by_name.get(kind)?)));
        kinds::all().iter().map(|info| info.kind).filter_map(of_kind).collect()
    });
    by_kind.get(kind).map_or(&[], Vec::as_slice)
}

/// Does not enter lists, whose items have no fixed place.
fn paths(of: usize) -> Vec<String> {
    let mut found = Vec::new();
    for field in &Schema::get().types()[of].fields {
        let is_mark = |(_, one): &(_, _)| matches!(one, Constraint::Immutable);
        if field.constraints.iter().any(is_mark) {
            found.push(field.name.to_owned());
        } else if let FieldType::Struct(inner) = field.value {
            found.extend(paths(inner).iter().map(|rest| format!("{}.{rest}", field.name)));
        }
    }
    found
}
