//! Tests of groups of servers.
mod leader_connection;
mod members;
mod operating;
