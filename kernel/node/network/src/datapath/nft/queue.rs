//! A queue of netfilter, in which packets wait in the kernel until this process lets them go on.
//!
//! The constants are from Linux's `include/uapi/linux/netfilter/nfnetlink_queue.h`.
use super::{
    message::{Bytes, F_ACK, F_REQUEST, attribute, messages},
    socket::{Socket, code},
};
use std::{
    io,
    ops::Range,
    os::fd::{AsRawFd, RawFd},
};

const PACKET: u16 = 3 << 8;
const VERDICT: u16 = 3 << 8 | 1;
const CONFIG: u16 = 3 << 8 | 2;

/// Attributes of packets and verdicts.
const PACKET_HEADER: u16 = 1;
const VERDICT_HEADER: u16 = 2;
const PAYLOAD: u16 = 10;

/// Attributes of the configuration.
const COMMAND: u16 = 1;
const PARAMETERS: u16 = 2;
const MAX_LENGTH: u16 = 3;

const BIND: u8 = 1;
const COPY_PACKET: u8 = 2;
const ACCEPT: u32 = 1;

/// Bytes of a packet that the kernel sends: the longest IPv4 header, and the ports.
const COPIED_BYTES: u32 = 64;

/// The first free one of these numbers is used. Other programs usually count from 0.
const NUMBERS: Range<u16> = 21_300..21_400;

/// A queue. Dropping it drops the packets in it.
pub(crate) struct PacketQueue {
    socket: Socket,
    number: u16,
}

impl PacketQueue {
    /// Creates a queue for `length` packets. The kernel drops further ones, and their senders repeat them.
    pub(crate) fn open(length: u32) -> io::Result<Self> {
        let mut queue = PacketQueue {
            socket: Socket::open()?,
            number: NUMBERS.start,
        };
        loop {
            match queue.bind(length) {
                Err(error) if error.raw_os_error() == Some(libc::EPERM) && queue.number + 1 < NUMBERS.end => {
                    queue.number += 1;
                }
                bound => return bound.map(|()| queue),
            }
        }
    }

    fn bind(&mut self, length: u32) -> io::Result<()> {
        let mut bytes = Bytes::default();
        let begin = bytes.message(CONFIG, F_REQUEST | F_ACK, 1, 0, self.number);
        bytes.bytes(COMMAND, &[BIND, 0, 0, 0]);
        bytes.bytes(PARAMETERS, &[&COPIED_BYTES.to_be_bytes()[..], &[COPY_PACKET]].concat());
        bytes.u32(MAX_LENGTH, length);
        bytes.close_message(begin);
        self.socket.send(&bytes.0)?;
        let answer = self.socket.read()?.and_then(|datagram| messages(datagram).next());
        match answer.as_ref().map_or(libc::EPROTO, code) {
            0 => Ok(()),
            code => Err(io::Error::from_raw_os_error(code)),
        }
    }

    pub(crate) fn number(&self) -> u16 {
        self.number
    }

    /// Returns the packets of the kernel's next datagram, each with its id and its first bytes.
    ///
    /// # Errors
    /// `WouldBlock` if there is none.
    pub(crate) fn receive(&mut self) -> io::Result<Vec<(u32, Vec<u8>)>> {
        let datagram = self.socket.read()?.ok_or(io::ErrorKind::WouldBlock)?;
        let packets = messages(datagram).filter(|message| message.kind == PACKET);
        let packets = packets.filter_map(|message| {
            let attributes = message.body.get(4..)?;
            let id = u32::from_be_bytes(*attribute(attributes, PACKET_HEADER)?.first_chunk()?);
            Some((id, attribute(attributes, PAYLOAD).unwrap_or_default().to_vec()))
        });
        Ok(packets.collect())
    }

    /// Lets a packet go on to the next chain.
    pub(crate) fn release(&mut self, id: u32) -> io::Result<()> {
        let mut bytes = Bytes::default();
        let begin = bytes.message(VERDICT, F_REQUEST, 0, 0, self.number);
        bytes.bytes(VERDICT_HEADER, &[ACCEPT, id].map(u32::to_be_bytes).concat());
        bytes.close_message(begin);
        self.socket.send(&bytes.0)
    }
}

impl AsRawFd for PacketQueue {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.socket.as_raw_fd()
    }
}
