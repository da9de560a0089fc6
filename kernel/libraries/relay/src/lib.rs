//! Passes the bytes of sessions, forwarded ports and logs on, without copying them.
//!
//! tonic copies each message when it encodes it, and again when it decodes it. The calls `Exec`, `PortForward` and `Logs` of this
//! crate have the same bytes on the wire, but the data of a message stays in the buffer in which it has arrived. [`read`] and
//! [`write()`] connect such a call to a socket.
//!
//! Nothing here has a queue: HTTP/2's flow control makes the sender wait for the reader.
mod calls;
mod chunks;
mod decode;
mod encode;
mod message;
mod socket;
#[cfg(test)]
mod tests;

pub use calls::{Channel, Server, exec, logs, port_forward, try_port_forward};
pub use chunks::{CHUNK_BYTES, read, write};
pub use socket::{SocketWriter, split_socket};
