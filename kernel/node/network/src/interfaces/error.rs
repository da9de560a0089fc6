//! Errors of interface setup, with the step that failed.
use std::io;

/// A step that the kernel refused.
#[derive(Debug, thiserror::Error)]
#[error("pod network: cannot {step}: {source}")]
pub struct InterfaceError {
    step: &'static str,
    source: io::Error,
}

/// Adds the name of the failed step to an error.
pub(super) trait ErrorContext<T> {
    fn context(self, step: &'static str) -> Result<T, InterfaceError>;
}

impl<T> ErrorContext<T> for io::Result<T> {
    fn context(self, step: &'static str) -> Result<T, InterfaceError> {
        self.map_err(|source| InterfaceError { step, source })
    }
}
