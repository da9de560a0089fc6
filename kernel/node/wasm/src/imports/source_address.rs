//! Gives the sockets of a dormant pod its address, where Linux would choose one. These functions shadow Wasmtime's and call
//! them. They enforce nothing: [`SharedNetwork::allows`] refuses a socket that they have not bound.
use super::name_lookup::for_guest;
use futures::FutureExt;
use sampan_wasm_host::{Host, SharedNetwork};
use std::net::SocketAddr;
use wasmtime::component::{Linker, Resource};
use wasmtime_wasi::{
    p2::{
        self,
        bindings::sockets::{network::IpSocketAddress, tcp::HostTcpSocket, udp::HostUdpSocket},
    },
    p3::{self, bindings::sockets::types},
    sockets::{self, WasiSockets, WasiSocketsView},
};

/// The arguments of WASI 0.2 for a socket of the type `S`.
type Arguments<S> = (Resource<S>, Resource<p2::Network>, IpSocketAddress);

/// Returns the address to bind before a connection to `remote`.
fn towards(remote: SocketAddr) -> Option<SocketAddr> {
    SharedNetwork::get()?.own(remote)
}

fn without_wildcard(local: SocketAddr) -> SocketAddr {
    let own = towards(local).filter(|_| local.ip().is_unspecified());
    own.map_or(local, |own| SocketAddr::new(own.ip(), local.port()))
}

fn borrow<T: 'static>(resource: &Resource<T>) -> Resource<T> {
    Resource::new_borrow(resource.rep())
}

pub(super) fn bind_0_2(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    linker.instance("wasi:sockets/tcp@0.2.12")?.func_wrap(
        "[method]tcp-socket.start-connect",
        |mut store, (socket, network, remote): Arguments<p2::TcpSocket>| {
            let mut host = store.data_mut().sockets();
            if let Some(own) = towards(remote.into()) {
                // A bind never waits. It fails if the guest has bound the socket.
                let bound = HostTcpSocket::start_bind(&mut host, borrow(&socket), borrow(&network), own.into());
                if matches!(bound.now_or_never(), Some(Ok(()))) {
                    let _ = HostTcpSocket::finish_bind(&mut host, borrow(&socket));
                }
            }
            for_guest(host.start_connect(socket, network, remote))
        },
    )?;
    linker.instance("wasi:sockets/udp@0.2.12")?.func_wrap_async(
        "[method]udp-socket.start-bind",
        |mut store, (socket, network, local): Arguments<p2::UdpSocket>| {
            Box::new(async move {
                let mut host = store.data_mut().sockets();
                let local = without_wildcard(local.into());
                for_guest(HostUdpSocket::start_bind(&mut host, socket, network, local.into()).await)
            })
        },
    )
}

fn for_guest_0_3(result: p3::sockets::SocketResult<()>) -> wasmtime::Result<(Result<(), types::ErrorCode>,)> {
    match result {
        Ok(()) => Ok((Ok(()),)),
        Err(error) => Ok((Err(error.downcast()?),)),
    }
}

pub(super) fn bind_0_3(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let mut interface = linker.instance("wasi:sockets/types@0.3.0")?;
    interface.func_wrap_concurrent(
        "[method]tcp-socket.connect",
        |store, (socket, remote): (Resource<sockets::TcpSocket>, types::IpSocketAddress)| {
            Box::pin(async move {
                if let Some(own) = towards(remote.into()) {
                    store.with(|mut store| {
                        let mut host = store.data_mut().sockets();
                        let _ = types::HostTcpSocket::bind(&mut host, borrow(&socket), own.into()).now_or_never();
                    });
                }
                let host = store.with_getter::<WasiSockets>(Host::sockets);
                let connected = <WasiSockets as types::HostTcpSocketWithStore<Host>>::connect(&host, socket, remote);
                for_guest_0_3(connected.await)
            })
        },
    )?;
    interface.func_wrap_async(
        "[method]udp-socket.bind",
        |mut store, (socket, local): (Resource<sockets::UdpSocket>, types::IpSocketAddress)| {
            Box::new(async move {
                let mut host = store.data_mut().sockets();
                let local = without_wildcard(local.into());
                for_guest_0_3(types::HostUdpSocket::bind(&mut host, socket, local.into()).await)
            })
        },
    )
}
