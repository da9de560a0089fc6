//! `wasi:logging`: each message is a line on the standard error, and so in the pod's log.
use sampan_wasm_host::Host;
use std::io::Write;
use wasmtime::component::{ComponentType, Lift, Linker, WasmStr};

#[derive(Clone, Copy, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
#[allow(dead_code)] // Wasmtime makes a variant from its number.
enum LogLevel {
    #[component(name = "trace")]
    Trace,
    #[component(name = "debug")]
    Debug,
    #[component(name = "info")]
    Info,
    #[component(name = "warn")]
    Warn,
    #[component(name = "error")]
    Error,
    #[component(name = "critical")]
    Critical,
}

const LABELS: [&str; 6] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "CRITICAL"];

pub(super) fn link(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    for name in ["wasi:logging/logging", "wasi:logging/logging@0.1.0-draft"] {
        let mut interface = linker.instance(name)?;
        interface.func_wrap(
            "log",
            |store, (level, context, message): (LogLevel, WasmStr, WasmStr)| {
                let context = context.to_str(&store)?;
                let message = message.to_str(&store)?;
                let separator = if context.is_empty() { "" } else { ": " };
                let line = format!(
                    "{} {context}{separator}{}\n",
                    LABELS[level as usize],
                    message.trim_end()
                );
                // A log that cannot be written does not stop the workload.
                let _ = std::io::stderr().write_all(line.as_bytes());
                Ok(())
            },
        )?;
    }
    Ok(())
}
