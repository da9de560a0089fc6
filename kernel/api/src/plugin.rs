//! The Plugin object, and the table of worlds.
//!
//! A plugin fills a *slot*: a scheduler that of the scheduler name in pods, an IPAM plugin the slot `ipam`, and all
//! others the slot with their own name. At most one plugin of a slot is `Active`. A swap is one plan that changes the
//! modes of two plugins.
pub mod access;
pub mod mounts;
pub mod node_reads;

use crate::{Object, decode};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub const RESOURCE: &str = "plugins.sampan.dev";

/// The default slot of schedulers, and the default scheduler of pods.
pub const DEFAULT_SCHEDULER: &str = "default-scheduler";

/// With this annotation set to `true` on its Plugin, a scheduler is not rolled back for leaving pods waiting.
pub const HOLDS_PODS: &str = "sampan.dev/holds-pods";

/// The export of ingress plugins with the contract 0.2.
pub const INGRESS_POLICY: &str = "sampan:ingress/policy@0.2.0";

/// The slot of IPAM plugins.
pub const IPAM: &str = "ipam";

/// The slot of the plugins that enforce NetworkPolicies.
pub const NETWORK_POLICY: &str = "network-policy";

/// The name of the copy that goes on enforcing NetworkPolicies after their plugin was deleted.
pub const KEPT_NETWORK_POLICY: &str = "network-policy.kept";

/// The end of the name of the plugin that keeps the version before of another.
pub const PREVIOUS_SUFFIX: &str = ".previous";

/// The condition of a plugin that was rolled back. Its reason is [`Mode::rollback_reason`].
pub const ROLLED_BACK: &str = "RolledBack";

/// The condition of a plugin that the leader cannot load.
pub const LOAD_FAILED: &str = "LoadFailed";

/// Annotation with the digest of a plugin's built-in bytes. A plugin of the same name that a user installed has none.
pub const BUILTIN: &str = "sampan.dev/builtin";

/// The desired state of a plugin.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PluginSpec {
    pub world: World,
    /// Digest of the component, `sha256:…`. With an `image` the cluster sets it, and it is empty until that is pulled.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub digest: String,
    /// Name of the artifact in a registry that has the component.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub image_pull_secrets: Vec<PullSecret>,
    /// A rollback of a plugin with an `image` sets this instead of `mode`, so that the object still equals its manifest.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rolled_back: bool,
    pub slot: String,
    pub mode: Mode,
    /// JSON that is passed to `configure`.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub config: Value,
    /// Grants of a controller, as in `read:secrets`; see [`access`]. An admission plugin reads only what they
    /// list. For a storage driver, see [`mounts`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<String>,
    /// How much a controller may write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<WriteLimits>,
}

/// Compiles the parser here, once, for all crates that read the spec.
#[used]
static SHARED_PARSER: decode::OfField<PluginSpec> = decode::parse;

/// Returns whether a plugin still has the component that a build of Sampan gave it.
pub fn is_built_in(plugin: &Object, spec: &PluginSpec) -> bool {
    plugin.metadata.annotations.get(BUILTIN) == Some(&spec.digest)
}

/// A Secret with credentials for a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PullSecret {
    pub namespace: String,
    pub name: String,
}

/// How much a controller may write before it is slowed down. Built-in controllers have no such limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct WriteLimits {
    /// Writes of one object within a minute.
    pub writes_per_object: u32,
    /// Objects that it creates within ten minutes, less those that it deletes.
    pub creations: u32,
}

impl Default for WriteLimits {
    fn default() -> Self {
        WriteLimits {
            writes_per_object: 1_000,
            creations: 20_000,
        }
    }
}

impl PluginSpec {
    /// Returns true while the component of the `image` is not in the state.
    pub fn is_pending(&self) -> bool {
        self.digest.is_empty() && !self.image.is_empty()
    }

    /// Returns the spec with the mode that the plugin has in its slot: `Standby` while it is pending or rolled back.
    #[must_use]
    pub fn effective(mut self) -> Self {
        if self.is_pending() || self.rolled_back {
            self.mode = Mode::Standby;
        }
        self
    }

    /// Returns true if both have the same component and settings, so that one would fail like the other.
    pub fn is_same_version(&self, other: &Self) -> bool {
        (self.world, &self.slot, &self.digest) == (other.world, &other.slot, &other.digest)
            && (&self.config, &self.grants, self.limits) == (&other.config, &other.grants, other.limits)
    }

