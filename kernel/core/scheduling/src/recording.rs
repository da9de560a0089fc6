//! The file format of recordings: the input and the answers of a scheduler slot.
//!
//! A recording is lines of JSON. The first is the header; then follow all changes that the plugin received and all
//! calls with their answers, in order and in the contract's types; the last has the number of lines and the SHA-256 of
//! everything before it. So a file that was cut short or changed is detected before any of it is used.
use sampan_sandbox::scheduler::{Changes, Placement, Pod, PodGroup};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum size of a recording in bytes.
pub const MAX_RECORDING_BYTES: u64 = 256 << 20;

/// The version of the format.
pub const VERSION: u32 = 1;

/// The contract whose types the format uses.
const CONTRACT: &str = "sampan:scheduler@0.2.0";

/// The header of a recording.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Header {
    /// The version of the format; set by the writer.
    #[serde(default)]
    pub version: u32,
    #[serde(default)]
    pub contract: String,
    pub cluster: String,
    pub slot: String,
    /// The recorded plugin, its digest, and its configuration.
    pub policy: String,
    pub digest: String,
    pub config: Value,
    /// The revision of the state it begins with, and the time in milliseconds of Unix time.
    pub revision: u64,
    pub at_ms: u64,
}

/// A call with its answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Place {
    pub pods: Vec<Pod>,
    pub groups: Vec<PodGroup>,
    /// `NAMESPACE/NAME` of each pod, which the plugin did not receive.
    pub names: Vec<String>,
    pub answer: Placement,
    pub micros: u64,
}

/// The last line of a recording.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct End {
    pub lines: u64,
    /// The SHA-256 of all lines before.
    pub digest: String,
    /// Why it ended early; empty if it did not.
    #[serde(default)]
    pub why: String,
}

/// A line of a recording.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Line {
    Recording(Header),
    Sync(Changes),
    Place(Place),
    End(End),
}

/// Encodes a line.
///
/// # Errors
/// None in practice: a line has only numbers, strings and lists.
pub fn line(line: &Line) -> serde_json::Result<Vec<u8>> {
    let mut text = serde_json::to_vec(line)?;
    text.push(b'\n');
    Ok(text)
}

impl Header {
    /// Sets the version and the contract.
    pub(crate) fn of_this_version(self) -> Self {
        Header {
            version: VERSION,
            contract: CONTRACT.to_owned(),
            ..self
        }
    }
}
