//! Rare situations that are easy to get wrong. A run counts them, so that a test can check that its seed still reaches one.
use clap::ValueEnum;
use std::fmt;

/// A situation of a member while it applies entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Scenario {
    /// A member refuses a committed change that would leave no voter
    NoVoterLeft,
    /// A leader applies its own removal right after it has written new entries
    RemovedLeaderPersists,
    /// A leader steps down because it is no longer a voter
    RemovedLeaderStepsDown,
}

/// Writes its name on the command line.
impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.to_possible_value() {
            Some(value) => f.write_str(value.get_name()),
            None => Ok(()),
        }
    }
}
