//! The thread that moves packets between the TUN device, the mesh and the network.
use crate::{
    mesh::{Mesh, Peer},
    packet::{OFFLOAD, Offload},
    socket::{Received, UdpPort},
    status::{Drops, PeerStatus, Reason},
    tun::{self, Tun},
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
    net::SocketAddr,
    sync::{Arc, mpsc::Sender},
    time::{Duration, Instant},
};

/// Limits of what is read from one side before the other is served: calls, and bytes.
const MAX_RECEIVE_CALLS: usize = 8;
const MAX_READ_BYTES: usize = 256 << 10;

/// How often, and with which delay, binding an address is tried again after its old socket was closed.
const MAX_REBIND_ATTEMPTS: u32 = 50;
const REBIND_RETRY_DELAY: Duration = Duration::from_millis(5);

/// The thread's nice value. It does the work that Linux does in interrupts for other interfaces: while it waits for a
/// processor, all traffic between nodes waits.
const NICE: i32 = -15;

/// A command for the thread.
pub(crate) enum Command {
    SetPeers(Vec<Peer>),
    Peers(Sender<Vec<PeerStatus>>),
    Drops(Sender<Drops>),
    Rebind(SocketAddr, Sender<io::Result<SocketAddr>>),
    Leave,
}

/// Passes commands to the thread.
pub(crate) struct CommandQueue {
    left: Mutex<VecDeque<Command>>,
    wakeup: OwnedFd,
}

impl CommandQueue {
    pub fn new() -> io::Result<Arc<Self>> {
        Ok(Arc::new(CommandQueue {
            left: Mutex::new(VecDeque::new()),
            wakeup: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
        }))
    }

    pub fn leave(&self, order: Command) {
        self.left.lock().push_back(order);
        // Fails only if the counter is at its limit, and then the thread is about to wake anyway.
        let _ = rustix::io::write(&self.wakeup, &1u64.to_ne_bytes());
    }

    fn take(&self) -> VecDeque<Command> {
        let _ = rustix::io::read(&self.wakeup, &mut [0; 8]);
        std::mem::take(&mut *self.left.lock())
    }
}

pub(crate) struct Driver {
    pub mesh: Mesh,
    pub port: UdpPort,
    pub tun: Tun,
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
    pub fn new(mesh: Mesh, port: UdpPort, tun: Tun, commands: Arc<CommandQueue>) -> Self {
        Driver {
            mesh,
            port,
            tun,
            commands,
            buffer: vec![0; tun::MAX_PACKET],
            packets: Vec::new(),
            held: None,
        }
    }

