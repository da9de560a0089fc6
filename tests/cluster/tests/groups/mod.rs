//! Tests of groups of servers.
mod admission;
mod keys;
mod leader_connection;
mod members;
mod operating;
