//! Writes packets to the socket and to the device. Linux copies, filters and routes a packet within that call, so with
//! enough processors a thread for each of the two makes the large calls.
//!
//! Keeps the invariant O7 of `docs/internals/networking.md`.
use crate::{socket::UdpPort, tun::Tun};
use bytes::Bytes;
use quinn_proto::Transmit;
use std::{
    io,
    os::fd::AsFd,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
        mpsc::{SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
};

/// A call with fewer bytes costs less than waking a thread.
const LARGE_CALL: usize = 32 << 10;

/// Calls that may wait for a thread. The next one blocks.
const MAX_QUEUED: usize = 16;

/// The nice value of the overlay's threads. They do the work that Linux does in interrupts for other interfaces: while
/// one waits for a processor, all traffic between nodes waits.
const NICE: i32 = -15;

pub(crate) fn raise_priority() {
    // On Linux each thread has a nice value of its own: setpriority(2).
    if let Err(error) = rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICE) {
        tracing::debug!(%error, "the overlay keeps the priority that it has inherited");
    }
}

/// A thread that makes calls in order. Dropping it waits for the last one.
struct OutputThread<T> {
    running: Option<(SyncSender<T>, JoinHandle<()>)>,
    unfinished: Arc<AtomicUsize>,
}

impl<T: Send + 'static> OutputThread<T> {
    fn start(name: &str, mut make: impl FnMut(T) + Send + 'static) -> io::Result<Self> {
        let (queue, calls) = sync_channel(MAX_QUEUED);
        let unfinished = Arc::new(AtomicUsize::new(0));
        let count = unfinished.clone();
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
            raise_priority();
            for call in calls {
                make(call);
                count.fetch_sub(1, Ordering::Release);
            }
        })?;
        let running = Some((queue, thread));
        Ok(OutputThread { running, unfinished })
    }

    /// Returns true for a large call, and for one that would otherwise overtake another.
    fn takes(&self, bytes: usize) -> bool {
        bytes >= LARGE_CALL || self.unfinished.load(Ordering::Acquire) > 0
    }

    fn push(&self, call: T) {
        if let Some((queue, _)) = &self.running {
            self.unfinished.fetch_add(1, Ordering::Relaxed);
            // Fails only after a panic, which ends the process.
            let _ = queue.send(call);
        }
    }
}

impl<T> Drop for OutputThread<T> {
    fn drop(&mut self) {
        if let Some((queue, thread)) = self.running.take() {
            drop(queue);
            let _ = thread.join();
        }
    }
}

/// The socket with its thread.
pub(crate) struct Network {
    pub port: UdpPort,
    thread: Option<OutputThread<(Transmit, Vec<u8>)>>,
}

impl Network {
    pub fn new(port: UdpPort, has_thread: bool) -> io::Result<Self> {
        let start = || {
            let mut port = UdpPort::new(port.as_fd().try_clone_to_owned()?)?;
            OutputThread::start("overlay-send", move |(transmit, packets): (Transmit, Vec<u8>)| {
                // A full socket loses the packets, as a router's queue does. Waiting would stop the receiving, too.
                port.send(&transmit, &packets);
            })
        };
        let thread = has_thread.then(start).transpose()?;
        Ok(Network { port, thread })
    }

    /// Sends packets, and may take their buffer. Returns the call if it must be repeated, since the socket is full.
    pub fn send(&mut self, transmit: Transmit, packets: &mut Vec<u8>) -> Option<Transmit> {
        let Some(thread) = self.thread.as_ref().filter(|thread| thread.takes(transmit.size)) else {
            return (!self.port.send(&transmit, packets)).then_some(transmit);
        };
        thread.push((transmit, std::mem::take(packets)));
        None
    }
}

/// The device with its thread.
pub(crate) struct Device {
    pub tun: Arc<Tun>,
    refused: Arc<AtomicU64>,
    thread: Option<OutputThread<(Vec<u8>, Vec<Bytes>)>>,
}

impl Device {
    pub fn new(tun: Tun, has_thread: bool) -> io::Result<Self> {
        let tun = Arc::new(tun);
        let refused = Arc::new(AtomicU64::new(0));
        let direct = Device {
            tun: tun.clone(),
            refused: refused.clone(),
            thread: None,
        };
        let write = move |(head, parts): (Vec<u8>, Vec<Bytes>)| direct.write(&head, &parts);
        let thread = has_thread
            .then(|| OutputThread::start("overlay-write", write))
            .transpose()?;
        Ok(Device { tun, refused, thread })
    }

    pub fn write(&self, head: &[u8], parts: &[Bytes]) {
        if let Some(thread) = &self.thread
            && thread.takes(parts.iter().map(Bytes::len).sum())
        {
            thread.push((head.to_vec(), parts.to_vec()));
        } else if self.tun.write(head, parts).is_err() {
            self.refused.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the number of packets that Linux has refused since the last call.
    pub fn take_refused(&self) -> u64 {
        self.refused.swap(0, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_call_overtakes_no_large_one() {
        let (made, calls) = sync_channel(0);
        let thread = OutputThread::start("test", move |call| made.send(call).unwrap()).unwrap();
        assert!(!thread.takes(1) && thread.takes(LARGE_CALL));
        thread.push("large");
        let takes_small = thread.takes(1);
        thread.push("small");
        assert_eq!(Vec::from_iter(calls.iter().take(2)), ["large", "small"]);
        assert!(takes_small);
    }
}