    /// Returns what is wrong with the first grant that a plugin of this world cannot have.
    pub fn wrong_grant(&self) -> Option<String> {
        let check = match self.world {
            World::Storage => mounts::check_grant,
            _ => access::check_grant,
        };
        self.grants
            .iter()
            .find_map(|grant| Some(check(grant).err()?.to_string()))
    }

    /// Returns what is wrong with the slot, if no plugin of this world can fill it.
    pub fn wrong_slot(&self) -> Option<String> {
        match self.world.row().slot {
            Slot::Only(slot, plugins) if self.slot != slot => {
                Some(format!("\"{}\" is not a slot for {plugins}: use \"{slot}\"", self.slot))
            }
            _ => None,
        }
    }
}

/// The slot of a world's plugins.
#[derive(Clone, Copy)]
enum Slot {
    /// By default the plugin's name.
    Name,
    /// By default this one.
    Default(&'static str),
    /// Always this one. The second text names the world's plugins in the refusal of another.
    Only(&'static str, &'static str),
}

/// Where the plugins of a world run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runs {
    /// On servers, in a loop for each slot.
    InLoop,
    /// On servers, called by requests.
    OnRequest,
    OnNodes,
}

/// The columns of the table of worlds.
struct Row {
    name: &'static str,
    slot: Slot,
    runs: Runs,
    level: u32,
    no_shadow: Option<(&'static str, &'static str)>,
}

/// Defines [`World`] and its rows from one table.
macro_rules! worlds {
    ($($(#[$attribute:meta])* $world:ident: $name:literal, $slot:expr, $runs:expr, $level:literal, $no_shadow:expr;)+) => {
        /// The type of a plugin: a contract in `wit/`.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum World {
            $($(#[$attribute])* #[serde(rename = $name)] $world,)+
        }

        impl World {
            pub const ALL: [World; ROWS.len()] = [$(World::$world),+];
        }

        const ROWS: &[Row] = &[$(Row { name: $name, slot: $slot, runs: $runs, level: $level, no_shadow: $no_shadow }),+];
        $(const _: () = assert!($level <= crate::FEATURE_LEVEL, "raise FEATURE_LEVEL to the level of the new world");)+
    };
}

// Name, slot, where it runs, feature level, and why it has no shadows.
worlds! {
    #[default]
    Scheduler: "scheduler", Slot::Default(DEFAULT_SCHEDULER), Runs::InLoop, 1, None;
    Controller: "controller", Slot::Name, Runs::InLoop, 1, None;
    Network: "network", Slot::Name, Runs::OnNodes, 3, None;
    Ingress: "ingress", Slot::Name, Runs::OnNodes, 3, None;
    /// A component of `wasi:http/proxy` in front of Ingress backends.
    Filter: "filter", Slot::Name, Runs::OnNodes, 5, Some(("is a filter", "its answers depend on future requests"));
    /// Assigns the addresses of a node's pods.
    Ipam: "ipam", Slot::Only(IPAM, "IPAM plugins"), Runs::OnNodes, 6, None;
    /// Decides how a node keeps and mounts volumes. Its slot is the provisioner of StorageClasses.
    Storage: "storage", Slot::Name, Runs::OnNodes, 8, None;
    /// Changes, accepts or refuses writes.
    Admission: "admission", Slot::Name, Runs::OnRequest, 9, None;
    /// Converts custom objects between versions. Its slot is the name of their definition.
    Conversion: "conversion", Slot::Name, Runs::OnRequest, 10, None;
}

/// A plugin built into the binary, as the manifest of its crate declares it.
#[derive(Clone, Copy, Debug, Default)]
pub struct BuiltinPlugin {
    pub name: &'static str,
    pub world: World,
    pub slot: &'static str,
    pub bytes: &'static [u8],
    /// Its mode in a new cluster.
    pub mode: Mode,
    pub grants: &'static [&'static str],
    /// True if its slot is never empty: without an active Plugin object, the binary's component decides.
    pub is_default: bool,
    pub slot_grants: SlotGrants,
    /// A custom resource without whose definition this controller has nothing to do, so that its loop does not start.
    pub waits_for: Option<&'static str>,
}

/// The grants that a built-in controller declares for its slot, each with the resources that it covers. They change how the
/// server treats a write, but allow none.
///
/// They hold for every plugin in the slot, because a replacement has the same work to do. They are not stored, so no Plugin
/// object can widen them, and no server of another build reads them.
#[derive(Clone, Copy, Debug, Default)]
pub struct SlotGrants {
    /// Deletions are final ([`crate::plan::Deletion`]). The controller contract has no such option.
    pub force_delete: &'static [&'static str],
    /// Patches leave `metadata.managedFields` alone, so they cause no conflict in a later server-side apply.
    pub keep_field_managers: &'static [&'static str],
}

