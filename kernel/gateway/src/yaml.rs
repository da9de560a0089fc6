//! The dialect of YAML in manifests. `sampan` reads files in it, too, so that both APIs take the same text.

/// Maximum nesting of collections.
const MAX_DEPTH: usize = 100;

/// Returns the parser's options for a text of up to `max_bytes`, and `max_nodes` values after the expansion of aliases.
pub fn options(max_bytes: usize, max_nodes: usize) -> serde_saphyr::Options {
    serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_depth: MAX_DEPTH,
            max_nodes: max_nodes,
            max_events: 2 * max_nodes,
            max_documents: 10_000,
            max_total_scalar_bytes: max_bytes,
            simple_key_max_lookahead: 65_536,
        },
        emit_comments: false,
        strict_booleans: false,
        // As in Kubernetes, `defaultMode: 0400` is octal.
        legacy_octal_numbers: true,
    }
}
