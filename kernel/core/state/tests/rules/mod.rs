//! Tests of the state machine from outside: commands in, results and events out.
mod admitting;
mod binding;
mod checkpoints;
mod claims;
mod creating;
mod deleting;
mod fixture;
mod history;
mod limits;
mod plans;
mod replays;
mod sharing;
mod writing;
