//! Errors of setting up a pod or container, as messages for the user.
use std::io;

/// Writes a line to `shim.log`. `eprintln!` would panic on a full disk, and so end all containers.
#[macro_export]
macro_rules! log {
    ($($line:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($line)*);
    }};
}

/// The operation that failed, and the system's reason.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SetupError(pub String);

/// Adds the attempted operation to a system error.
pub trait ErrorContext<T> {
    /// Prefixes the error with the message of `what`, which is called only on an error.
    fn doing(self, what: impl FnOnce() -> String) -> Result<T, SetupError>;
}

impl<T, E: Into<io::Error>> ErrorContext<T> for Result<T, E> {
    fn doing(self, what: impl FnOnce() -> String) -> Result<T, SetupError> {
        self.map_err(|error| SetupError(format!("{}: {}", what(), reason(&error.into()))))
    }
}

/// Returns the system's message without its error number and in lower case, as in `no such file or directory`.
pub fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut letters = text.chars();
    match letters.next() {
        Some(first) => first.to_lowercase().chain(letters).collect(),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_as_a_sentence() {
        let refused: Result<(), _> = Err(rustix::io::Errno::NOENT);
        let error = refused.doing(|| "exec \"/bin/nope\"".to_owned()).unwrap_err();
        assert_eq!(error.to_string(), "exec \"/bin/nope\": no such file or directory");
    }
}
