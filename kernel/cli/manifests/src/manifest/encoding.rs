//! Decodes texts as people save them: UTF-8, and UTF-16 with a byte order mark, which PowerShell's `>` writes.
use super::Malformed;
use std::borrow::Cow;

/// Decodes a text, and drops its byte order mark.
///
/// # Errors
/// The place of the first byte that cannot be decoded.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Malformed> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if !is_malformed {
        return Ok(text);
    }

    let before = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
    let last_line = before.rsplit('\n').next().unwrap_or_default();
    Err(Malformed {
        line: 1 + before.matches('\n').count() as u64,
        column: 1 + last_line.len() as u64,
        message: format!("not {}: save the file as UTF-8", encoding.name()),
    })
}

/// As [`decode`], for a file with a value in each line.
///
/// # Errors
/// Also the place of a line that ends with a carriage return alone, which would make the next lines a part of its value.
pub fn decode_lines(bytes: &[u8]) -> Result<Cow<'_, str>, Malformed> {
    let text = decode(bytes)?;
    for (line, number) in text.lines().zip(1..) {
        if let Some((before, _)) = line.trim_end_matches('\r').split_once('\r') {
            return Err(Malformed {
                line: number,
                column: 1 + before.chars().count() as u64,
                message: "a line ends with CR alone: save the file with the line ends LF or CRLF".to_owned(),
            });
        }
    }
    Ok(text)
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
        assert_eq!(decode(&encoded(text, [0xff, 0xfe], u16::to_le_bytes)).unwrap(), text);
        assert_eq!(decode(&encoded(text, [0xfe, 0xff], u16::to_be_bytes)).unwrap(), text);
        assert_eq!(decode(text.as_bytes()).unwrap(), text);
        assert_eq!(decode(format!("\u{feff}{text}").as_bytes()).unwrap(), text);
    }

    #[test]
    fn invalid_text_is_reported_with_its_position() {
        let error = |bytes: &[u8]| decode(bytes).unwrap_err().to_string();
        assert_eq!(error(b"a: 1\nb: \xfcber\n"), "2:4: not UTF-8: save the file as UTF-8");
        // Half of a surrogate pair.
        assert!(error(b"\xff\xfea\0\x3e\xd8").starts_with("1:2: not UTF-16"));
        assert!(error(b"\xff\xfea\0b").starts_with("1:2: not UTF-16"));
    }
}
