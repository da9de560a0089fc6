//! Reads the files that flags name, and that have one YAML document.
use anyhow::{Context, Result, bail};
use sampan_manifests::manifest::{self, Document};
use std::{fs::File, path::Path};

pub fn read_text(path: &Path) -> Result<String> {
    let name = path.display().to_string();
    let file = File::open(path).with_context(|| format!("cannot read {name}"))?;
    Ok(manifest::read_text(file, &name)?)
}

/// Returns the name of a file, and the only document in its text.
pub fn parse_one(path: &Path, text: &str, expected: &str) -> Result<(String, Document)> {
    let name = path.display().to_string();
    let Ok([document]) = <[_; 1]>::try_from(manifest::parse_file(&name, text)?) else {
        bail!("{name}: expected one {expected}")
    };
    Ok((name, document))
}
