//! Lines that `sampan plugin logs` and `sampan plugin test` print, for plugins of all worlds. Native tests write them to
//! stderr.
//!
//! ```
//! let pod = "web";
//! sampan_sdk::log::info(format_args!("{pod} has no owner"));
//! ```
use std::fmt::Display;

pub fn debug(message: impl Display) {
    write(Severity::Debug, &message.to_string());
}

pub fn info(message: impl Display) {
    write(Severity::Info, &message.to_string());
}

pub fn warn(message: impl Display) {
    write(Severity::Warn, &message.to_string());
}

pub fn error(message: impl Display) {
    write(Severity::Error, &message.to_string());
}

#[derive(Clone, Copy, Debug)]
enum Severity {
    Debug,
    Info,
    Warn,
    Error,
}

#[cfg(target_arch = "wasm32")]
fn write(severity: Severity, message: &str) {
    use world_logging::sampan::controller0_2_0::logging;
    let level = match severity {
        Severity::Debug => logging::Level::Debug,
        Severity::Info => logging::Level::Info,
        Severity::Warn => logging::Level::Warn,
        Severity::Error => logging::Level::Error,
    };
    logging::log(level, message);
}

#[cfg(not(target_arch = "wasm32"))]
fn write(severity: Severity, message: &str) {
    eprintln!("{severity:?}: {message}");
}
