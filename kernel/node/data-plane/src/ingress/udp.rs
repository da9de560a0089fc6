//! UDP routes. Each address and port of a client has a session, with its own socket to one backend.
//!
//! Keeps the invariant I5 of `docs/internals/networking.md`.
use super::{
    metrics::IngressCounter,
    slots::{ConnectionSlot, Holder},
    state::Proxy,
};
use crate::tables::ListenerSocket;
use sampan_wasm::BoxError;
use std::{
    collections::HashMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::UdpSocket,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
};
use tokio_util::sync::CancellationToken;

const MAX_DATAGRAM: usize = 64 << 10;

/// Limits of the datagrams that wait, as for a backend that sleeps: their number in a session, and their bytes in all sessions
/// of a socket.
const MAX_QUEUED: usize = 256;
const MAX_QUEUED_BYTES: usize = 4 << 20;

/// A datagram's bytes in a queue, beyond its content.
const QUEUE_OVERHEAD: usize = 64;

/// Interval at which a session checks that its route still leads to its backend.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Datagram = (Vec<u8>, OwnedSemaphorePermit);

pub struct UdpListener {
    pub proxy: Arc<Proxy>,
    pub row: Arc<ListenerSocket>,
    /// It is bound to one address, so replies come from the address that the client has asked.
    pub socket: UdpSocket,
    /// Ends the sessions.
    pub closing: CancellationToken,
}

struct Session {
    listener: Arc<UdpListener>,
    client: SocketAddr,
    pool: String,
    slot: ConnectionSlot,
}

impl UdpListener {
    /// Reads datagrams for as long as the future is polled. The sessions still pass replies on after that.
    pub async fn run(self) {
        let this = Arc::new(self);
        let budget = Arc::new(Semaphore::new(MAX_QUEUED_BYTES));
        let mut sessions = HashMap::<SocketAddr, mpsc::Sender<Datagram>>::new();
        let mut buffer = vec![0; MAX_DATAGRAM];
        loop {
            // An error concerns one datagram.
            let Ok((length, client)) = this.socket.recv_from(&mut buffer).await else {
                continue;
            };
            if sessions.get(&client).is_none_or(mpsc::Sender::is_closed) {
                if sessions.len() >= 2 * this.proxy.limits.sessions {
                    sessions.retain(|_, session| !session.is_closed());
                }
                sessions.extend(this.open(client).map(|session| (client, session)));
            }
            let permit = budget.clone().try_acquire_many_owned((length + QUEUE_OVERHEAD) as u32);
            if let (Some(session), Ok(permit)) = (sessions.get(&client), permit) {
                let _ = session.try_send((buffer[..length].to_vec(), permit));
            }
        }
    }

    fn open(self: &Arc<Self>, client: SocketAddr) -> Option<mpsc::Sender<Datagram>> {
        let proxy = &self.proxy;
        let routing = self.proxy.routing.read().clone();
        let Some(pool) = routing.stream_pool(&self.row, "", client.ip()) else {
            proxy.metrics.count(IngressCounter::NoRoute);
            return None;
        };
        proxy.metrics.count(IngressCounter::Connections);
        let session = Session {
            listener: self.clone(),
            client,
            pool: pool.to_owned(),
            slot: proxy
                .sessions
                .take(Holder::new(client.ip(), &proxy.stopping), &proxy.metrics),
        };
        let (sender, datagrams) = mpsc::channel(MAX_QUEUED);
        proxy.tasks.spawn(session.run(datagrams));
        Some(sender)
    }
}

impl Session {
    async fn run(self, datagrams: mpsc::Receiver<Datagram>) {
        tokio::select! {
            result = self.relay(datagrams) => if let Err(error) = result {
                tracing::debug!(%error, pool = self.pool, from = %self.client, "a session of UDP ended early");
            },
            () = self.slot.holder.activity.idle_for(self.listener.proxy.timeouts.udp_idle) => {}
            () = self.slot.holder.aborted.cancelled() => {}
            () = self.listener.closing.cancelled() => {}
        }
    }

    async fn relay(&self, mut datagrams: mpsc::Receiver<Datagram>) -> Result<(), BoxError> {
        let backend = self.backend().await?;
        let any: IpAddr = match backend {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect(backend).await?;
        let mut reply = Vec::with_capacity(MAX_DATAGRAM);
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.reset();
        loop {
            reply.clear();
            tokio::select! {
                Some((datagram, _)) = datagrams.recv() => socket.send(&datagram).await?,
                length = socket.recv_buf(&mut reply) => self.listener.socket.send_to(&reply[..length?], self.client).await?,
                _ = checks.tick() => if self.leads_to(backend) { continue } else { return Ok(()) },
            };
            self.slot.holder.activity.moved();
        }
    }

    async fn backend(&self) -> Result<SocketAddr, BoxError> {
        let routing = self.listener.proxy.routing.read().clone();
        let backends = self.listener.proxy.backends(&routing, &self.pool).await?;
        let first = self
            .listener
            .proxy
            .allowed_in_order(&routing, &self.pool, &backends, None)?
            .pop_front();
        Ok(first.ok_or("the pool is empty")?.address)
    }

    fn leads_to(&self, backend: SocketAddr) -> bool {
        let routing = self.listener.proxy.routing.read().clone();
        let host = routing.table.host(&self.listener.row.listener, "");
        host.is_some_and(|host| routing.table.has_stream_pool(&host.group, self.client.ip(), &self.pool))
            && routing.addresses(&self.pool).any(|address| address == backend)
    }
}
