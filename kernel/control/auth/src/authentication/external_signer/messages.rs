//! The messages of Kubernetes' service `v1.ExternalJWTSigner`, with the fields that are used. Parts of tokens are in base64.
use prost::Message;

#[derive(Clone, Message)]
pub struct SignRequest {
    #[prost(string, tag = "1")]
    pub claims: String,
}

#[derive(Clone, Message)]
pub struct SignResponse {
    #[prost(string, tag = "1")]
    pub header: String,
    #[prost(string, tag = "2")]
    pub signature: String,
}

#[derive(Clone, Message)]
pub struct KeysResponse {
    #[prost(message, repeated, tag = "1")]
    pub keys: Vec<Key>,
    #[prost(int64, tag = "3")]
    pub refresh_hint_seconds: i64,
}

#[derive(Clone, Message)]
pub struct Key {
    #[prost(string, tag = "1")]
    pub key_id: String,
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
    #[prost(bool, tag = "3")]
    pub exclude_from_oidc_discovery: bool,
}

#[derive(Clone, Message)]
pub struct MetadataResponse {
    #[prost(int64, tag = "1")]
    pub max_token_expiration_seconds: i64,
}
