//! Tests of a node's network through the public interfaces of this crate and of the data plane.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.
mod datapath;
mod dns;
mod ingress;

/// Returns the value of a series, whose name includes its labels.
fn value_of(exposition: sampan_metrics::Exposition, name: &str) -> u64 {
    let text = exposition.text();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap()
}
