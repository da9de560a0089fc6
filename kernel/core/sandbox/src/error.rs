//! Errors of loading and of calling a plugin.
use std::{fmt::Display, time::Duration};

/// Why a component was not loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error("these {size} bytes are not a WebAssembly component: {reason}")]
    NotAComponent { size: usize, reason: String },
    #[error("it is a core module, not a component: convert it with `wasm-tools component new`")]
    CoreModule,
    #[error("it exports no world that this version supports ({known}); its exports: {exports}")]
    NoWorld { known: String, exports: String },
    #[error(
        "it is built for the contract {found}, and this version of Sampan runs only {known}: port it as CHANGELOG.md says, \
         and load it again with `sampan plugin load --replace`"
    )]
    OtherVersion { found: String, known: &'static str },
    #[error("it is for the world {found}, not {wanted}")]
    WrongWorld { found: String, wanted: String },
    #[error(
        "it imports {import}, which is not allowed: a plugin of the world {world} may import only its world's own interfaces"
    )]
    Import { import: String, world: String },
    #[error("it does not implement its world: {reason}")]
    Contract { reason: String },
    #[error("it refuses its configuration: {reason}")]
    Configuration { reason: String },
    #[error("it fails when it is started: {0}")]
    Start(CallError),
    #[error("it has {size} bytes, and {limit} are the limit")]
    TooLarge { size: usize, limit: usize },
    /// A failure of the compiler's process, not of the plugin.
    #[error("it could not be compiled now: {reason}")]
    NotCompiled { reason: String },
}

impl LoadError {
    /// Returns true if loading may succeed later. A start may be late because the machine is overloaded.
    pub fn passes(&self) -> bool {
        matches!(
            self,
            LoadError::NotCompiled { .. } | LoadError::Start(CallError::Deadline(_))
        )
    }
}

/// Why a call failed. After any error but `Refused` and `Forbidden` the instance cannot be used again.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    #[error("it trapped: {0}")]
    Trap(String),
    #[error("it did not end within {} ms", .0.as_millis())]
    Deadline(Duration),
    #[error("it asked for more than {} MiB of memory", .0 >> 20)]
    Memory(usize),
    /// The plugin's own message.
    #[error("it refused: {0}")]
    Refused(String),
    /// It read or wrote something that is not among its grants, or it writes too much.
    #[error("{0}")]
    Forbidden(String),
    #[error("its answer is invalid: {0}")]
    Invalid(String),
    #[error("its instance failed earlier and cannot be used again")]
    Poisoned,
}

/// The rule of its contract that a plugin's answer breaks.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidAnswer(pub String);

/// Formats an [`InvalidAnswer`].
#[macro_export]
macro_rules! invalid {
    ($($text:tt)*) => { $crate::InvalidAnswer(format!($($text)*)) };
}

impl CallError {
    /// Returns the error for an answer that the caller rejects.
    pub fn invalid(why: impl Display) -> Self {
        CallError::Invalid(why.to_string())
    }

    /// Returns the error for a plugin's refusal, with its message shortened.
    pub fn refused(words: String) -> Self {
        CallError::Refused(bounded(words))
    }
}

/// Shortens a message of a guest or the engine for logs and events: a guest chooses its functions' names.
pub fn bounded(mut words: String) -> String {
    const MOST: usize = 4096;
    if words.len() > MOST {
        words.truncate(words.floor_char_boundary(MOST));
        words.push('…');
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_start_may_pass_but_a_trap_does_not() {
        assert!(LoadError::Start(CallError::Deadline(Duration::from_millis(200))).passes());
        assert!(!LoadError::Start(CallError::Trap("unreachable".to_owned())).passes());
    }
}
