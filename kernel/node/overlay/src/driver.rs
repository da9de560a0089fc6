//! The thread that moves packets between the TUN device, the mesh and the network.
use crate::{
    mesh::{LEAVE_TIMEOUT, Mesh, Peer},
    output::{Device, Network, raise_priority},
    packet::{OFFLOAD, Offload},
    socket::Received,
    status::{Drops, PeerStatus, Reason},
    tun,
};
use bytes::Bytes;
use parking_lot::Mutex;
use quinn_proto::Transmit;
use rustix::{
    event::{EventfdFlags, PollFd, PollFlags, eventfd, poll},
    fd::OwnedFd,
    time::Timespec,
};
use std::{
    collections::VecDeque,
    io,
    net::IpAddr,
    sync::{Arc, mpsc::Sender},
    time::{Duration, Instant},
};

/// Limits of what is read from one side before the other is served: calls, and bytes.
const MAX_RECEIVE_CALLS: usize = 8;
const MAX_READ_BYTES: usize = 256 << 10;

/// How long the last packets may wait for a socket that accepts none.
const LAST_SEND_TIMEOUT: Duration = Duration::from_millis(100);

/// A change in a running overlay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverlayEvent {
    /// All peers that are silent now, sorted by name. The first one comes once each of the first peers has connected
    /// or become silent, the others when this list changes.
    Silent(Vec<Peer>),
    /// The addresses of all pods that are still starting, of this node and its peers. It comes before the `Silent` in which
    /// their node is back, and before the first one.
    Starting(Vec<IpAddr>),
    /// True while all standing peers are silent, and no other is heard. It comes before the `Silent` that changes it.
    Isolated(bool),
    /// The thread has ended by itself: it has panicked, or the device was removed.
    Ended,
}

/// A command for the thread.
pub(crate) enum Command {
    SetPeers(Vec<Peer>),
    SetStarting(Vec<IpAddr>),
    CloseRefused,
    Peers(Sender<Vec<PeerStatus>>),
    Drops(Sender<Drops>),
    SetSocket(Network, Sender<()>),
    Leave,
}

/// Passes commands to the thread.
pub(crate) struct CommandQueue {
    /// None once the thread has ended.
    left: Mutex<Option<VecDeque<Command>>>,
    wakeup: OwnedFd,
}

impl CommandQueue {
    pub fn new() -> io::Result<Arc<Self>> {
        Ok(Arc::new(CommandQueue {
            left: Mutex::new(Some(VecDeque::new())),
            wakeup: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
        }))
    }

    pub fn leave(&self, order: Command) {
        if let Some(left) = self.left.lock().as_mut() {
            left.push_back(order);
        }
        // Fails only if the counter is at its limit, and then the thread is about to wake anyway.
        let _ = rustix::io::write(&self.wakeup, &1u64.to_ne_bytes());
    }

    fn take(&self) -> VecDeque<Command> {
        let _ = rustix::io::read(&self.wakeup, &mut [0; 8]);
        self.left.lock().as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Drops this and all later commands, so that no caller waits for an answer.
    pub fn close(&self) {
        *self.left.lock() = None;
    }
}

pub(crate) struct Driver {
    pub mesh: Mesh,
    network: Network,
    device: Device,
    pub commands: Arc<CommandQueue>,
    buffer: Vec<u8>,
    packets: Vec<u8>,
    /// Packets, in `packets`, that the socket did not accept yet.
    held: Option<Transmit>,
}

/// What is ready after a sleep.
struct Ready {
    commands: bool,
    network: bool,
    device: bool,
    /// The device was removed.
    gone: bool,
}

impl Driver {
    pub fn new(mesh: Mesh, network: Network, device: Device, commands: Arc<CommandQueue>) -> Self {
        Driver {
            mesh,
            network,
            device,
            commands,
            buffer: vec![0; tun::MAX_PACKET],
            packets: Vec::new(),
            held: None,
        }
    }

    /// Runs until a command to leave.
    pub fn run(mut self, peers: Vec<Peer>, on_event: &dyn Fn(OverlayEvent)) -> io::Result<()> {
        raise_priority();
        self.mesh.resume(peers, Instant::now());
        loop {
            let starting = self.mesh.poll_starting().map(OverlayEvent::Starting);
            let silent = self.mesh.poll_silent().map(OverlayEvent::Silent);
            let isolated = self.mesh.poll_isolated().map(OverlayEvent::Isolated);
            isolated.into_iter().chain(starting).chain(silent).for_each(on_event);
            let ready = self.sleep(None)?;
            if ready.gone {
                return Err(io::Error::other("its interface was removed"));
            }
            let now = Instant::now();
            if ready.commands && !self.run_commands(now) {
                self.leave(now);
                return Ok(());
            }
            self.serve(&ready, now);
        }
    }

    /// Reads the socket before the timers run: after a stall it has the packets that they wait for.
    fn serve(&mut self, ready: &Ready, now: Instant) {
        let has_backlog = ready.network && self.receive(now);
        self.mesh.set_backlog(has_backlog, now);
        self.mesh.expire(now);
        // Linux often answers within the write to the device.
        if ready.device || (ready.network && !self.mesh.is_leaving) {
            self.read(now);
        }
        self.transmit(now);
    }

