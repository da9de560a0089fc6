//! Applies the allowed hosts to `wasi:sockets/ip-name-lookup`. Wasmtime has no hook for it, so these functions replace its
//! own and call them. The interfaces' versions must be those of Wasmtime.
use sampan_wasm_host::{Host, SharedNetwork};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use wasmtime::component::{Linker, Resource};
use wasmtime_wasi::{
    p2::{
        SocketError,
        bindings::sockets::{
            ip_name_lookup::{Host as _, HostResolveAddressStream, ResolveAddressStream},
            network::{ErrorCode, IpAddress, Network},
        },
    },
    p3::bindings::sockets as p3,
    sockets::{WasiSockets, WasiSocketsView},
};

fn v4(octets: (u8, u8, u8, u8)) -> IpAddr {
    Ipv4Addr::from(<[u8; 4]>::from(octets)).into()
}

fn v6(segments: (u16, u16, u16, u16, u16, u16, u16, u16)) -> IpAddr {
    Ipv6Addr::from(<[u16; 8]>::from(segments)).into()
}

/// Separates the error codes for the guest from traps.
pub(super) fn for_guest<T>(result: Result<T, SocketError>) -> wasmtime::Result<(Result<T, ErrorCode>,)> {
    match result {
        Ok(value) => Ok((Ok(value),)),
        Err(error) => Ok((Err(error.downcast()?),)),
    }
}

/// Returns what Wasmtime resolves in place of a name. In a shared network that is its first address, since Wasmtime's
/// queries would not have the pod's address.
async fn for_wasmtime(name: &str) -> Option<String> {
    match SharedNetwork::get() {
        Some(network) => network.lookup(name).await.ok()?.first().map(IpAddr::to_string),
        None => Some(name.to_owned()),
    }
}

pub(super) fn restrict_0_2(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let mut interface = linker.instance("wasi:sockets/ip-name-lookup@0.2.12")?;
    interface.func_wrap_async(
        "resolve-addresses",
        |mut store, (network, name): (Resource<Network>, String)| {
            Box::new(async move {
                let access = store.data().access();
                if access.as_ref().is_some_and(|access| !access.may_resolve(&name)) {
                    return Ok((Err(ErrorCode::AccessDenied),));
                }
                let Some(asked) = for_wasmtime(&name).await else {
                    return Ok((Err(ErrorCode::NameUnresolvable),));
                };

                let host = store.data_mut();
                let stream = host.sockets().resolve_addresses(network, asked);
                if let (Some(_), Ok(stream)) = (access, &stream) {
                    host.lookups.insert(stream.rep(), name.chars().take(256).collect());
                }
                for_guest(stream)
            })
        },
    )?;

    interface.func_wrap(
        "[method]resolve-address-stream.resolve-next-address",
        |mut store, (stream,): (Resource<ResolveAddressStream>,)| {
            let host = store.data_mut();
            let number = stream.rep();
            let next = host.sockets().resolve_next_address(stream);
            if let (Ok(Some(address)), Some(access), Some(name)) = (&next, host.access(), host.lookups.get(&number)) {
                match *address {
                    IpAddress::Ipv4(octets) => access.record(v4(octets), name),
                    IpAddress::Ipv6(segments) => access.record(v6(segments), name),
                }
            }
            for_guest(next)
        },
    )
}

pub(super) fn restrict_0_3(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    use p3::ip_name_lookup::{ErrorCode, HostWithStore};
    let mut interface = linker.instance("wasi:sockets/ip-name-lookup@0.3.0")?;
    interface.func_wrap_concurrent("resolve-addresses", |store, (name,): (String,)| {
        Box::pin(async move {
            let access = store.with(|mut store| store.data_mut().access());
            if access.as_ref().is_some_and(|access| !access.may_resolve(&name)) {
                return Ok((Err(ErrorCode::AccessDenied),));
            }
            let Some(asked) = for_wasmtime(&name).await else {
                return Ok((Err(ErrorCode::NameUnresolvable),));
            };
            let sockets = store.with_getter::<WasiSockets>(Host::sockets);
            let found = WasiSockets::resolve_addresses(&sockets, asked).await?;
            if let (Some(access), Ok(addresses)) = (access, &found) {
                for address in addresses {
                    match *address {
                        p3::types::IpAddress::Ipv4(octets) => access.record(v4(octets), &name),
                        p3::types::IpAddress::Ipv6(segments) => access.record(v6(segments), &name),
                    }
                }
            }
            Ok((found,))
        })
    })
}
