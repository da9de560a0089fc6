//! Output for people: warnings and errors, colours, progress bars, and aligned text.
pub mod progress;
mod table;
pub mod tabwriter;
pub mod terminal;

pub use table::Table;
