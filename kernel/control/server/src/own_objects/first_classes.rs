//! The classes that a cluster begins with: a StorageClass for each built-in driver, and the PriorityClasses of the system.
use super::new_object;
use sampan_api::{ApiError, Key, Operation, Write, storage};
use sampan_state::{
    Snapshot,
    priority::{self, SYSTEM_CLASSES},
};

const DEFAULT: &str = "local";

/// Returns the writes that create the StorageClasses. They are created only once, so users can replace and delete them.
///
/// # Errors
/// None that a user could cause.
pub fn of_storage() -> Result<Vec<Write>, ApiError> {
    let class = |name: &str| {
        let mut class = new_object(storage::CLASSES, name)?
            .with_field("provisioner", name)
            .with_field("reclaimPolicy", "Delete")
            .with_field("volumeBindingMode", "WaitForFirstConsumer")
            .with_field("allowVolumeExpansion", &true);
        if name == DEFAULT {
            class
                .metadata
                .annotations
                .insert(storage::DEFAULT_CLASS.to_owned(), "true".to_owned());
        }
        Ok(Write::new(
            Key::new(storage::CLASSES, "", name),
            Operation::Create(class),
        ))
    };
    [DEFAULT, "image", "memory"].into_iter().map(class).collect()
}

/// Returns the writes that create the missing PriorityClasses.
///
/// # Errors
/// None that a user could cause.
pub fn of_priority(state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let missing = SYSTEM_CLASSES
        .iter()
        .filter(|(name, ..)| state.get(&priority::key(name)).is_none());
    let class = |(name, value, description): &(&str, i32, &str)| {
        let class = new_object(priority::CLASSES, name)?
            .with_field("value", value)
            .with_field("description", description)
            .with_field("preemptionPolicy", priority::PREEMPTS);
        Ok(Write::new(priority::key(name), Operation::Create(class)))
    };
    missing.map(class).collect()
}
