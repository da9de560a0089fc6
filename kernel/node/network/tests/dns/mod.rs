//! The cluster's DNS server over real loopback sockets, with test servers as its upstream servers.
mod cluster;
mod forwarding;
mod pods;
mod support;
mod tools;
