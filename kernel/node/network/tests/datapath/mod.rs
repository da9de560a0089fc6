//! Tests of the datapath in the kernel. Pods and a host outside are network namespaces, so they need root.
mod affinity;
mod benchmark;
mod changing;
mod counting;
mod entries;
mod firewalls;
mod guarding;
mod invalid;
mod lab;
mod leaving;
mod listening;
mod masquerade;
mod policies;
mod refusing;
mod serving;
mod traffic;
mod v6;
