//! Deliberate mistakes of the simulated driver, which the simulator must find.

macro_rules! faults {
    ($($(#[$doc:meta])* $name:ident $text:literal;)*) => {
        /// A deliberate mistake of the driver.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum Fault {
            #[default]
            None,
            $($(#[$doc])* $name,)*
        }

        impl Fault {
            pub const ALL: &[Fault] = &[$(Fault::$name),*];

            /// Returns its name on the command line.
            pub fn name(self) -> &'static str {
                match self {
                    Fault::None => "none",
                    $(Fault::$name => $text,)*
                }
            }
        }
    };
}

faults! {
    /// A follower sends answers before the promised data is on disk.
    SendBeforePersist "send-before-persist";
    /// The log is not synced.
    SkipSync "skip-sync";
    /// The vote is not written.
    ForgetVote "forget-vote";
    /// A received snapshot is not written.
    ForgetCheckpoint "forget-checkpoint";
    /// Writes are answered before they are committed.
    AnswerEarly "answer-early";
    /// Writes are answered with the objects as they are now.
    AnswerLatest "answer-latest";
    /// Retries with the same key are committed again.
    ForgetKeys "forget-keys";
    /// Each command is proposed twice.
    ProposeTwice "propose-twice";
    /// Reads are answered from the member's current state.
    StaleReads "stale-reads";
    /// Raft is not told whether a snapshot arrived.
    SilentSnapshots "silent-snapshots";
    /// A watch repeats an event when it resumes.
    RepeatEvents "repeat-events";
    /// A watch omits an event when it resumes.
    SkipEvents "skip-events";
}

impl std::str::FromStr for Fault {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Fault::ALL.iter().find(|fault| fault.name() == name);
        found.copied().ok_or_else(|| {
            let known: Vec<_> = Fault::ALL.iter().map(|fault| fault.name()).collect();
            format!("no such fault; there are {}", known.join(", "))
        })
    }
}
