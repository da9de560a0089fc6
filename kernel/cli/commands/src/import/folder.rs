//! Writes the manifests of an import into a folder, for a repository of GitOps.
use super::{
    item::{ANNOTATIONS, Fate, Item},
    plan::{ImportPlan, Section},
};
use anyhow::{Context, Result, ensure};
use sampan_api::meta::LAST_APPLIED;
use std::{fs, io::Write, path::Path};

/// # Errors
/// If the directory has files, which could be mistaken for a part of the import.
pub fn check_folder(directory: &Path) -> Result<()> {
    let is_free = !directory.exists() || fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none());
    ensure!(
        is_free,
        "{} is not an empty directory: give --output-dir a new one",
        directory.display()
    );
    Ok(())
}

/// Returns a name that is one part of a path on every system.
fn plain(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    name.trim_start_matches('.')
        .chars()
        .take(200)
        .map(|c| if is_plain(c) { c } else { '_' })
        .collect()
}

/// Writes each object that a person has made to `translated/NAMESPACE/KIND-NAME.yaml`, or below `unchanged`.
pub fn write_folder(plan: &mut ImportPlan, directory: &Path) -> Result<()> {
    let is_written = |item: &&Item| {
        let is_of_program = item.controller().is_some()
            || item.is_finished()
            || (item.release().is_some() && item.fate == Fate::Unchanged);
        item.moves() && item.held_by.is_empty() && !is_of_program && !["Secret", "Node"].contains(&item.kind())
    };

    let mut count = 0;
    for item in plan.items.iter().filter(is_written) {
        let part = if item.fate == Fate::Translated {
            "translated"
        } else {
            "unchanged"
        };
        let namespace = Some(plain(item.namespace())).filter(|name| !name.is_empty());
        let folder = directory
            .join(part)
            .join(namespace.unwrap_or_else(|| "_cluster".to_owned()));

        let mut copy = item.clone();
        copy.remove_where(ANNOTATIONS, |key| key == LAST_APPLIED);
        let text = format!("---\n{}", sampan_manifests::yaml::to_text(&copy.manifest())?);
        let path = folder.join(format!("{}-{}.yaml", plain(item.any_kind()), plain(item.name())).to_lowercase());

        // Objects whose names differ only in their group or in odd characters share a file.
        let append = || {
            fs::OpenOptions::new()
                .create(true)
                .append(true)
                .open(&path)?
                .write_all(text.as_bytes())
        };
        fs::create_dir_all(&folder)
            .and_then(|()| append())
            .with_context(|| format!("cannot write {}", path.display()))?;
        count += 1;
    }

    let message = format!(
        "Manifests in {}: {count}. The folder lacks Secrets, the objects that are held back, and those that Helm or a controller makes.",
        directory.display()
    );
    plan.tell(
        Section::Attention,
        "",
        &message,
        "Take the files below translated/ into your repository, and remove from it what Sampan replaces.",
    );
    Ok(())
}
