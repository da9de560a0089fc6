//! The stream of messages in which a plugin is sent to a server.
use sampan_api::rpc::{PluginChunk, PluginHeader};

/// Bytes of a component per message.
const CHUNK: usize = 256 << 10;

/// Streams a component: the header, then the bytes in chunks.
pub fn chunks(header: PluginHeader, bytes: &[u8]) -> impl futures::Stream<Item = PluginChunk> + Send + 'static {
    let first = PluginChunk {
        header: Some(header),
        data: Default::default(),
    };
    let rest = bytes.chunks(CHUNK).map(|data| PluginChunk {
        header: None,
        data: data.to_vec().into(),
    });
    futures::stream::iter(std::iter::once(first).chain(rest).collect::<Vec<_>>())
}
