//! The configuration of authentication, from its file and the flags. A running server follows the file.
use super::document::{parse_one, read_text};
use anyhow::{Result, anyhow, ensure};
use sampan_auth::authentication::{AuthenticationConfig, Authenticator, OidcConfig, metrics};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// The file is polled, which also follows a replaced link or directory.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub struct Authentication {
    /// The configuration at the start.
    pub config: AuthenticationConfig,
    /// The file, with its text at the start.
    file: Option<(PathBuf, String)>,
    of_flags: Option<OidcConfig>,
}

impl Authentication {
    /// # Errors
    /// If the file cannot be read or is invalid, or both it and the flags name providers.
    pub fn read(path: Option<PathBuf>, of_flags: Option<OidcConfig>) -> Result<Self> {
        let mut read = Authentication {
            of_flags,
            ..Default::default()
        };
        match path {
            None => read.config.providers.extend(read.of_flags.clone()),
            Some(path) => {
                let text = read_text(&path)?;
                read.config = read.parse(&path, &text)?;
                read.file = Some((path, text));
            }
        }
        Ok(read)
    }

    pub fn is_set(&self) -> bool {
        self.file.is_some() || self.of_flags.is_some()
    }

    fn parse(&self, path: &Path, text: &str) -> Result<AuthenticationConfig> {
        let (name, document) = parse_one(path, text, "AuthenticationConfiguration")?;
        let mut config = AuthenticationConfig::from_value(&document.value)
            .map_err(|error| anyhow!("{name}:{}: {error}", document.positions.nearest(&error.field).0))?;
        ensure!(
            self.of_flags.is_none() || config.providers.is_empty(),
            "{name} names providers: move that of --oidc-issuer-url into the file"
        );
        config.providers.extend(self.of_flags.clone());
        Ok(config)
    }

    /// Gives each change of the file to the server, if there are both. It never returns.
    pub async fn follow(&self, server: Option<&Authenticator>) {
        let (Some((path, first)), Some(server)) = (&self.file, server) else {
            return std::future::pending().await;
        };
        let mut seen = Ok(first.clone());
        let mut handled = Ok(first.clone());
        let mut _in_force = metrics::in_force(first);
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let file = path.clone();
            let reading = sampan_tasks::spawn_blocking(move || read_text(&file).map_err(|error| format!("{error:#}")));
            let Ok(text) = reading.await else { continue };
            // A text counts when it is read twice: half of a file may be valid, and lack its rules.
            if std::mem::replace(&mut seen, text.clone()) != text || handled == text {
                continue;
            }
            handled.clone_from(&text);
            let reloaded = text.map_err(anyhow::Error::msg).and_then(|text| {
                server.reconfigure(self.parse(path, &text)?)?;
                _in_force = metrics::in_force(&text);
                Ok(())
            });
            metrics::count_reload(reloaded.is_ok());
            match reloaded {
                Ok(()) => tracing::info!("--authentication-config: the changed file is in force"),
                Err(error) => tracing::warn!("--authentication-config: the earlier file stays in force: {error:#}"),
            }
        }
    }
}
