//! A query to one upstream server: by UDP from a random port, and by TCP if the answer is truncated.
use super::NameServer;
use crate::{
    dns::{
        message::{Question, ask, parse_response},
        metrics::{DnsCounter, DnsMetrics},
    },
    node_sockets,
};
use hickory_proto::op::Message;
use std::{io, net::SocketAddr};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Maximum size of a UDP answer: larger than requested, to detect servers that ignore the request.
const MAX_PACKET: usize = 4096;

/// Flags in the third byte of a message.
const RESPONSE: u8 = 0x80;
const TRUNCATED: u8 = 0x02;

/// Sends a query, and returns the answer and its size. Packets from other addresses, or which do not match the query,
/// are ignored: the real answer may still arrive. The caller limits the time.
///
/// # Errors
/// If the server refuses the connection, or its interface is missing.
pub async fn exchange(server: &NameServer, question: &Question, metrics: &DnsMetrics) -> io::Result<(Message, usize)> {
    let server = server.scoped()?;
    match udp(server, question, metrics).await? {
        Some(whole) => Ok(whole),
        None => tcp(server, question).await,
    }
}

fn query(question: &Question) -> io::Result<(u16, Vec<u8>)> {
    let id = rand::random();
    let packet = ask(id, question).ok_or(io::ErrorKind::InvalidInput)?;
    Ok((id, packet))
}

/// Returns `None` if the answer is truncated.
async fn udp(server: SocketAddr, question: &Question, metrics: &DnsMetrics) -> io::Result<Option<(Message, usize)>> {
    let socket = node_sockets::udp(server).await?;
    let (id, packet) = query(question)?;
    socket.send(&packet).await?;
    let mut buffer = vec![0; MAX_PACKET + 1];
    loop {
        let length = socket.recv(&mut buffer).await?;
        // A truncated answer may end within a record, so only its header counts.
        if let [high, low, flags, ..] = buffer[..length]
            && [high, low] == id.to_be_bytes()
            && flags & RESPONSE != 0
            && (flags & TRUNCATED != 0 || length > MAX_PACKET)
        {
            return Ok(None);
        }
        match parse_response(&buffer[..length], id, question) {
            Some(message) => return Ok(Some((message, length))),
            None => metrics.count(DnsCounter::Mismatched),
        }
    }
}

async fn tcp(server: SocketAddr, question: &Question) -> io::Result<(Message, usize)> {
    let mut stream = node_sockets::tcp(server).await?;
    let (id, packet) = query(question)?;
    let length = u16::try_from(packet.len()).map_err(io::Error::other)?;
    let framed = [&length.to_be_bytes()[..], &packet].concat();
    stream.write_all(&framed).await?;
    let length = usize::from(stream.read_u16().await?);
    let mut buffer = vec![0; length];
    stream.read_exact(&mut buffer).await?;
    let message = parse_response(&buffer, id, question).ok_or(io::ErrorKind::InvalidData)?;
    Ok((message, length))
}
