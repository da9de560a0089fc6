//! Gives containers their devices, CPUs and memory, and changes their size while they run.
pub mod devices;
pub mod pinning;
pub mod resize;
