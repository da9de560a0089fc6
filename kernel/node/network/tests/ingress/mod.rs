//! The ingress over real sockets: clients on one side, backends on the other, on loopback addresses.
mod access;
mod backends;
mod client_certificates;
mod entries;
mod fixtures;
mod hostile;
mod options;
mod outside;
mod reloads;
mod repeats;
mod restrictions;
mod routing;
mod secure;
mod slow_clients;
mod streams;
mod tcp_and_udp;
mod upgrades;
