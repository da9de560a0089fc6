//! Keeps the first packets of connections in the kernel's queue while their frontends are held.
use crate::datapath::PacketQueue;
use sampan_data_plane::held::{HOLD_TIMEOUT, HeldServices, Holds, MAX_WAITING, Permit, WAKE_INTERVAL};
use sampan_node_plugins::network::{Address, Destination, FrontendKey, Protocol};
use std::{io, net::IpAddr, sync::Arc};
use tokio::{
    io::{Interest, unix::AsyncFd},
    time::{Instant, sleep_until},
};

/// Length of the kernel's queue: room for the held packets, and for as many that the agent has not read yet.
const QUEUE_LENGTH: u32 = 2 * MAX_WAITING as u32;

pub struct HeldPackets {
    queue: AsyncFd<PacketQueue>,
    services: Arc<HeldServices>,
    waiting: Vec<Packet>,
}

struct Packet {
    id: u32,
    frontend: FrontendKey,
    deadline: Instant,
    permit: Permit,
}

impl HeldPackets {
    /// Creates the queue. Must be called within a tokio runtime.
    #[allow(unsafe_code)] // tokio cannot check who owns a descriptor.
    pub fn open(services: Arc<HeldServices>) -> io::Result<Self> {
        let queue = PacketQueue::open(QUEUE_LENGTH)?;
        // SAFETY: the queue owns one socket, which it neither closes nor replaces before it is dropped.
        let queue = unsafe { AsyncFd::register_with_interest(queue, Interest::READABLE) }?;
        Ok(HeldPackets {
            queue,
            services,
            waiting: Vec::new(),
        })
    }

    pub fn queue_number(&self) -> u16 {
        self.queue.get_ref().number()
    }

    /// Runs until the future is dropped. The datapath refuses a packet that is released while there is no backend.
    pub async fn run(mut self) {
        let mut holds = self.services.subscribe();
        let mut next_wake = Instant::now();
        loop {
            tokio::select! {
                received = self.queue.async_io_mut(Interest::READABLE, PacketQueue::receive) => {
                    let now = holds.borrow().clone();
                    // After an error the kernel has dropped packets, which their senders repeat.
                    for (id, bytes) in received.unwrap_or_default() {
                        self.take(id, &bytes, &now);
                    }
                }
                Ok(()) = holds.changed() => {
                    let now = holds.borrow_and_update().clone();
                    self.release(|packet| now.get(&packet.frontend).is_none());
                }
                () = sleep_until(next_wake), if !self.waiting.is_empty() => {
                    let now = Instant::now();
                    self.release(|packet| packet.deadline <= now);
                    self.waiting.iter().for_each(|packet| packet.permit.wake());
                    next_wake = now + WAKE_INTERVAL;
                }
            }
        }
    }

    fn take(&mut self, id: u32, bytes: &[u8], holds: &Holds) {
        let mut frontends = frontends(bytes).into_iter().flatten();
        let held = frontends.find_map(|key| Some((key, holds.service_at(&key)?.clone())));
        match held.and_then(|(key, service)| Some((key, self.services.permit(service)?))) {
            Some((frontend, permit)) => {
                permit.wake();
                self.waiting.push(Packet {
                    id,
                    frontend,
                    deadline: Instant::now() + HOLD_TIMEOUT,
                    permit,
                });
            }
            None => release(self.queue.get_mut(), id),
        }
    }

    fn release(&mut self, is_due: impl Fn(&Packet) -> bool) {
        for packet in self.waiting.extract_if(.., |packet| is_due(packet)) {
            release(self.queue.get_mut(), packet.id);
        }
    }
}

fn release(queue: &mut PacketQueue, id: u32) {
    if let Err(error) = queue.release(id) {
        tracing::debug!(%error, "cannot release a held packet");
    }
}

/// Returns the frontends that an IP packet may be for: at its destination, and at any address of the node. `None` for
/// a packet with IPv6 extension headers.
fn frontends(packet: &[u8]) -> Option<[FrontendKey; 2]> {
    let first = *packet.first()?;
    let (address, protocol, header): (IpAddr, _, _) = match first >> 4 {
        4 => (
            IpAddr::from(*packet.get(16..)?.first_chunk::<4>()?),
            packet[9],
            usize::from(first & 15) * 4,
        ),
        6 => (IpAddr::from(*packet.get(24..)?.first_chunk::<16>()?), packet[6], 40),
        _ => return None,
    };
    let protocol = match protocol {
        6 => Protocol::Tcp,
        17 => Protocol::Udp,
        132 => Protocol::Sctp,
        _ => return None,
    };
    let address = Address::from(address);
    let port = u16::from_be_bytes(*packet.get(header + 2..)?.first_chunk()?);
    let destinations = [Destination::Address(address), Destination::Node(address.family())];
    Some(destinations.map(|destination| FrontendKey::new(destination, port, protocol)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packet_names_its_frontend_unless_it_is_cut_short() {
        let mut v4 = vec![0; 28];
        (v4[0], v4[9], v4[16], v4[19], v4[27]) = (0x46, 6, 10, 7, 80);
        let mut v6 = vec![0; 44];
        (v6[0], v6[6], v6[24], v6[39], v6[43]) = (0x60, 17, 0xfd, 7, 53);
        for (packet, address, node) in [(v4, "10.0.0.7", "node:80/tcp"), (v6, "fd00::7", "node6:53/udp")] {
            let [at_address, at_node] = frontends(&packet).unwrap();
            let address = Destination::Address(address.parse::<IpAddr>().unwrap().into());
            assert_eq!((at_address.destination, at_node.to_string().as_str()), (address, node));
            assert!((0..packet.len()).all(|length| frontends(&packet[..length]).is_none()));
        }
    }
}
