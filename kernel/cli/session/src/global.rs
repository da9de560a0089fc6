//! The flags that select the cluster, the user and the namespace of a command.
use crate::{
    contexts::{self, Access, Contexts},
    session::{Impersonation, Session},
};
use anyhow::Result;
use clap::Args;
use sampan_output::terminal;
use sampan_printers::age;
use std::{path::PathBuf, time::Duration};

/// Flags of every command.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Namespace of this request
    #[arg(short = 'n', long, global = true, value_name = "NAME")]
    pub namespace: Option<String>,
    /// Name of the context to use
    #[arg(long, global = true, value_name = "NAME")]
    pub context: Option<String>,
    /// Address of the server, in place of the context's
    #[arg(short = 's', long, global = true, value_name = "URL")]
    pub server: Option<String>,
    /// Path to the config file [default: $SAMPAN_CONFIG or ~/.sampan/config]
    #[arg(long, global = true, value_name = "FILE")]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub impersonation: Impersonation,
    /// Time to wait for the response to a single request
    #[arg(long, global = true, value_name = "TIME", default_value = "30s", value_parser = age::parse_duration)]
    pub request_timeout: Duration,
    /// Log more to stderr: -v for info, -vv for debug, -vvv for trace
    #[arg(short = 'v', long, global = true, action = clap::ArgAction::Count)]
    pub verbose: u8,
}

impl Global {
    /// Address and credentials of the cluster that the flags select.
    ///
    /// # Errors
    /// If the config file cannot be read, or has no such context.
    pub fn access(&self) -> Result<Access> {
        let mut access = Contexts::load(&contexts::path(self.config.as_deref())?)?.access(self.context.as_deref())?;
        if let Some(server) = &self.server {
            access.server = if server.contains("://") {
                server.clone()
            } else {
                format!("https://{server}")
            };
        }
        Ok(access)
    }

    /// Opens a session with the cluster that the flags select. Warns if the context's certificate expires soon.
    ///
    /// # Errors
    /// As [`Global::access`], or if the context's certificates are invalid.
    pub fn session(&self) -> Result<Session> {
        let access = self.access()?;
        let mut session = Session::open(&access, self.request_timeout)?;
        session.impersonation = self.impersonation.clone();
        if let Some(warning) = session.certificate().warning(jiff::Timestamp::now()) {
            terminal::warn(&warning);
        }
        if let Some(namespace) = self.given_namespace() {
            namespace.clone_into(&mut session.namespace);
            session.namespace_given = true;
        }
        Ok(session)
    }

    /// Returns the namespace of the command line. As in kubectl, an empty one counts as none: requests without a namespace
    /// are about all of them, and `delete pods --all -n "$TEAM"` must not be one if the variable is empty.
    pub fn given_namespace(&self) -> Option<&str> {
        self.namespace.as_deref().filter(|namespace| !namespace.is_empty())
    }

    /// Runs a command about the servers, and then stores their addresses.
    ///
    /// # Errors
    /// As [`Global::session`], or that of the command.
    pub async fn run_and_update_servers(&self, command: impl AsyncFnOnce(&Session) -> Result<()>) -> Result<()> {
        let session = self.session()?;
        command(&session).await?;
        self.update_servers(&session).await;
        Ok(())
    }

    /// Writes the addresses of all servers into the context, so that later commands can fail over. Errors are only
    /// logged.
    pub async fn update_servers(&self, session: &Session) {
        let learned = async {
            let members = session.status().await?.members;
            let servers: Vec<String> = members.into_iter().map(|member| member.address).collect();
            let path = contexts::path(self.config.as_deref())?;
            Contexts::update(&path, |contexts| {
                Ok(contexts.update_servers(session.context(), &servers))
            })
        };
        if self.server.is_none()
            && let Err(error) = learned.await
        {
            tracing::debug!(%error, "cannot write the servers' addresses into the context");
        }
    }
}
