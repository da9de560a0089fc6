//! Decodes texts as people save them: UTF-8, and UTF-16 with a byte order mark, which PowerShell's `>` writes.
use super::Malformed;

/// Decodes a text. A byte order mark of UTF-8 is kept.
///
/// # Errors
/// The place of the first byte that cannot be decoded.
pub fn decode(bytes: Vec<u8>) -> Result<String, Malformed> {
    match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => String::from_utf8(bytes).map_err(|error| {
            let before = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            after(before, "not UTF-8: save the file as UTF-8")
        }),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Malformed> {
    let units = bytes.chunks_exact(2);
    let is_cut = !units.remainder().is_empty();
    let mut text = String::with_capacity(bytes.len() / 2);
    for decoded in char::decode_utf16(units.map(|pair| unit([pair[0], pair[1]]))) {
        match decoded {
            Ok(c) => text.push(c),
            Err(_) => return Err(after(text.as_bytes(), "not UTF-16: save the file as UTF-8")),
        }
    }
    if is_cut {
        return Err(after(
            text.as_bytes(),
            "the last character is cut: save the file as UTF-8",
        ));
    }
    Ok(text)
}

/// Returns an error about the byte that follows a text.
fn after(before: &[u8], message: &str) -> Malformed {
    let breaks = before.iter().filter(|byte| **byte == b'\n').count();
    let bytes = before.iter().rev().take_while(|byte| **byte != b'\n').count();
    Malformed {
        line: 1 + breaks as u64,
        column: 1 + bytes as u64,
        message: message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(text: &str, mark: [u8; 2], unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        mark.into_iter().chain(text.encode_utf16().flat_map(unit)).collect()
    }

    #[test]
    fn utf_16_is_read_in_both_orders() {
        let text = "name: grün\r\nicon: 🚢\r\n";
        assert_eq!(decode(encoded(text, [0xff, 0xfe], u16::to_le_bytes)).unwrap(), text);
        assert_eq!(decode(encoded(text, [0xfe, 0xff], u16::to_be_bytes)).unwrap(), text);
        assert_eq!(decode(text.as_bytes().to_vec()).unwrap(), text);
    }

    #[test]
    fn invalid_text_is_reported_with_its_position() {
        let error = |bytes: &[u8]| decode(bytes.to_vec()).unwrap_err().to_string();
        assert_eq!(error(b"a: 1\nb: \xfcber\n"), "2:4: not UTF-8: save the file as UTF-8");
        // Half of a surrogate pair.
        assert!(error(b"\xff\xfea\0\x3e\xd8").starts_with("1:2: not UTF-16"));
        assert!(error(b"\xff\xfea\0b").starts_with("1:2: the last character is cut"));
    }
}
