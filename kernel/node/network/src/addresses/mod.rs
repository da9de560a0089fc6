//! The addresses at which clients from outside reach this node: the machine's own, those behind NAT, and those of load
//! balancers that it announces on its links.
pub mod announced;
pub mod derived;
pub mod further;
pub mod machine;
#[cfg(test)]
mod tests;
