//! QUIC between nodes: packets go as datagrams, without congestion control, since the TCP inside has its own.
use super::starting::MAX_LIST_BYTES;
use quinn_proto::{
    AckFrequencyConfig, ClientConfig, Connection, EndpointConfig, IdleTimeout, MtuDiscoveryConfig,
    RandomConnectionIdGenerator, ServerConfig, TransportConfig, VarInt,
    congestion::{Controller, ControllerFactory},
    crypto::rustls::{HandshakeData, QuicClientConfig, QuicServerConfig},
};
use sampan_tls::{Credentials, CredentialsError};
use std::{
    any::Any,
    sync::Arc,
    time::{Duration, Instant},
};

/// ALPN protocols. They stand for the format of datagrams: the second adds the one with which a node leaves, and
/// the third notices.
pub(super) const PROTOCOL_1: &[u8] = b"sampan-overlay/1";
pub(super) const PROTOCOL_2: &[u8] = b"sampan-overlay/2";
pub(super) const PROTOCOL_3: &[u8] = b"sampan-overlay/3";

/// A peer is away after this long without a packet.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(6);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Initial estimate. Packets lost at the start are sent again after three times this long.
const INITIAL_RTT: Duration = Duration::from_millis(100);

/// Bytes in flight: 10 Gb/s for 25 ms.
const SEND_WINDOW: u64 = 32 << 20;
/// Bytes of datagrams that wait to be sent, and to be received.
pub(super) const DATAGRAM_BUFFER: usize = 4 << 20;

/// Bytes of a connection's id in each packet.
const CONNECTION_ID: usize = 4;

/// Bytes that are added to a packet: flags, connection id, a packet number of four bytes, the frame's type and longest
/// length, and the cipher's tag. One more byte is the overlay's own.
pub(crate) const OVERHEAD: u16 = 1 + CONNECTION_ID as u16 + 4 + 9 + 16 + 1;

/// Returns the longest UDP payload of a path with this MTU.
pub(crate) fn payload(mtu: u16, v6: bool) -> u16 {
    mtu.saturating_sub(if v6 { 48 } else { 28 })
}

/// Returns true if both ends have agreed on this protocol.
pub(super) fn speaks(connection: &Connection, protocol: &[u8]) -> bool {
    let data = connection.crypto_session().handshake_data();
    let data = data.and_then(|data| data.downcast::<HandshakeData>().ok());
    data.is_some_and(|data| data.protocol.as_deref() == Some(protocol))
}

/// QUIC's configuration as server and client.
pub(crate) struct Transport {
    pub endpoint: Arc<EndpointConfig>,
    pub answers: Arc<ServerConfig>,
    pub asks: ClientConfig,
    pub credentials: Arc<Credentials>,
}

impl Transport {
    /// Creates a transport for paths with UDP payloads of up to `longest` bytes.
    pub fn new(credentials: &Arc<Credentials>, longest: u16) -> Result<Self, CredentialsError> {
        Self::with_protocols(credentials, longest, &[PROTOCOL_3, PROTOCOL_2, PROTOCOL_1])
    }

    /// As [`Transport::new`], with these protocols, the preferred one first.
    pub fn with_protocols(
        credentials: &Arc<Credentials>,
        longest: u16,
        protocols: &[&[u8]],
    ) -> Result<Self, CredentialsError> {
        let (mut asks, mut answers) = credentials.quic(PROTOCOL_1)?;
        asks.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        answers.alpn_protocols.clone_from(&asks.alpn_protocols);
        let no_cipher = |_| rustls::Error::General("there is no cipher for QUIC's first packets".to_owned());
        let asks = QuicClientConfig::try_from(asks).map_err(no_cipher)?;
        let answers = QuicServerConfig::try_from(answers).map_err(no_cipher)?;
        let transport = Arc::new(transport(longest));
        let mut asks = ClientConfig::new(Arc::new(asks));
        asks.transport_config(transport.clone());
        let mut answers = ServerConfig::with_crypto(Arc::new(answers));
        answers.transport_config(transport).migration(true).max_incoming(1024);
        let mut endpoint = EndpointConfig::default();
        endpoint.cid_generator(|| Box::new(RandomConnectionIdGenerator::new(CONNECTION_ID)));
        // Cannot fail: the value is within the allowed range.
        let _ = endpoint.max_udp_payload_size(longest.clamp(1200, 65_527));
        Ok(Transport {
            endpoint: Arc::new(endpoint),
            answers: Arc::new(answers),
            asks,
            credentials: credentials.clone(),
        })
    }
}

fn transport(longest: u16) -> TransportConfig {
    let mut discovery = MtuDiscoveryConfig::default();
    discovery
        .upper_bound(longest.max(1200))
        .minimum_change(4)
        .interval(Duration::from_secs(120))
        .black_hole_cooldown(Duration::from_secs(10));
    let mut acknowledgements = AckFrequencyConfig::default();
    acknowledgements
        .ack_eliciting_threshold(VarInt::from_u32(256))
        .max_ack_delay(Some(Duration::from_millis(25)))
        // The TCP inside restores the order.
        .reordering_threshold(VarInt::from_u32(0));
    let mut transport = TransportConfig::default();
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .max_concurrent_uni_streams(VarInt::from_u32(1))
        .stream_receive_window(VarInt::from_u32(MAX_LIST_BYTES))
        .max_idle_timeout(IdleTimeout::try_from(IDLE_TIMEOUT).ok())
        .keep_alive_interval(Some(KEEP_ALIVE_INTERVAL))
        .initial_rtt(INITIAL_RTT)
        .mtu_discovery_config(Some(discovery))
        .ack_frequency_config(Some(acknowledgements))
        .datagram_receive_buffer_size(Some(DATAGRAM_BUFFER))
        .datagram_send_buffer_size(DATAGRAM_BUFFER)
        .congestion_controller_factory(Arc::new(FixedWindow))
        .allow_spin(false);
    transport
}

/// A constant window, which only limits memory: the TCP inside discovers the path's capacity.
#[derive(Clone, Debug)]
struct FixedWindow;

impl ControllerFactory for FixedWindow {
    fn build(self: Arc<Self>, _: Instant, _: u16) -> Box<dyn Controller> {
        Box::new(FixedWindow)
    }
}

impl Controller for FixedWindow {
    fn on_congestion_event(&mut self, _: Instant, _: Instant, _: bool, _: u64) {}

    fn on_mtu_update(&mut self, _: u16) {}

    fn window(&self) -> u64 {
        SEND_WINDOW
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        SEND_WINDOW
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