/// The mode of a plugin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Loaded, but not called.
    #[default]
    Standby,
    /// Its decisions are applied.
    Active,
    /// Called beside the active plugin. Its decisions are compared and dropped.
    Shadow,
    /// The plugin that was active before. A rollback activates it again.
    LastGood,
}

impl Mode {
    /// Returns the reason of the condition [`ROLLED_BACK`] of a plugin that had this mode.
    pub fn rollback_reason(self) -> Option<&'static str> {
        match self {
            Mode::Active => Some("WasActive"),
            Mode::Shadow => Some("WasShadow"),
            Mode::Standby | Mode::LastGood => None,
        }
    }
}

/// The observed state of a plugin.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PluginStatus {
    /// `Pending` until its image is pulled, `Ready`, or `Failed` after repeated failures and while it cannot be loaded.
    pub phase: String,
    /// The reason of the phase.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The component's description of itself.
    pub name: String,
    pub version: String,
    pub summary: String,
    /// Size of the component in bytes.
    pub size: u64,
    /// Digest of the manifest that the component was pulled by.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image_digest: String,
    /// The resources that a network or ingress plugin watches, or that the rules of an admission plugin name, if they are known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watches: Option<Vec<String>>,
}

impl World {
    const fn row(self) -> &'static Row {
        &ROWS[self as usize]
    }

    pub fn named(name: &str) -> Option<Self> {
        World::ALL.into_iter().find(|world| world.as_str() == name)
    }

    pub fn as_str(self) -> &'static str {
        self.row().name
    }

    pub fn runs(self) -> Runs {
        self.row().runs
    }

    /// Returns true if plugins of this world run on nodes instead of servers.
    pub fn runs_on_nodes(self) -> bool {
        self.runs() == Runs::OnNodes
    }

    /// Returns the default slot of a plugin.
    pub const fn slot_of(self, name: &str) -> &str {
        match self.row().slot {
            Slot::Name => name,
            Slot::Default(slot) | Slot::Only(slot, _) => slot,
        }
    }

    /// Returns the lowest feature level with this world. An older server cannot read its plugins: it does not send their bytes
    /// to nodes, and drops bytes that they share with a removed plugin.
    pub fn level(self) -> u32 {
        self.row().level
    }

    /// If plugins of this world cannot be shadows or be compared, returns what such a plugin is or does, and the reason.
    pub fn no_shadow(self) -> Option<(&'static str, &'static str)> {
        self.row().no_shadow
    }
}

impl std::fmt::Display for World {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_world_has_one_name_in_objects_and_flags() {
        for world in World::ALL {
            assert_eq!(serde_json::json!(world), world.as_str());
            assert_eq!(world.as_str(), format!("{world:?}").to_lowercase());
            assert_eq!(World::named(world.as_str()), Some(world));
        }
        assert_eq!(World::named("Scheduler"), None);
    }

    #[test]
    fn only_a_world_with_one_slot_refuses_others() {
        let wrong = |world, slot: &str| {
            let spec = PluginSpec {
                world,
                slot: slot.to_owned(),
                ..PluginSpec::default()
            };
            spec.wrong_slot()
        };
        let refusal = "\"mine\" is not a slot for IPAM plugins: use \"ipam\"";
        assert_eq!(wrong(World::Ipam, "mine").as_deref(), Some(refusal));
        assert_eq!(wrong(World::Ipam, IPAM), None);
        assert_eq!(wrong(World::Scheduler, "mine"), None);
        let slots = [World::Scheduler, World::Ipam, World::Storage].map(|world| world.slot_of("mine"));
        assert_eq!(slots, [DEFAULT_SCHEDULER, IPAM, "mine"]);
    }
}
