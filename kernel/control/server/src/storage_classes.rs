//! The StorageClasses that a cluster begins with: one for each built-in driver.
use crate::new_object;
use sampan_api::{ApiError, Key, Operation, Write, storage};
use sampan_state::features::Feature;

const DEFAULT: &str = "local";

/// Returns the writes that create the classes if a rise of the level enables storage. They are created only then, so
/// users can replace and delete them.
///
/// # Errors
/// None that a user could cause.
pub fn first(level_before: u32, level: u32) -> Result<Vec<Write>, ApiError> {
    if !(level_before + 1..=level).contains(&Feature::Storage.level()) {
        return Ok(Vec::new());
    }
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
