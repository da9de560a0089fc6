//! The changes of this version, by topic.
mod admission;
mod check;
mod ingresses;
mod kept_defaults;
mod machines;
mod network;
mod plugins;
mod routes;
mod workloads;

pub use check::{Check, Finding, agent_level};

pub fn all() -> impl Iterator<Item = &'static Check> {
    [
        machines::CHECKS,
        kept_defaults::CHECKS,
        plugins::CHECKS,
        admission::CHECKS,
        workloads::CHECKS,
        ingresses::CHECKS,
        routes::CHECKS,
        network::CHECKS,
    ]
    .into_iter()
    .flatten()
}
