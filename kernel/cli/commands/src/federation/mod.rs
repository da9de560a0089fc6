//! The work of `sampan federation`: registers members with a hub, removes them, and shows their state.
mod accounts;
mod hub;
mod objects;
mod status;
#[cfg(test)]
mod tests;
mod view;

pub use federation_model::{API_VERSION, TEMPLATE};
pub use hub::{Hub, Registration};
pub use status::{outdated_workers, status};