    /// Runs until a command to leave.
    pub fn run(mut self) {
        // On Linux each thread has a nice value of its own: setpriority(2).
        if let Err(error) = rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICE) {
            tracing::debug!(%error, "the overlay runs at the usual priority");
        }
        loop {
            let ready = match self.sleep() {
                Ok(ready) => ready,
                Err(error) => return tracing::error!(%error, "the overlay stops: cannot wait for packets"),
            };
            if ready.gone {
                return tracing::error!("the overlay stops: its interface was removed");
            }
            let now = Instant::now();
            if ready.commands && !self.run_commands(now) {
                self.mesh.leave(now);
                self.transmit(now);
                return;
            }
            self.mesh.expire(now);
            let mut refused = 0;
            if ready.network {
                refused += self.receive(now);
            }
            if ready.device {
                refused += self.read(now);
            }
            self.mesh.dropped(None, Reason::Refused, refused);
            self.transmit(now);
        }
    }

    /// Sleeps until there is something to do. Does not read from the device while the socket accepts no packets.
    fn sleep(&self) -> io::Result<Ready> {
        let until = self.mesh.due().map(|due| due.saturating_duration_since(Instant::now()));
        let until = until.and_then(|until| Timespec::try_from(until).ok());
        let (network, device) = match self.held {
            Some(_) => (PollFlags::IN | PollFlags::OUT, PollFlags::empty()),
            None => (PollFlags::IN, PollFlags::IN),
        };
        let mut polled = [
            PollFd::new(&self.commands.wakeup, PollFlags::IN),
            PollFd::new(&self.port, network),
            PollFd::new(&self.tun, device),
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

    /// Receives packets from the network and writes them to the device. Returns the number that the device refused.
    fn receive(&mut self, now: Instant) -> u64 {
        let mut refused = 0;
        let mut sink = device_sink(&self.tun, &mut refused);
        for _ in 0..MAX_RECEIVE_CALLS {
            let mesh = &mut self.mesh;
            let received = self.port.receive(|received| {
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
            match received {
                Ok(true) => mesh.deliver(now, &mut sink),
                Ok(false) => break,
                Err(error) => {
                    tracing::warn!(%error, "cannot receive packets");
                    break;
                }
            }
        }
        self.mesh.flush(&mut sink);
        drop(sink);
        refused
    }

    /// Reads packets from the device and sends them. Returns the number of replies that the device refused.
    fn read(&mut self, now: Instant) -> u64 {
        let mut refused = 0;
        let mut taken = 0;
        while taken < MAX_READ_BYTES && self.held.is_none() {
            let length = match self.tun.read(&mut self.buffer) {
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
                .submit(now, &offload, packet, &mut device_sink(&self.tun, &mut refused));
            // Send while the packet is in the processor's cache. A packet that does not fill a call waits for the next
            // ones.
            self.send(|mesh, most, packets| mesh.transmit_full(now, most, packets));
        }
        refused
    }

    /// Sends all pending packets, unless the socket accepts no more.
    fn transmit(&mut self, now: Instant) {
        if let Some(held) = self.held.take()
            && !self.port.send(&held, &self.packets)
        {
            self.held = Some(held);
            return;
        }
        self.send(|mesh, most, packets| mesh.transmit(now, most, packets));
    }

    /// Sends packets from `next` until there are none, or the socket accepts no more.
    fn send(&mut self, mut next: impl FnMut(&mut Mesh, &dyn Fn(usize) -> usize, &mut Vec<u8>) -> Option<Transmit>) {
        while self.held.is_none() {
            let port = &self.port;
            let Some(transmit) = next(&mut self.mesh, &|length| port.segments(length), &mut self.packets) else {
                return;
            };
            if !self.port.send(&transmit, &self.packets) {
                self.held = Some(transmit);
            }
        }
    }

    /// Executes pending commands. Returns false if the thread should end.
    fn run_commands(&mut self, now: Instant) -> bool {
        for order in self.commands.take() {
            match order {
                Command::SetPeers(peers) => self.mesh.set_peers(peers, now),
                // The caller may no longer wait for the answer.
                Command::Peers(answer) => drop(answer.send(self.mesh.status(now))),
                Command::Drops(answer) => drop(answer.send(self.mesh.drops())),
                Command::Rebind(address, answer) => drop(answer.send(self.rebind(address, now))),
                Command::Leave => return false,
            }
        }
        true
    }

    fn rebind(&mut self, address: SocketAddr, now: Instant) -> io::Result<SocketAddr> {
        // The same address can only be bound again once the old socket is closed.
        let before = self.port.local_addr()?;
        if before.port() == address.port() && address.port() != 0 {
            let elsewhere = SocketAddr::new(address.ip(), 0);
            self.port = UdpPort::bind(elsewhere).or_else(|_| UdpPort::bind(SocketAddr::new(before.ip(), 0)))?;
        }
        // A child process that is being started holds the old socket, too, until its exec.
        let mut attempts = 0;
        self.port = loop {
            match UdpPort::bind(address) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse && attempts < MAX_REBIND_ATTEMPTS => {
                    attempts += 1;
                    std::thread::sleep(REBIND_RETRY_DELAY);
                }
                bound => break bound?,
            }
        };
        self.mesh.moved_here(now);
        self.port.local_addr()
    }
}

/// Returns a sink that writes packets to the device and counts the refused ones.
fn device_sink<'a>(tun: &'a Tun, refused: &'a mut u64) -> impl FnMut(&[u8], &[Bytes]) + 'a {
    |head, parts| *refused += u64::from(tun.write(head, parts).is_err())
}
