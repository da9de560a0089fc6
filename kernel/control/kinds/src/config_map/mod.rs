//! ConfigMaps.
#[cfg(test)]
pub(crate) mod tests;

use crate::{Causes, Document, FieldValue, Strategy};
use sampan_api::views::{self, ConfigMap};
use sampan_printers::columns::{AGE, NAME, standard};
use serde_json::Map;

/// Kubernetes' limit of the values of a ConfigMap or Secret.
const MAX_BYTES: usize = 1 << 20;

pub(crate) const CONFIG_MAP: Strategy = Strategy {
    kinds: &["ConfigMap"],
    validate,
    validate_client: |_, map, causes| check_size(map.get(ConfigMap::DATA), map.get(ConfigMap::BINARY_DATA), causes),
    normalize: |map| join_lines(map, ConfigMap::BINARY_DATA.name),
    check_immutable,
    admit: crate::nginx_settings::admit_config_map,
    columns: &[
        NAME,
        standard("DATA", |o, _| {
            let map = ConfigMap::new(o);
            (map.data().len() + map.binary_data().len()).to_string()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(map: &Document, causes: &mut Causes) {
    causes.data_keys(map, [ConfigMap::BINARY_DATA.name, ConfigMap::DATA.name]);
    for key in map.get(ConfigMap::DATA).keys() {
        if map.get(ConfigMap::BINARY_DATA).contains_key(key) {
            causes.add(format!("data.{key}"), "is in binaryData, too");
        }
    }
}

/// Checks the size of the values in a field with texts and in one with base64.
pub(crate) fn check_size<'a>(texts: views::Map<'a, &'a str>, encoded: views::Map<'a, &'a str>, causes: &mut Causes) {
    let decoded = encoded.values().map(|text| text.trim_end_matches('=').len() * 3 / 4);
    let bytes: usize = texts.values().map(str::len).chain(decoded).sum();
    causes.add_if(bytes > MAX_BYTES, "data", "has more than 1 MiB");
}

/// Removes the line breaks from values in base64, which `base64` writes and Kubernetes ignores.
pub(crate) fn join_lines(object: &mut Document, field: &str) {
    object.update(field, |values| {
        let mut has_changed = false;
        for value in values.as_object_mut().into_iter().flat_map(Map::values_mut) {
            if value.text().contains('\n') || value.text().contains('\r') {
                *value = value.text().replace(['\r', '\n'], "").into();
                has_changed = true;
            }
        }
        has_changed
    });
}

pub(crate) fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    if stored.get(ConfigMap::IMMUTABLE) != Some(true) {
        return;
    }
    for field in [
        ConfigMap::DATA.name,
        ConfigMap::BINARY_DATA.name,
        ConfigMap::IMMUTABLE.name,
    ] {
        if stored[field] != next[field] {
            causes.immutable(field, " when `immutable` is set");
        }
    }
}
