//! The ingress over real sockets: clients on one side, backends on the other, on loopback addresses.
mod backends;
mod fixtures;
mod hostile;
mod options;
mod reloads;
mod repeats;
mod restrictions;
mod routing;
mod secure;
mod streams;
mod upgrades;
