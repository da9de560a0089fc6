//! The names and the Jobs on which `sampan volume backup`, `sampan volume restore` and the controller `volume-backup` agree.
pub mod job;
pub mod tags;

pub const GROUP: &str = "backup.sampan";
pub const API_VERSION: &str = "backup.sampan/v1";

pub const SCHEDULES: &str = "backupschedules.backup.sampan";
pub const BACKUPS: &str = "volumebackups.backup.sampan";
pub const RESTORES: &str = "volumerestores.backup.sampan";

/// The name of the controller, and of its slot.
pub const PLUGIN: &str = "volume-backup";

/// The label of all pods that back up or restore, by which a NetworkPolicy can select them.
pub const POD_LABEL: &str = "backup.sampan.dev/step";

/// The part of a derived name that is taken from its base. With the rest it fits into the 63 bytes of a label.
const MAX_BASE: usize = 36;

/// Returns a name that begins like `base`, and differs for each `distinction`.
pub fn derived_name(base: &str, distinction: &str) -> String {
    // FNV-1a
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    let hash = base
        .bytes()
        .chain(distinction.bytes())
        .fold(0xcbf2_9ce4_8422_2325, step);
    let start: String = base.chars().take(MAX_BASE).collect();
    let start = start.replace('.', "-");
    format!("{}-{:010x}", start.trim_end_matches('-'), hash >> 24)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_stay_distinct_and_fit_into_a_label() {
        let long = "data.".repeat(40);
        let [one, other] = ["a", "b"].map(|end| derived_name(&format!("{long}{end}"), "1"));
        assert_ne!(one, other);
        assert_ne!(one, derived_name(&format!("{long}a"), "2"));
        assert!(one.len() + "-command".len() <= 63 && !one.contains('.'), "{one}");
    }
}
