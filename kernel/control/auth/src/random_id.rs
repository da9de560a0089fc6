//! The ids of tokens and of audit events.

/// Returns a random UUID.
pub fn random_id() -> String {
    let version = 0x4 << 76;
    let variant = 0b10 << 62;
    let hex = format!(
        "{:032x}",
        (rand::random::<u128>() & !(0xf << 76 | 0b11 << 62)) | version | variant
    );
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}
