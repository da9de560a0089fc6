//! Streams the bytes of plugins to the nodes that run them.
use super::Plugins;
use bytes::Bytes;
use futures::stream;
use sampan_api::{
    ApiError, Reason, Selection,
    plugin::{self, PluginSpec},
    rpc::FetchPluginPiece,
};
use sampan_auth::{authorization, pki::Identity};
use sampan_objects::ResponseStream;
use tonic::Status;

/// Size of a chunk.
const CHUNK_BYTES: usize = 1 << 20;

impl Plugins {
    /// Returns the bytes with a digest. Nodes only receive plugins that run on nodes.
    pub(super) fn fetch_for(&self, who: &Identity, digest: &str) -> Result<ResponseStream<FetchPluginPiece>, ApiError> {
        if who.node().is_none() {
            authorization::check_admin(who, "fetch the bytes of plugins")?;
        }
        let state = self.replica.snapshot();
        let plugins = Selection::of(plugin::RESOURCE);
        let specs = state
            .list(&plugins)
            .filter_map(|(_, object)| object.field::<PluginSpec>("spec").ok());
        let mut of_digest = specs.filter(|spec| spec.digest == digest);
        if !of_digest.any(|spec| who.node().is_none() || spec.world.runs_on_nodes()) {
            let message = format!(
                "no plugin that runs on nodes has the digest \"{}\"",
                digest.escape_debug()
            );
            return Err(ApiError::new(Reason::NotFound, message));
        }
        let built_in = self.engine.precompiled().wasm(digest).map(Bytes::from_static);
        let bytes = built_in
            .or_else(|| state.blob(digest))
            .ok_or_else(|| ApiError::internal(format!("the bytes of {digest} are not in the state")))?;
        Ok(Box::pin(stream::iter(chunks(bytes))))
    }
}

fn chunks(mut bytes: Bytes) -> impl Iterator<Item = Result<FetchPluginPiece, Status>> {
    std::iter::from_fn(move || {
        let length = bytes.len().min(CHUNK_BYTES);
        (length > 0).then(|| {
            let data = bytes.split_to(length);
            Ok(FetchPluginPiece { data })
        })
    })
}
