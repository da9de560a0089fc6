//! Tests images with other tools: Debian's registry, skopeo and umoci.
// Tests may panic, but clippy does not recognise their helper functions.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod archives;
mod building;
mod differences;
mod fake_registry;
mod hard_links;
mod killing;
mod outages;
mod overlay;
mod peers;
mod providers;
mod proxies;
mod pulling;
mod redirects;
mod referrers;
mod registry_failures;
mod sources;
mod sparse_files;
mod storing;
mod streaming;
mod support;
mod unpacking;
mod wasm_images;