    /// Ends the connections. The packets in the device's queue stay there for the next overlay.
    fn leave(&mut self, now: Instant) {
        self.receive(now);
        self.mesh.leave(now);
        self.transmit(now);
        let deadline = now + LEAVE_TIMEOUT + LAST_SEND_TIMEOUT;
        let mut now = now;
        while (!self.mesh.has_left() || self.held.is_some()) && now < deadline {
            let Ok(ready) = self.sleep(Some(deadline)) else { return };
            now = Instant::now();
            self.serve(&ready, now);
            if ready.gone {
                return;
            }
        }
    }

    /// Sleeps until there is something to do. Does not read from the device while the socket accepts no packets, nor
    /// while the overlay leaves, for which it has until `leave_deadline`.
    fn sleep(&self, leave_deadline: Option<Instant>) -> io::Result<Ready> {
        let due = self.mesh.due().into_iter().chain(leave_deadline).min();
        let until = due.map(|due| due.saturating_duration_since(Instant::now()));
        let until = until.and_then(|until| Timespec::try_from(until).ok());
        let (network, device) = match (&self.held, leave_deadline) {
            (Some(_), _) => (PollFlags::IN | PollFlags::OUT, PollFlags::empty()),
            (None, Some(_)) => (PollFlags::IN, PollFlags::empty()),
            (None, None) => (PollFlags::IN, PollFlags::IN),
        };
        let mut polled = [
            PollFd::new(&self.commands.wakeup, PollFlags::IN),
            PollFd::new(&self.network.port, network),
            PollFd::new(&self.device.tun, device),
        ];
        match poll(&mut polled, until.as_ref()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(Ready {
            commands: !polled[0].revents().is_empty(),
            network: polled[1].revents().intersects(PollFlags::IN | PollFlags::ERR),
            device: polled[2].revents().contains(PollFlags::IN),
            gone: polled[2].revents().contains(PollFlags::ERR),
        })
    }

    /// Receives packets from the network and writes them to the device. Returns true if the socket may have more.
    fn receive(&mut self, now: Instant) -> bool {
        let mut has_more = true;
        let mut sink = |head: &[u8], parts: &[Bytes]| self.device.write(head, parts);

        for _ in 0..MAX_RECEIVE_CALLS {
            let mesh = &mut self.mesh;
            let received = self.network.port.receive(|received| {
                let Received {
                    from,
                    to,
                    ecn,
                    mut bytes,
                    stride,
                } = received;
                while !bytes.is_empty() {
                    let packet = bytes.split_to(stride.min(bytes.len()));
                    mesh.handle_datagram(now, from, to, ecn, packet);
                }
            });

            has_more = received.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot receive packets");
                false
            });
            mesh.deliver(now, &mut sink);
            if !has_more {
                break;
            }
        }

        self.mesh.flush(&mut sink);
        has_more
    }

    /// Reads packets from the device and sends them.
    fn read(&mut self, now: Instant) {
        let mut taken = 0;
        while taken < MAX_READ_BYTES && self.held.is_none() {
            let length = match self.device.tun.read(&mut self.buffer) {
                Ok(Some(length)) => length,
                Ok(None) => break,
                Err(error) => {
                    // The interface is down.
                    tracing::debug!(%error, "cannot read from the device");
                    break;
                }
            };
            taken += length;
            let Some((stated, packet)) = self.buffer[..length].split_first_chunk_mut::<OFFLOAD>() else {
                continue;
            };
            let Some(offload) = Offload::read(stated) else { continue };
            self.mesh
                .submit(now, &offload, packet, &mut |head, parts| self.device.write(head, parts));
            // Send while the packet is in the processor's cache. A packet that does not fill a call waits for the next
            // ones.
            self.send(|mesh, most, packets| mesh.transmit_full(now, most, packets));
        }
    }

    /// Sends all pending packets, unless the socket accepts no more.
    fn transmit(&mut self, now: Instant) {
        if let Some(held) = self.held.take() {
            self.held = self.network.send(held, &mut self.packets);
        }
        self.send(|mesh, most, packets| mesh.transmit(now, most, packets));
    }

    /// Sends packets from `next` until there are none, or the socket accepts no more.
    fn send(&mut self, mut next: impl FnMut(&mut Mesh, &dyn Fn(usize) -> usize, &mut Vec<u8>) -> Option<Transmit>) {
        while self.held.is_none() {
            let port = &self.network.port;
            let Some(transmit) = next(&mut self.mesh, &|length| port.segments(length), &mut self.packets) else {
                return;
            };
            self.held = self.network.send(transmit, &mut self.packets);
        }
    }

    /// Executes pending commands. Returns false if the thread should end.
    fn run_commands(&mut self, now: Instant) -> bool {
        for order in self.commands.take() {
            match order {
                Command::SetPeers(peers) => self.mesh.set_peers(peers, now),
                Command::SetStarting(addresses) => self.mesh.set_starting(addresses, now),
                Command::CloseRefused => self.mesh.close_refused(now),
                // The caller may no longer wait for the answer.
                Command::Peers(answer) => drop(answer.send(self.mesh.status(now))),
                Command::Drops(answer) => {
                    self.mesh.dropped(None, Reason::Refused, self.device.take_refused());
                    let _ = answer.send(self.mesh.drops());
                }
                Command::SetSocket(network, answer) => {
                    self.network = network;
                    self.mesh.moved_here(now);
                    let _ = answer.send(());
                }
                Command::Leave => return false,
            }
        }
        true
    }
}
