//! Sessions: a client's connection to the streams of a command or of a container.
//!
//! A session has a connection of its own, and ends with it. The reply that opens it carries the descriptors of the
//! streams, so the input and the output of a command do not pass through the shim.
use serde::{Deserialize, Serialize};

/// Size of a terminal in characters. 0 stands for unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowSize {
    /// Number of columns.
    pub width: u16,
    /// Number of rows.
    pub height: u16,
}

/// Requests about the session of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SessionRequest {
    /// Start a command. If the connection closes before its end, its process group gets SIGHUP, and later SIGKILL.
    Exec(ExecSession),
    /// Connect to the first process of a container.
    Attach(AttachSession),
    /// Send the signal with this number to the command's process group.
    Signal(i32),
    /// Close the shim's end of the input. The shim holds it so that the loss of a client is not read as the input's end.
    CloseStdin,
}

/// A command to run in a container, as its user and within its limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ExecSession {
    /// Name of the container.
    pub container: String,
    /// The program and its arguments.
    pub args: Vec<String>,
    /// The client sends input.
    pub stdin: bool,
    /// Run the command on a new terminal of this size.
    pub terminal: Option<WindowSize>,
}

/// A running container to connect to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AttachSession {
    /// Name of the container.
    pub container: String,
    /// The client sends input.
    pub stdin: bool,
    /// Begin with the earlier output.
    pub replay: bool,
}

/// An open session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Opened {
    /// The descriptors that come with the reply, in their order.
    pub descriptors: Vec<Descriptor>,
    /// The input stays open for later sessions.
    pub keeps_stdin: bool,
    /// Length of the part of [`Descriptor::Log`] that precedes the output, in bytes.
    pub logged: u64,
}

/// Meaning of a session's descriptor. Streams are non-blocking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Descriptor {
    /// Input.
    Stdin,
    /// Output; with a terminal, all of it.
    Stdout,
    /// Error output.
    Stderr,
    /// The terminal's master, to change its size.
    Terminal,
    /// The container's newest log file.
    Log,
}
