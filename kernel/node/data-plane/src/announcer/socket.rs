//! Opens packet sockets, for which the agent has the capability, and the worker has not.
#![allow(unsafe_code)] // Socket filters and the addresses of packet(7) have no safe wrappers.
use super::frames::{ICMP_V6, IPV6, SOLICITATION};
use libc::{BPF_ABS, BPF_B, BPF_H, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_LD, BPF_RET, BPF_W, sock_filter};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use std::{
    io,
    os::fd::{AsRawFd, OwnedFd},
};
use tokio::io::{Interest, unix::AsyncFd};

/// Opens a socket for the frames of one EtherType on an interface; of IPv6 it gets only neighbour solicitations. Its filter is
/// locked, so the worker cannot read other traffic with it.
///
/// # Errors
/// If Linux has no packet sockets, or the process lacks `CAP_NET_RAW`.
pub fn open_socket(interface: u32, ether_type: u16) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::PACKET, SocketType::RAW, flags, None)?;

    let mut filter = filter(interface, ether_type);
    let program = libc::sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };

    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: ether_type.to_be(),
        sll_ifindex: interface.cast_signed(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };

    let fd = socket.as_raw_fd();
    let level = libc::SOL_SOCKET;
    let on = 1_i32;
    // SAFETY: the kernel only reads these values, each with its own size, and `filter`, which outlives the calls.
    let is_open = unsafe {
        libc::setsockopt(
            fd,
            level,
            libc::SO_ATTACH_FILTER,
            (&raw const program).cast(),
            size(&program),
        ) == 0
            && libc::setsockopt(fd, level, libc::SO_LOCK_FILTER, (&raw const on).cast(), size(&on)) == 0
            && libc::bind(fd, (&raw const address).cast(), size(&address)) == 0
    };

    if is_open {
        Ok(socket)
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Registers a socket with the current tokio runtime.
pub fn register(socket: &OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    let socket = socket.try_clone()?;
    // SAFETY: an `OwnedFd` neither closes nor replaces its descriptor before it is dropped.
    Ok(unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }?)
}

fn size<T>(value: &T) -> libc::socklen_t {
    size_of_val(value) as libc::socklen_t
}

/// Returns a program in classic BPF. Without it the socket would also get the frames of VLANs and of other hosts.
fn filter(interface: u32, ether_type: u16) -> Vec<sock_filter> {
    let instruction = |code: u32, k, jt, jf| sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let load = |size: u32, offset: i32| instruction(BPF_LD | size | BPF_ABS, offset.cast_unsigned(), 0, 0);
    let keep = |bytes| instruction(BPF_RET, bytes, 0, 0);
    let require = |size, offset, value| [load(size, offset), instruction(BPF_JMP | BPF_JEQ, value, 1, 0), keep(0)];
    let mut filter = vec![
        load(BPF_W, libc::SKF_AD_OFF + libc::SKF_AD_PKTTYPE),
        instruction(BPF_JMP | BPF_JGE, libc::PACKET_OTHERHOST.into(), 0, 1),
        keep(0),
    ];
    filter.extend(require(BPF_W, libc::SKF_AD_OFF + libc::SKF_AD_IFINDEX, interface));
    filter.extend(require(BPF_H, 12, ether_type.into()));
    if ether_type == IPV6 {
        filter.extend(require(BPF_B, 20, ICMP_V6.into()));
        filter.extend(require(BPF_B, 54, SOLICITATION.into()));
    }
    filter.push(keep(u32::MAX));
    filter
}
