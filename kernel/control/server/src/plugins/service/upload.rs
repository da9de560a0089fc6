//! Reads the upload of a plugin: its bytes within a limit, and the spec that its header asks for.
use bytes::{Bytes, BytesMut};
use sampan_api::{
    ApiError, Reason, is_name,
    plugin::{self, Mode, PluginSpec, World, access::check_grant},
    rpc,
};
use sampan_objects::plugins::invalid;
use serde_json::Value;
use tonic::Streaming;

pub const MAX_BYTES: usize = 64 << 20;

/// An upload: the header and all bytes.
pub struct Sent {
    pub header: rpc::PluginHeader,
    pub bytes: Bytes,
    pub digest: String,
    /// Digest of the manifest, if the bytes were pulled.
    pub image_digest: String,
}

pub async fn gather(mut chunks: Streaming<rpc::PluginChunk>) -> Result<Sent, ApiError> {
    let mut header = None;
    let mut bytes = BytesMut::new();
    while let Some(chunk) = chunks.message().await.map_err(ApiError::from)? {
        match (chunk.header, &header) {
            (Some(first), None) => header = Some(first),
            (None, Some(_)) => {}
            (None, None) => {
                return Err(ApiError::bad_request(
                    "the first chunk of a plugin must carry its header",
                ));
            }
            (Some(_), Some(_)) => {
                return Err(ApiError::bad_request(
                    "only the first chunk of a plugin carries a header",
                ));
            }
        }
        if bytes.len() + chunk.data.len() > MAX_BYTES {
            return Err(ApiError::new(
                Reason::TooLarge,
                format!("the plugin has more than {} MiB, which is the limit", MAX_BYTES >> 20),
            ));
        }
        bytes.extend_from_slice(&chunk.data);
    }

    let header = header.ok_or_else(|| ApiError::bad_request("no plugin was sent"))?;
    let bytes = bytes.freeze();
    let digest = sampan_state::digest_of(&bytes);
    Ok(Sent {
        header,
        bytes,
        digest,
        image_digest: String::new(),
    })
}

/// Returns the requested spec, and the world if the header names it; otherwise the component determines it.
pub fn spec_of(sent: &Sent) -> Result<(PluginSpec, Option<World>), ApiError> {
    check_header(sent)?;
    let header = &sent.header;
    let name = &header.name;

    let config: Value = match header.config.as_str() {
        "" => Value::Null,
        text => serde_json::from_str(text)
            .map_err(|error| invalid(name, "config", format!("it is not valid JSON: {error}")))?,
    };

    let no_world = |text: &str| {
        let expected = World::ALL.map(World::as_str).join(" or ");
        invalid(name, "world", format!("\"{text}\" is not a world: expected {expected}"))
    };
    let world = match header.world.as_str() {
        "" => None,
        text => Some(World::named(text).ok_or_else(|| no_world(text))?),
    };

    let spec = PluginSpec {
        digest: sent.digest.clone(),
        image: header.image.clone(),
        slot: header.slot.clone(),
        config,
        grants: header.grants.clone(),
        mode: Mode::Standby,
        ..PluginSpec::default()
    };
    Ok((spec, world))
}

/// Checks the name, the expected digest and the grants of an upload.
fn check_header(sent: &Sent) -> Result<(), ApiError> {
    let rpc::PluginHeader {
        name, grants, digest, ..
    } = &sent.header;
    if !is_name(name) {
        let message = "expected lower-case letters, digits, '-' and '.', starting and ending with a letter or digit";
        return Err(invalid(name, "name", message));
    }

    let bare = |digest: &str| digest.trim_start_matches("sha256:").to_ascii_lowercase();
    if !digest.is_empty() && bare(digest) != bare(&sent.digest) {
        let message = format!("the bytes have the digest {}, and {digest} was expected", sent.digest);
        return Err(invalid(name, "digest", message));
    }

    // The world is not known yet, so the mount grants of drivers are checked later.
    let mut of_controllers = grants.iter().filter(|grant| !plugin::mounts::is_grant(grant));
    match of_controllers.find_map(|grant| check_grant(grant).err()) {
        Some(wrong) => Err(invalid(name, "grants", wrong.to_string())),
        None => Ok(()),
    }
}
