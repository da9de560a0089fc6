//! `api-versions`.
use clap::Args;
use sampan_api::kinds;
use std::{collections::BTreeSet, process::ExitCode};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan api-versions")]
pub struct ApiVersionsArgs {}

pub fn run(_: &ApiVersionsArgs) -> ExitCode {
    versions().iter().for_each(|version| println!("{version}"));
    ExitCode::SUCCESS
}

/// Returns the versions of all kinds, sorted.
fn versions() -> BTreeSet<&'static str> {
    let custom = sampan_manifests::custom_kinds::served_or_warn()
        .iter()
        .map(|kind| &kind.info);
    kinds::all().iter().chain(custom).map(|kind| kind.api_version).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_version_is_there_once() {
        let versions: Vec<_> = super::versions().into_iter().collect();
        assert!(
            versions.contains(&"apps/v1") && versions.contains(&"v1"),
            "{versions:?}"
        );
        assert!(versions.is_sorted() && versions.len() < sampan_api::kinds::all().len());
    }
}
