//! Kubewarden's protocol v1, over waPC or the standard streams of a command.
mod capabilities;
mod wapc;
mod wasi;

use crate::{
    config::{Config, Metadata, Mode},
    host::{Verdict, fail},
    memory::MemoryImage,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, value::RawValue};

#[derive(Deserialize)]
struct SettingsResponse {
    valid: bool,
    message: Option<String>,
}

#[derive(Deserialize)]
struct Response {
    accepted: bool,
    message: Option<String>,
    warnings: Option<Vec<String>>,
    mutated_object: Option<Box<RawValue>>,
}

/// Returns the field `timeMs`, with which the server ends an AdmissionRequest. Parsing the whole would take longer than most policies.
fn time_of(request: &str) -> Option<u64> {
    let (before, number) = request.strip_suffix('}')?.rsplit_once(':')?;
    before.ends_with(r#","timeMs""#).then_some(number)?.parse().ok()
}

pub struct Kubewarden {
    is_command: bool,
    mutating: bool,
    settings: String,
    /// Each call starts from here, since a command runs only once, and a policy need not free its memory.
    initial: MemoryImage,
}

impl Kubewarden {
    pub fn new(metadata: &Metadata, config: &Config) -> Result<Self, String> {
        capabilities::check(&metadata.host_capabilities)?;
        if config.entrypoint.is_some() {
            return Err("only a policy in Rego has an entrypoint".to_owned());
        }
        let is_command = metadata.execution_mode == Mode::Wasi;
        if !is_command {
            wapc::initialize();
        }
        let policy = Kubewarden {
            is_command,
            mutating: metadata.mutating,
            settings: Value::Object(config.settings.clone()).to_string(),
            initial: MemoryImage::take(),
        };
        let reason = match policy.call("validate_settings", policy.settings.clone()) {
            Ok(SettingsResponse { valid: true, .. }) => {
                capabilities::allow_reads();
                return Ok(policy);
            }
            Ok(SettingsResponse { message, .. }) => message.unwrap_or_default(),
            Err(error) => error,
        };
        Err(format!("the policy refuses its \"settings\": {reason}"))
    }

    fn call<T: DeserializeOwned>(&self, operation: &'static str, input: String) -> Result<T, String> {
        self.initial.restore();
        let output = if self.is_command {
            wasi::run_command(&operation.replace('_', "-"), input)
        } else {
            wapc::call(operation, input)?
        };
        let invalid = |error| fail(&format!("the policy's answer to {operation} is invalid: {error}"));
        Ok(serde_json::from_str(&output).unwrap_or_else(invalid))
    }

    pub fn review(&self, request: &str) -> Result<(Verdict, Option<String>), String> {
        if let Some(time_ms) = time_of(request) {
            wasi::set_time(time_ms);
        }

        let input = [r#"{"request":"#, request, r#","settings":"#, &self.settings, "}"].concat();
        let response: Response = self.call("validate", input)?;
        let object = response.mutated_object.map(|object| object.get().to_owned());
        let is_changed = |object: &str| match [object, request].map(serde_json::from_str::<Value>) {
            [Ok(object), Ok(request)] => object != request["object"],
            _ => true,
        };
        if response.accepted && !self.mutating && object.as_deref().is_some_and(is_changed) {
            return Err("the policy changes the object, but \"mutating\" is false".to_owned());
        }
        let reason = || {
            response
                .message
                .unwrap_or_else(|| "the policy gives no reason".to_owned())
        };
        let verdict = Verdict {
            denial: (!response.accepted).then(reason),
            warnings: response.warnings.unwrap_or_default(),
        };
        Ok((verdict, object))
    }
}
