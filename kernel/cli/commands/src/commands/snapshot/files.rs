//! Lists the snapshots on disk or in S3.
use crate::{commands::version, snapshot_args::location};
use anyhow::Result;
use sampan_output::{Table, formats::Format, progress, terminal};
use sampan_printers::age;
use sampan_snapshot_file::{Listed, S3Args, Target};
use serde_json::json;
use std::path::PathBuf;

pub async fn list(place: PathBuf, args: &S3Args, output: Option<&Format>) -> Result<()> {
    let target = match location(&place, args)? {
        Some(prefix) => Target::S3(prefix, Box::new(args.config())),
        None => Target::Directory(place.clone()),
    };
    let mut files = target.list("").await?;
    files.retain(|file| !file.name.starts_with('.') && !file.name.ends_with(".tmp"));
    files.sort();
    if files.is_empty() && output.is_none() {
        terminal::note(&format!("No snapshots found in {target}"));
        return Ok(());
    }
    let mut table = Table::new(["FILE", "SIZE", "AGE"]);
    let mut items = Vec::new();
    for Listed { modified, name, bytes } in files {
        let file = match target {
            Target::S3(..) => format!("{}/{name}", place.to_string_lossy().trim_end_matches('/')),
            Target::Directory(_) => place.join(name).display().to_string(),
        };
        let seconds = jiff::Timestamp::now().as_second() - modified.as_second();
        table.row([
            terminal::printable(&file),
            progress::size(bytes),
            age::human(seconds.max(0)),
        ]);
        items.push(json!({"file": file, "bytes": bytes, "time": format!("{modified:.0}")}));
    }
    version::print(output, &json!({"items": items}), || table.to_text(true))
}
