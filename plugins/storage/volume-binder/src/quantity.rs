//! Reads the sizes of volumes and claims.
use sampan_sdk::pod_model::quantity::units;
use serde_json::Value;

pub use sampan_sdk::pod_model::quantity::format_bytes as format;

/// Returns the bytes of a quantity, rounded up; 0 if it is none.
pub fn parse(quantity: &Value) -> u64 {
    quantity.as_str().and_then(bytes).unwrap_or_default()
}

fn bytes(text: &str) -> Option<u64> {
    units(text).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_canonical_form_is_read() {
        let read = ["1536Mi", "2G", "1e3", "1500m", "7", "20Ei", "x"].map(super::bytes);
        assert_eq!(read[..5], [1536 << 20, 2_000_000_000, 1000, 2, 7].map(Some));
        assert_eq!(read[5..], [None, None]);
        assert_eq!([1536 << 20, 1000].map(super::format), ["1536Mi", "1000"]);
    }
}
