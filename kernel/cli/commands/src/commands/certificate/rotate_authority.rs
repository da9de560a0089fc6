//! `certificate rotate-authority`: has the servers take the steps of a rotation, renews the context, and reports what is awaited.
use super::renew;
use crate::commands::token_key;
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::rpc::{self, RotationStep};
use sampan_output::terminal;
use sampan_printers::age;
use sampan_session::{
    Global, Session,
    contexts::{self, Contexts},
};
use sampan_tls::Certificate;
use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The command lists the awaited machines and users once a step has lasted this long.
const REPORT_DELAY: Duration = Duration::from_secs(2);

/// A call may renew the certificates of many nodes.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Names that are listed of each kind.
const MAX_LISTED: usize = 20;

const RENEWAL_HINT: &str = "  each old copy needs `sampan certificate renew`, or for kubectl `sampan config kubeconfig \
                            --force`; to go on, add --without user/NAME";

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan certificate rotate-authority                     # also continues a rotation
  sampan certificate rotate-authority --keep-old          # leave users time to renew their contexts
  sampan certificate rotate-authority --without node/n4")]
pub struct RotateAuthorityArgs {
    /// Do not wait for node/NAME, user/NAME, pod/NAMESPACE/NAME, or for all `users` or `pods`; they lose their access
    #[arg(long, value_name = "WHOM", value_delimiter = ',', value_parser = parse_skipped)]
    without: Vec<String>,
    /// Stop while both authorities are trusted; a run without this flag retires the old one
    #[arg(long)]
    keep_old: bool,
    /// Time in which pods must read their new tokens; the old authority is retired after it
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = age::parse_duration)]
    token_grace: Duration,
    /// Time to wait in each step, in addition to --token-grace; 0 for no limit
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = age::parse_duration)]
    timeout: Duration,
}

fn parse_skipped(text: &str) -> Result<String, &'static str> {
    match text.split_once('/').unwrap_or((text, "")) {
        ("node" | "user" | "pod", name) if !name.is_empty() => Ok(text.to_owned()),
        (all @ ("users" | "pods"), "") => Ok(all.to_owned()),
        ("server" | "member", _) => Err("each server must take part: start it, or run `sampan member remove NAME`"),
        _ => Err("expected node/NAME, user/NAME, pod/NAMESPACE/NAME, users or pods"),
    }
}

pub async fn run(args: RotateAuthorityArgs, global: &Global) -> Result<()> {
    let open = || anyhow::Ok(global.session()?.with_min_timeout(CALL_TIMEOUT));
    let mut session = open()?;
    let mut request = rpc::RotateAuthorityRequest {
        begin: true,
        without: args.without.clone(),
        keep_old: args.keep_old,
    };

    let mut step = None;
    let mut since = Instant::now();
    let mut reported = HashSet::new();
    loop {
        let call = || async { session.certificates().rotate_authority(request.clone()).await };
        let progress = session.retry(call).await?;
        request.begin = false;

        if step.replace(progress.step()) != Some(progress.step()) {
            since = Instant::now();
            reported.clear();
            println!("{}", title(progress.step()));
        }
        if progress.step() == RotationStep::Done {
            return finish(global, &session, &progress);
        }
        if progress.needs_token_key {
            token_key::rotate(&session, args.token_grace).await?;
        }

        let new = Certificate::of_pem(&progress.ca_pem)?;
        if progress.step() >= RotationStep::Issuing && !session.certificate().certificate.is_issued_by(&new) {
            renew::context(global).await?;
            session = open()?;
        } else if progress.is_paused {
            print!("{}", report(&progress.awaited, &mut reported));
            println!("both authorities are trusted: run the command again without --keep-old to retire the old one");
            return Ok(());
        }

        let is_over = !args.timeout.is_zero() && since.elapsed() > args.timeout.saturating_add(args.token_grace);
        if is_over || since.elapsed() > REPORT_DELAY {
            print!("{}", report(&progress.awaited, &mut reported));
        }
        if is_over && let Some(rpc::Awaited { kind, name, reason, .. }) = progress.awaited.first() {
            let whom = terminal::printable(&format!("{kind}/{name}"));
            let reason = terminal::printable(reason);
            bail!(
                "timed out waiting for {whom}: the rotation stays at this step, and the same command continues it\n  {whom}: {reason}"
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn title(step: RotationStep) -> &'static str {
    match step {
        RotationStep::Sharing => "step 1 of 5: the servers receive the new key",
        RotationStep::Trusting => "step 2 of 5: servers and nodes trust both authorities",
        RotationStep::Issuing => "step 3 of 5: nodes and contexts get new certificates, and pods new tokens",
        RotationStep::Switching => "step 4 of 5: the servers get new certificates",
        RotationStep::Retiring => "step 5 of 5: the old authority is retired",
        RotationStep::Done => "the authority was replaced: the old one's certificates and all join tokens have ended",
    }
}

/// Returns the lines that are not `reported` yet.
fn report(awaited: &[rpc::Awaited], reported: &mut HashSet<String>) -> String {
    let mut lines = Vec::new();
    for group in awaited.chunk_by(|one, other| one.kind == other.kind) {
        let line = |one: &rpc::Awaited| format!("waiting for {}/{}: {}", one.kind, one.name, one.reason);
        lines.extend(group.iter().take(MAX_LISTED).map(line));
        lines.extend((group.len() > MAX_LISTED).then(|| format!("and for {} more", group.len() - MAX_LISTED)));
        let rpc::Awaited { kind, name, .. } = &group[0];
        lines.push(match kind.as_str() {
            "server" => format!("  start it or see its log; if it is lost, run `sampan member remove {name}`"),
            "node" => format!("  to go on, add --without node/{name}: it must then join again"),
            "user" => RENEWAL_HINT.to_owned(),
            "pod" => {
                "  replace the pods that call the API (`sampan rollout restart`), then add --without pods".to_owned()
            }
            _ => continue,
        });
    }
    String::from_iter(
        lines
            .iter()
            .filter(|line| reported.insert((*line).clone()))
            .flat_map(|line| ["  ".to_owned(), terminal::printable(line), "\n".to_owned()]),
    )
}

fn finish(global: &Global, session: &Session, progress: &rpc::RotationProgress) -> Result<()> {
    Contexts::update(&contexts::path(global.config.as_deref())?, |contexts| {
        contexts.replace_authorities(session.context(), &progress.ca_pem);
        Ok(())
    })?;
    let users = terminal::printable(&progress.renewed_users.join(", "));
    println!("users seen with new certificates: {users}");
    println!("for kubectl, run `sampan config kubeconfig --force`");
    terminal::warn(
        "save a new snapshot now. Earlier ones have the old authority: after their restore its certificates are valid again, \
         and nodes and contexts do not reconnect",
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_reported_once() {
        let users = ["anna", "bob"].map(|name| rpc::Awaited {
            kind: "user".to_owned(),
            name: name.to_owned(),
            reason: String::new(),
        });
        let mut reported = HashSet::new();
        let counts = [0..1, 0..2, 1..2].map(|some| report(&users[some], &mut reported).lines().count());
        assert_eq!(counts, [2, 1, 0]);
    }
}
