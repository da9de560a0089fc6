//! Finds the slots of built-in plugins in which no plugin is active.
use super::{
    Problem,
    facts::{Detail, Reference},
    inventory::{CLUSTERS, Inventory},
};
use sampan_api::{
    FEATURE_LEVEL,
    plugin::{self, KEPT_NETWORK_POLICY, Mode, NETWORK_POLICY},
};

/// Returns a problem for each such slot, under the name of its built-in plugin.
///
/// - Problem of plugins: No plugin is active in the slot of a built-in plugin, and the slot has no default plugin (`SlotEmpty`).
pub fn empty(inventory: &Inventory) -> Vec<(Reference, Problem)> {
    let mut clusters = inventory
        .complete(CLUSTERS)
        .into_iter()
        .flat_map(|list| list.within(""));
    // A cluster of an older level lacks some of this build's plugins.
    let is_current =
        clusters.any(|cluster| matches!(cluster.detail, Detail::Cluster { level } if level >= FEATURE_LEVEL.into()));
    let Some(plugins) = inventory.complete(plugin::RESOURCE).filter(|_| is_current) else {
        return Vec::new();
    };

    let is_filled = |name: &str| {
        let mut all = plugins.within("");
        all.any(|known| matches!(&known.detail, Detail::ActivePlugin { slot } if slot == name))
    };
    let is_kept = plugins.within("").any(|known| known.object.name == KEPT_NETWORK_POLICY);

    let builtins = sampan_builtin::DECLARED.iter();
    let missing =
        builtins.filter(|builtin| builtin.mode == Mode::Active && !builtin.is_default && !is_filled(builtin.slot));

    Vec::from_iter(missing.map(|builtin| {
        let effect = match builtin.slot {
            NETWORK_POLICY if is_kept => format!(", and only \"{KEPT_NETWORK_POLICY}\" enforces NetworkPolicies"),
            NETWORK_POLICY => ", so no NetworkPolicy is enforced unless the slot has a last good plugin".to_owned(),
            _ => String::new(),
        };
        let message = format!(
            "no plugin is active in the slot \"{}\"{effect}: activate one with `sampan plugin activate`. A deleted built-in plugin \
             returns when a server restarts",
            builtin.slot
        );
        let object = Reference {
            kind: "Plugin".to_owned(),
            name: builtin.name.to_owned(),
            api_version: "sampan.dev/v1".to_owned(),
            ..Reference::default()
        };
        (object, Problem::wrong("SlotEmpty", &message))
    }))
}
