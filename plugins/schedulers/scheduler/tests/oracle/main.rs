//! The oracle: a second, simple and slow implementation of Kubernetes' rules, which the plugin is compared with.
//!
//! It shares nothing with the plugin except the types of the contract. `filters`, `neighbours`, `scores` and `evict`
//! contain the rules. `properties` tests random clusters (`random`, `pair`), `golden` has one case per rule, `scan`
//! compares the index with a scan of all nodes on larger clusters, and `benchmarks` has the cases of the benchmarks.
mod benchmarks;
mod checks;
mod draw;
mod evict;
mod filters;
mod golden;
mod model;
mod neighbours;
mod pair;
mod properties;
mod random;
mod scan;
mod scores;
