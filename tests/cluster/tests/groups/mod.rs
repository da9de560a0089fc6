//! Tests of groups of servers.
mod keys;
mod leader_connection;
mod members;
mod operating;
