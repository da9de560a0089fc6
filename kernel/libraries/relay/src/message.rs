//! The messages that carry the data of a stream.
use bytes::{BufMut, Bytes};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use sampan_api::rpc::{self, exec_request::Input, exec_response::Output};

/// Length of gRPC's prefix of a message: a flag for compression, and the message's length in four bytes.
pub const PREFIX_BYTES: usize = 5;

/// A message whose data is part of a stream of bytes, so that two messages with a half each mean the same.
pub trait Message: prost::Message + Default + 'static {
    /// The numbers of the fields for data.
    const DATA_FIELDS: &[u32];

    /// Returns the number of the field that has data, and the data.
    fn data(&self) -> Option<(u32, &Bytes)>;
}

/// Returns the length of a message that has only data of this length.
pub fn length_with(field: u32, data_length: usize) -> usize {
    key_len(field) + encoded_len_varint(data_length as u64) + data_length
}

/// Returns the prefix of a message, with room for `capacity` more bytes.
pub fn prefix(length: usize, capacity: usize) -> Vec<u8> {
    let mut prefix = Vec::with_capacity(PREFIX_BYTES + capacity);
    prefix.put_u8(0);
    prefix.put_u32(length as u32);
    prefix
}

/// Returns the prefix of a message of `length` bytes, and the key and the length of its data.
pub fn head(length: usize, field: u32, data_length: usize) -> Bytes {
    let mut head = prefix(length, length_with(field, data_length) - data_length);
    encode_key(field, WireType::LengthDelimited, &mut head);
    encode_varint(data_length as u64, &mut head);
    head.into()
}

impl Message for rpc::ExecRequest {
    const DATA_FIELDS: &[u32] = &[2];

    fn data(&self) -> Option<(u32, &Bytes)> {
        match &self.input {
            Some(Input::Stdin(data)) => Some((2, data)),
            _ => None,
        }
    }
}

impl Message for rpc::ExecResponse {
    const DATA_FIELDS: &[u32] = &[1, 2];

    fn data(&self) -> Option<(u32, &Bytes)> {
        match &self.output {
            Some(Output::Stdout(data)) => Some((1, data)),
            Some(Output::Stderr(data)) => Some((2, data)),
            _ => None,
        }
    }
}

impl Message for rpc::PortForwardRequest {
    const DATA_FIELDS: &[u32] = &[4];

    fn data(&self) -> Option<(u32, &Bytes)> {
        Some((4, &self.data))
    }
}

impl Message for rpc::PortForwardResponse {
    const DATA_FIELDS: &[u32] = &[1];

    fn data(&self) -> Option<(u32, &Bytes)> {
        Some((1, &self.data))
    }
}

impl Message for rpc::LogsRequest {
    const DATA_FIELDS: &[u32] = &[];

    fn data(&self) -> Option<(u32, &Bytes)> {
        None
    }
}

impl Message for rpc::LogsResponse {
    const DATA_FIELDS: &[u32] = &[1];

    fn data(&self) -> Option<(u32, &Bytes)> {
        Some((1, &self.data))
    }
}
