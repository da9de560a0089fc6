//! Handles a wrong clock: `up` waits while the clock is before the cluster's creation, and replaces the certificates
//! that it has issued before a correction.
use super::{Cluster, notify, print_line};
use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use sampan_auth::pki;
use sampan_session::contexts::Contexts;
use sampan_tls::{
    Certificate, KeyPair,
    files::{read_small, write_private},
    lifetimes::{BACKDATED, CHECK_INTERVAL},
};
use std::{
    path::Path,
    time::{Duration, Instant},
};

/// The file with the earliest time at which this machine has run in its cluster.
pub const FIRST_START: &str = "first-start";

/// The authority's certificate on a server and on a node.
const AUTHORITY: [&str; 2] = ["server/ca.crt", "ca.crt"];

const MAX_FILE: u64 = 64 << 10;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A smaller step of the clock invalidates no certificate.
const MIN_STEP: SignedDuration = SignedDuration::from_hours(1);

fn read(data: &Path, name: &str) -> Option<String> {
    read_small(&data.join(name), MAX_FILE).ok()?
}

fn first_start(data: &Path) -> Option<Timestamp> {
    read(data, FIRST_START)?.trim().parse().ok()
}

/// Returns what is wrong with a clock that shows a time before the cluster of a data directory, and the remedy. The start
/// reports files that are damaged or cannot be read.
pub fn behind(data: &Path, now: Timestamp) -> Option<(String, String)> {
    let authority = AUTHORITY.iter().find_map(|name| read(data, name));
    let authority = Certificate::of_pem(&authority.filter(|pem| !pki::is_damaged(pem))?).ok()?;
    let found = format!("this machine's clock says {now:.0}, before the cluster was created");
    let remedy = "set the clock (`timedatectl set-ntp true`)";
    if now < authority.not_before {
        let from = authority.not_before;
        return Some((
            format!("{found} (its certificates are valid from {from} on)"),
            remedy.to_owned(),
        ));
    }
    let first =
        first_start(data).filter(|first| now.duration_until(*first).as_secs() > BACKDATED.as_secs().cast_signed())?;
    let path = data.join(FIRST_START);
    Some((
        format!("{found} (it first ran here at {first:.0})"),
        format!(
            "{remedy}. If it is right now and was ahead then, remove {}",
            path.display()
        ),
    ))
}

/// Waits without limit until the clock has reached the cluster's creation.
pub async fn wait(data: &Path) {
    let mut has_warned = false;
    while let Some((found, remedy)) = behind(data, Timestamp::now()) {
        let status = format!("waiting for the clock: {found}: {remedy}");
        if !std::mem::replace(&mut has_warned, true) {
            print_line(&status);
        }
        notify::still_starting(&status);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if has_warned {
        print_line(&format!("the clock says {:.0}: starting", Timestamp::now()));
    }
}

/// Stores the current time as that of the first start, unless an earlier one is known.
pub fn record(data: &Path) {
    let now = Timestamp::now();
    if first_start(data).is_none_or(|first| now < first)
        && let Err(error) = write_private(&data.join(FIRST_START), format!("{now:.0}\n").as_bytes())
    {
        tracing::warn!(%error, "cannot write {FIRST_START} in the data directory");
    }
}

/// Corrects what depends on the clock whenever that is set. Never returns.
pub async fn follow(cluster: &Cluster, data: &Path, config: &Path) {
    loop {
        let before = Timestamp::now();
        let began = Instant::now();
        tokio::time::sleep(CHECK_INTERVAL).await;
        cluster.replace_invalid_node_certificate();
        let elapsed = SignedDuration::try_from(began.elapsed()).unwrap_or_default();
        if (before.duration_until(Timestamp::now()) - elapsed).abs() > MIN_STEP {
            record(data);
            if let Err(error) = renew_context(cluster, config) {
                tracing::warn!("the clock was set, but the context's certificate cannot be renewed: {error:#}");
            }
        }
    }
}

/// Replaces the certificate in the context that `up` has written, if it is due.
fn renew_context(cluster: &Cluster, config: &Path) -> Result<()> {
    if !cluster.has_server() {
        return Ok(());
    }
    let own = cluster.access();
    let contexts = Contexts::load(config)?;
    // The user may have removed the context, or given it another identity.
    let name = contexts.names_of(&own.context, &own.ca_pem).pop().unwrap_or_default();
    let Ok(stored) = contexts.access(Some(&name)) else {
        return Ok(());
    };
    let old = Certificate::of_pem(&stored.cert_pem)?;
    let new = Certificate::of_pem(&own.cert_pem)?;
    let is_own = (&old.user, &old.groups) == (&new.user, &new.groups);
    if is_own && old.is_due(Timestamp::now()) {
        let cert_pem = own.cert_pem;
        let key_pem = own.key_pem;
        Contexts::update(config, |contexts| {
            contexts.replace_identity(&name, &KeyPair { cert_pem, key_pem })
        })?;
        tracing::info!("the clock was set: the context \"{name}\" has a new certificate");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_auth::pki::Authority;

    #[test]
    fn a_clock_before_the_first_start_is_behind() {
        let now = Timestamp::now();
        let ago = |hours: i64| now - SignedDuration::from_hours(hours);
        for name in AUTHORITY {
            let dir = tempfile::tempdir().unwrap();
            let data = dir.path();
            record(data);
            assert_eq!(behind(data, Timestamp::UNIX_EPOCH), None, "there is no cluster yet");
            std::fs::create_dir(data.join("server")).unwrap();
            std::fs::write(data.join(name), Authority::make("lab").unwrap().ca_pem()).unwrap();
            assert_eq!(behind(data, ago(23)), None);
            let (found, remedy) = behind(data, ago(25)).unwrap();
            assert!(
                found.contains("clock says") && remedy.ends_with(FIRST_START),
                "{found}: {remedy}"
            );
            std::fs::remove_file(data.join(FIRST_START)).unwrap();
            assert_eq!(behind(data, ago(25)), None);
            let (found, remedy) = behind(data, Timestamp::UNIX_EPOCH).unwrap();
            assert!(
                found.contains("1970-01-01") && !remedy.contains("remove"),
                "{found}: {remedy}"
            );
        }
    }
}
