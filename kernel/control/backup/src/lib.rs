//! Snapshot files and their schedule.
