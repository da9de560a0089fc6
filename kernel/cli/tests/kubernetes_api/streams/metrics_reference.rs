//! Compares what a server and a node export with the reference of the metrics, which is generated from the text of the source.
use std::{collections::BTreeSet, fs};

const REFERENCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");

/// Asserts that the reference has each metric of a scrape, with its type, its help and the labels of its series.
pub fn check(scrape: &str) {
    let reference = fs::read_to_string(REFERENCE).unwrap();
    let mut missing = BTreeSet::new();
    for metric in scrape.split("# HELP ").skip(1) {
        let mut lines = metric.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let kind = lines.next().unwrap().rsplit(' ').next().unwrap();

        let pairs = lines.flat_map(|series| series.split(['{', ',']).skip(1));
        let labels = pairs.filter_map(|pair| Some(pair.split_once("=\"")?.0));
        let labels = BTreeSet::from_iter(labels.filter(|label| *label != "le"));

        let fits = |row: &str| {
            row.starts_with(&format!("| `{name}` | {kind} |"))
                && row.ends_with(&format!("| {} |", help.trim_end_matches('.')))
                && labels.iter().all(|label| row.contains(&format!("`{label}`")))
        };
        if !reference.lines().any(fits) {
            missing.insert(format!("{name} {kind} {labels:?} {help}"));
        }
    }
    assert!(scrape.contains("# HELP "), "{scrape}");
    assert!(
        missing.is_empty(),
        "mend tests/tidy/src/reference: the page lacks {missing:#?}"
    );
}
