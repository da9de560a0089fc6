//! `secrets-encrypt`: shows and changes the encryption of the servers' logs and checkpoints.
use crate::{
    commands::version,
    targets::{self, Scope},
};
use anyhow::Result;
use clap::{Args, Subcommand};
use sampan_api::{
    Key, rpc,
    views::{Member, MemberEncryption},
};
use sampan_health::TimedOut;
use sampan_manifests::doc::Doc;
use sampan_output::{Table, formats::Format, terminal};
use sampan_printers::age;
use sampan_session::Session;
use serde::Serialize;
use serde_json::json;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  sampan secrets-encrypt status\n  sampan secrets-encrypt rotate-keys")]
pub struct SecretsEncryptArgs {
    #[command(subcommand)]
    what: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Show whether each server's files are encrypted, and with which key
    #[command(after_help = "Example:\n  sampan secrets-encrypt status -o json")]
    Status {
        /// Output format: yaml, json, jsonpath=…
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
    /// Encrypt the files of all servers, and remove the plain ones that repairs have left
    #[command(after_help = "Example:\n  sampan secrets-encrypt enable")]
    Enable(WaitArgs),
    /// Encrypt the files of all servers with new keys; remove the old keys, and the files that repairs have left
    #[command(
        visible_alias = "rotate",
        after_help = "Example:\n  sampan secrets-encrypt rotate-keys"
    )]
    RotateKeys(WaitArgs),
}

#[derive(Debug, Args)]
struct WaitArgs {
    /// Time to wait for the servers, which go on afterwards
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = age::parse_duration)]
    timeout: Duration,
}

/// The encryption of one server, in the format of `-o json`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ServerEncryption {
    name: String,
    state: &'static str,
    key: Option<String>,
    key_file: Option<String>,
    problem: Option<String>,
}

pub async fn run(args: SecretsEncryptArgs, session: &Session) -> Result<()> {
    let (rotate, wait) = match args.what {
        Verb::Status { output } => {
            let servers = servers(session).await?;
            let output = output.filter(|output| !output.is_table());
            return version::print(output.as_ref(), &json!(servers), || table(&servers));
        }
        Verb::Enable(wait) => (false, wait),
        Verb::RotateKeys(wait) => (true, wait),
    };
    session
        .once(session.keys().encrypt(rpc::EncryptRequest { rotate }))
        .await?;
    let members = Scope::default().list(targets::kind("members")?, session).await?;
    let members = Vec::from_iter(members.iter().map(Doc::key));
    sampan_health::explain(&members, session, wait_for_servers(&members, wait.timeout, session)).await?;
    terminal::note(if rotate {
        "The key files have changed: replace the copies that you keep of them."
    } else {
        "Snapshots, also scheduled ones, are only encrypted with a recipient or a passphrase: remove those that are plain."
    });
    Ok(())
}

async fn wait_for_servers(members: &[Key], timeout: Duration, session: &Session) -> Result<()> {
    let started = Instant::now();
    let mut shown = String::new();
    loop {
        let servers = servers(session).await?;
        let left = Vec::from_iter(servers.iter().filter(|server| server.state != "Encrypted"));
        let names = Vec::from_iter(left.iter().map(|server| server.name.as_str())).join(", ");
        if left.iter().all(|server| server.state == "Stuck") || started.elapsed() >= timeout {
            print!("{}", table(&servers));
            if left.is_empty() {
                return Ok(());
            }
            let message = format!(
                "not complete on {names}. Each server goes on when it can: see `sampan secrets-encrypt status`"
            );
            return Err(TimedOut::of(members, session).await.error(message));
        }

        if names != shown {
            terminal::note(&format!("waiting for {names}"));
            shown = names;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn servers(session: &Session) -> Result<Vec<ServerEncryption>> {
    let members = Scope::default().list(targets::kind("members")?, session).await?;
    Ok(members
        .iter()
        .map(|member| summary(Member::new(&member.value)))
        .collect())
}

fn summary(member: Member<'_>) -> ServerEncryption {
    let status = member.status().encryption();
    let state = match status.key() {
        _ if status.has(MemberEncryption::PROBLEM) => "Stuck",
        _ if status.rewriting() == Some(true) => "Rewriting",
        _ if status.has(MemberEncryption::RETIRE) => "Pending",
        "" => "Unknown",
        "none" => "Disabled",
        _ => "Encrypted",
    };

    ServerEncryption {
        name: member.metadata().name().to_owned(),
        state,
        key: status.has(MemberEncryption::KEY).then(|| status.key().to_owned()),
        key_file: status
            .has(MemberEncryption::KEY_FILE)
            .then(|| status.key_file().to_owned()),
        problem: status
            .has(MemberEncryption::PROBLEM)
            .then(|| status.problem().to_owned()),
    }
}

fn table(servers: &[ServerEncryption]) -> String {
    let mut table = Table::new(["SERVER", "STATE", "KEY", "KEY FILE"]);
    let mut problems = String::new();
    for server in servers {
        let key = server.key.as_deref().unwrap_or("<none>");
        let key_file = server.key_file.as_deref().unwrap_or("<none>");
        table.row([server.name.as_str(), server.state, key, key_file]);

        if let Some(problem) = &server.problem {
            problems += &format!("{}: {problem}\n", server.name);
        }
    }
    table.to_text(true) + &problems
}
