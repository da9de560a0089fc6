//! Returns the lines that controllers have logged.
use super::{Plugins, found};
use sampan_api::{
    ApiError, Reason,
    plugin::{PluginSpec, World},
    rpc,
};
use sampan_sandbox::controller::{LogLevel, LogLine};

impl Plugins {
    pub(super) fn logs_of(&self, request: &rpc::PluginLogsRequest) -> Result<rpc::PluginLogsResponse, ApiError> {
        let (key, object) = found(&self.api.replica.snapshot(), &request.name)?;
        let spec: PluginSpec = object.field("spec")?;
        if spec.world != World::Controller {
            let message = format!("{key} is for the world {}: only controllers write logs", spec.world);
            return Err(ApiError::new(Reason::Invalid, message));
        }
        let lines = self.api.policies.logs(&request.name, request.after);
        Ok(rpc::PluginLogsResponse {
            lines: lines.unwrap_or_default().into_iter().map(line).collect(),
        })
    }
}

fn line(line: LogLine) -> rpc::PluginLogLine {
    let level = match line.level {
        LogLevel::Debug => "debug",
        LogLevel::Info => "info",
        LogLevel::Warn => "warn",
        LogLevel::Error => "error",
    };
    rpc::PluginLogLine {
        number: line.number,
        time_ms: line.time_ms,
        level: level.to_owned(),
        message: line.message,
    }
}
