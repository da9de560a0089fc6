//! Parses records of the CRI log format: `2016-10-06T00:17:09.669794202Z stdout F line`.

/// The names of the streams, by their index.
pub const STREAMS: [&str; 2] = ["stdout", "stderr"];

/// Nodes write a longer line in parts of this many bytes.
pub const PART: usize = 16 << 10;

#[derive(Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// As in the file. It needs no escapes in JSON.
    pub time: &'a [u8],
    /// Unix time.
    pub nanos: u64,
    pub stream: usize,
    /// The next record of the stream continues the line.
    pub is_partial: bool,
    pub text: &'a [u8],
}

/// Parses a record without its newline.
pub fn parse(record: &[u8]) -> Option<Record<'_>> {
    let mut fields = record.splitn(4, |byte| *byte == b' ');
    let time = fields.next()?;
    let stream = fields.next()?;
    let tags = fields.next()?;
    let header = time.len() + stream.len() + tags.len() + 3;
    Some(Record {
        time,
        nanos: unix_nanos(time)?,
        stream: STREAMS.iter().position(|name| name.as_bytes() == stream)?,
        is_partial: tags.first() == Some(&b'P'),
        text: record.get(header..).unwrap_or_default(),
    })
}

/// Reads a time of RFC 3339 in UTC.
fn unix_nanos(time: &[u8]) -> Option<u64> {
    let (whole, fraction) = time.strip_suffix(b"Z")?.split_at_checked(19)?;
    if [whole[4], whole[7], whole[10], whole[13], whole[16]] != *b"--T::" {
        return None;
    }
    let field = |start: usize| number(&whole[start..start + 2]);
    let year = number(&whole[..4])?;
    let month = field(5)?;
    let day = field(8)?;
    if year < 1970 || !(1..=12).contains(&month) || day == 0 {
        return None;
    }
    // A year begins in March, so that a leap day is its last.
    let year = year - u64::from(month < 3);
    let month = (month + 9) % 12;
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 719_469;
    let seconds = days * 86_400 + field(11)? * 3600 + field(14)? * 60 + field(17)?;
    let nanos = match fraction {
        [] => 0,
        [b'.', digits @ ..] if digits.len() <= 9 => number(digits)? * 10_u64.pow(9 - digits.len() as u32),
        _ => return None,
    };
    seconds.checked_mul(1_000_000_000)?.checked_add(nanos)
}

fn number(digits: &[u8]) -> Option<u64> {
    let add = |sum: u64, digit: &u8| digit.is_ascii_digit().then(|| sum * 10 + u64::from(digit - b'0'));
    digits.iter().try_fold(0, add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_a_time_a_stream_and_a_text() {
        let record = parse(b"2016-10-06T00:17:09.669794202Z stderr P a  b ").unwrap();
        assert_eq!(record.nanos, 1_475_713_029_669_794_202);
        assert_eq!((record.stream, record.is_partial), (1, true));
        assert_eq!(record.text, b"a  b ");
        assert_eq!(parse(b"1970-01-01T00:00:00Z stdout F").unwrap().text, b"");
        assert_eq!(unix_nanos(b"1970-01-01T00:00:00Z"), Some(0));
        assert_eq!(unix_nanos(b"2000-02-29T00:00:00.5Z"), Some(951_782_400_500_000_000));
    }

    #[test]
    fn other_text_is_no_record() {
        for text in [
            "",
            "hello, my dear world",
            "2016-10-06T00:17:09Z stdin F a",
            "2016-13-06T00:17:09Z stdout F a",
            "2016-10-06T00:17:0\"Z stdout F a",
            "9999-10-06T00:17:09Z stdout F a",
            "2016-10-06T00:17:09.0123456789Z stdout F a",
        ] {
            assert_eq!(parse(text.as_bytes()), None, "{text}");
        }
    }
}
