//! The reasons why a policy cannot become a plugin.
use wasm_encoder::reencode;

#[derive(Debug, thiserror::Error)]
pub enum AdaptError {
    #[error("this server has no adapter for policies of Kubewarden and OPA")]
    NoAdapter,
    #[error("it is compressed, but is no bundle of `opa build -t wasm`: {0}")]
    Bundle(std::io::Error),
    #[error("the policy's module is invalid: {0}")]
    Module(String),
    #[error("the policy's {0} is not a JSON object: {1}")]
    Json(&'static str, serde_json::Error),
    #[error("the policy's metadata has the {field} {found}, and a plugin needs {expected}")]
    Metadata {
        field: &'static str,
        found: String,
        expected: String,
    },
    #[error("the policy imports {0}, which plugins do not have, or not with this type")]
    Import(String),
    #[error("the policy does not export {0} as its ABI requires: build it with a current SDK")]
    Export(String),
}

impl From<wasmparser::BinaryReaderError> for AdaptError {
    fn from(error: wasmparser::BinaryReaderError) -> Self {
        AdaptError::Module(error.to_string())
    }
}

impl From<std::io::Error> for AdaptError {
    fn from(error: std::io::Error) -> Self {
        AdaptError::Bundle(error)
    }
}

impl From<reencode::Error> for AdaptError {
    fn from(error: reencode::Error) -> Self {
        AdaptError::Module(error.to_string())
    }
}
