//! Gets certificates for Ingresses and Gateways from an ACME authority (RFC 8555), and renews them.
//!
//! `docs/internals/acme.md` has the design and the invariants. The decisions are functions of the state and the time:
//!
//! | module | decides |
//! |---|---|
//! | `references`, `demand` | which Secrets get a certificate, and for which hosts |
//! | `record` | whether a Secret has a certificate of the cluster |
//! | `unproven` | which hosts an order leaves out |
//! | `step` | when a certificate is ordered or renewed |
//! | `limits` | whether the authority's limits allow an order |
//! | `progress` | what each step of an order writes |
//! | `review` | the phases of the records, the warnings, and the tasks that are due |
//! | `turns` | which of those start |
//!
//! `leader` runs these and starts the `tasks`, and `order` carries out an order. Only `authority`, `transport` and `self_check` use the network.
mod authority;
mod demand;
mod failure;
mod leader;
mod limits;
mod order;
mod progress;
mod record;
mod references;
mod responder;
mod review;
mod self_check;
mod settings;
mod step;
mod stored;
mod tasks;
mod term;
#[cfg(test)]
mod tests;
mod transport;
mod turns;
mod unproven;
mod warnings;

pub use leader::run;
