//! The UDP socket. Sends and receives many packets with each call.
use bytes::BytesMut;
use quinn_proto::{EcnCodepoint, Transmit};
use quinn_udp::{RecvMeta, UdpSocketState};
use rustix::{
    fd::{AsFd, BorrowedFd, OwnedFd},
    net::sockopt,
};
use std::{
    io::{self, IoSliceMut},
    net::{IpAddr, SocketAddr, UdpSocket},
};

/// Size in bytes of Linux's buffer in each direction.
const SOCKET_BUFFER: usize = 8 << 20;

/// Buffers of a receive call, the longest datagram, and the size of a buffer.
const MAX_BATCH: usize = 4;
const MAX_DATAGRAM: usize = 65_536;
const RECEIVE_BUFFER: usize = MAX_DATAGRAM + 4096;

/// Limit of the buffers that are kept for reuse.
const MAX_SPENT: usize = 24;

/// Limit in bytes of one call, that of a UDP packet.
const MAX_SEND: usize = 65_507;

/// Packets that arrived together from one sender.
pub(crate) struct Received {
    pub from: SocketAddr,
    pub to: Option<IpAddr>,
    pub ecn: Option<EcnCodepoint>,
    pub bytes: BytesMut,
    /// Length of each packet but the last.
    pub stride: usize,
}

pub(crate) struct UdpPort {
    socket: UdpSocket,
    state: UdpSocketState,
    buffers: Vec<BytesMut>,
    spent: SpentBuffers,
    metas: Vec<RecvMeta>,
    /// Whether replies are sent from the address that received the request.
    pinned: bool,
}

/// Receive buffers that are used up, the latest last. Each can be reused once all its packets were dropped.
#[derive(Default)]
struct SpentBuffers(Vec<BytesMut>);

impl SpentBuffers {
    /// Replaces a buffer with a whole one.
    ///
    /// # Safety
    /// The buffer must have no allocation, or be the rest of one from here, so that all its memory is initialised.
    #[allow(unsafe_code)] // `resize` would write each byte once more than Linux does.
    unsafe fn renew(&mut self, buffer: &mut BytesMut) {
        buffer.clear();
        if self.0.len() == MAX_SPENT {
            self.0.remove(0);
        }
        self.0.push(std::mem::take(buffer));
        let Some(free) = self.0.iter_mut().rposition(|spent| spent.try_reclaim(RECEIVE_BUFFER)) else {
            *buffer = BytesMut::zeroed(RECEIVE_BUFFER);
            return;
        };
        *buffer = self.0.remove(free);
        // SAFETY: `try_reclaim` never allocates, so by the caller's guarantee `zeroed` has initialised these bytes.
        unsafe { buffer.set_len(RECEIVE_BUFFER) };
    }
}

/// Binds a socket with large buffers.
pub(crate) fn bind(address: SocketAddr) -> io::Result<OwnedFd> {
    let socket = UdpSocket::bind(address)?;
    // Root may exceed the system's limit.
    if sockopt::set_socket_recv_buffer_size_force(&socket, SOCKET_BUFFER).is_err() {
        sockopt::set_socket_recv_buffer_size(&socket, SOCKET_BUFFER)?;
    }
    if sockopt::set_socket_send_buffer_size_force(&socket, SOCKET_BUFFER).is_err() {
        sockopt::set_socket_send_buffer_size(&socket, SOCKET_BUFFER)?;
    }
    Ok(socket.into())
}

impl UdpPort {
    /// Uses a socket of [`bind`]. Needs no capability, and leaves the sizes of the buffers alone.
    pub fn new(socket: OwnedFd) -> io::Result<Self> {
        let socket = UdpSocket::from(socket);
        let state = UdpSocketState::new((&socket).into())?;
        Ok(UdpPort {
            socket,
            state,
            buffers: (0..MAX_BATCH).map(|_| BytesMut::new()).collect(),
            spent: SpentBuffers::default(),
            metas: vec![RecvMeta::default(); MAX_BATCH],
            pinned: true,
        })
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    pub fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }

    /// Returns how many packets of this length one call can send.
    pub fn segments(&self, length: usize) -> usize {
        self.state.max_gso_segments().min(MAX_SEND / length.max(1)).max(1)
    }

    /// Receives packets. Returns true if the socket may have more.
    #[allow(unsafe_code)] // The call of `renew`.
    pub fn receive(&mut self, mut each: impl FnMut(Received)) -> io::Result<bool> {
        for buffer in &mut self.buffers {
            if buffer.len() < MAX_DATAGRAM {
                // SAFETY: the buffers begin without an allocation, and are only renewed and split.
                unsafe { self.spent.renew(buffer) };
            }
        }

        let mut slices = self.buffers.iter_mut().map(|buffer| IoSliceMut::new(buffer));
        let mut slices: [IoSliceMut<'_>; MAX_BATCH] =
            std::array::from_fn(|_| slices.next().unwrap_or_else(|| IoSliceMut::new(&mut [])));
        let count = match self.state.recv((&self.socket).into(), &mut slices, &mut self.metas) {
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            // An ICMP error for an earlier packet.
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Ok(true),
            Err(error) => return Err(error),
        };

        for (meta, buffer) in self.metas[..count].iter().zip(&mut self.buffers) {
            each(Received {
                from: meta.addr,
                to: meta.dst_ip,
                ecn: meta.ecn.and_then(|ecn| EcnCodepoint::from_bits(ecn as u8)),
                bytes: buffer.split_to(meta.len),
                stride: meta.stride.max(1),
            });
        }

        // More is likely to have followed joined packets. After a single one another call would only delay the answer.
        Ok(count > 1 || self.metas[0].len > self.metas[0].stride)
    }

    /// Sends packets. Returns false if Linux's buffer is full.
    pub fn send(&mut self, transmit: &Transmit, contents: &[u8]) -> bool {
        let send = |state: &UdpSocketState, from: Option<IpAddr>| {
            let transmit = quinn_udp::Transmit {
                destination: transmit.destination,
                ecn: transmit
                    .ecn
                    .and_then(|ecn| quinn_udp::EcnCodepoint::from_bits(ecn as u8)),
                contents: &contents[..transmit.size],
                segment_size: transmit.segment_size,
                src_ip: from,
            };
            state.try_send((&self.socket).into(), &transmit)
        };

        let from = transmit.src_ip.filter(|_| self.pinned);
        match send(&self.state, from) {
            Ok(()) => true,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => false,
            // The source address no longer belongs to this machine. quinn-udp disables features after such an error, so
            // its state is created anew.
            Err(error) if from.is_some() && error.raw_os_error() != Some(libc::EMSGSIZE) => {
                self.pinned = false;
                if let Ok(state) = UdpSocketState::new((&self.socket).into()) {
                    self.state = state;
                }
                let _ = send(&self.state, None);
                true
            }
            // MTU probes are expected to fail, and everything else is sent again by its own protocol.
            Err(error) => {
                tracing::trace!(%error, to = %transmit.destination, "not sent");
                true
            }
        }
    }
}

impl AsFd for UdpPort {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
