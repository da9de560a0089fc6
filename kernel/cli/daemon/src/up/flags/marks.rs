//! The marks of flags that get a special treatment. A mark is a group of clap, so that a flag in any crate can have it:
//! `#[arg(group = "protection")]`.
//!
//! Two treatments need more than a mark. `config_file::NO_KEYS` has the reason why a flag cannot be in a file, and
//! `Settings::flags_of_servers` has the values of which a node without a server warns.
use clap::ArgGroup;

/// The flag concerns only one process, and is not remembered.
pub const OF_ONE_START: &str = "of-one-start";

/// The cluster stores the flag's value, or a field of `SavedFlags` does. Only another value ends it.
pub const STORED_ELSEWHERE: &str = "stored-elsewhere";

/// The flag's loss in a restore would open access or end a record.
pub const PROTECTION: &str = "protection";

/// The flag takes the word `off`, which YAML reads as false.
pub const TAKES_OFF: &str = "takes-off";

/// Returns the groups of the marks. They put no limit on a command line.
pub fn groups() -> [ArgGroup; 4] {
    [OF_ONE_START, STORED_ELSEWHERE, PROTECTION, TAKES_OFF].map(|mark| ArgGroup::new(mark).multiple(true))
}
