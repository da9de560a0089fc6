//! I/O errors that mean that the work is done already.
use std::io;

/// Turns an error of one kind into a success.
pub fn ignoring(harmless: io::ErrorKind, result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == harmless { Ok(()) } else { Err(error) })
}
