//! Reads the certificates, authorities and passwords that routes name, and gives them to the data plane. It keeps them over
//! restarts of the agent, and with `--store-secrets` a file keeps them over those of the machine.
//!
//! Keeps the invariant I3 of `docs/internals/networking.md`.
use super::sources;
use crate::{NetworkConfig, json_file};
use sampan_api::{Key, Reason, rpc::AcmeChallenge};
use sampan_client::ControlPlane;
use sampan_data_plane::{
    Changes, DataPlane,
    tables::{Credential, CredentialSource, Credentials},
};
use sampan_tls::KeyPair;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

/// Intervals at which sources are fetched again. A certificate is renewed long before it expires; but users wait for a missing
/// one, and for a change of passwords or authorities.
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(30);
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// With many sources the intervals grow to keep this rate.
const REFRESHES_PER_SECOND: u64 = 5;

/// Delay before a source that is still unknown is fetched again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The sources that were read. None: it has no usable data.
type Known = BTreeMap<CredentialSource, Option<Credential>>;

/// The sources that entries name. Only one that an object refers to has a key, and is fetched.
pub type Wanted = BTreeMap<CredentialSource, Option<Key>>;

pub struct IngressCredentials {
    data_plane: DataPlane,
    known: Known,
    /// None: Secrets are not stored.
    file: Option<PathBuf>,
    /// The content of the file.
    stored: Known,
    /// The unknown or invalid sources that the log has named.
    reported: BTreeSet<CredentialSource>,
    challenges: watch::Receiver<Vec<AcmeChallenge>>,
    /// The Secrets that those were last for, as `default/tls`.
    ordered: BTreeSet<String>,
}

impl IngressCredentials {
    /// Starts with the rows of the data plane, and the stored ones. Blocks.
    pub fn restore(config: &NetworkConfig, data_plane: &DataPlane) -> Self {
        let path = config.data.join("certificates.json");
        let stored = read_or_remove(&path, config.stores_secrets).unwrap_or_else(|problem| {
            tracing::error!("{problem}");
            Known::new()
        });
        let current = data_plane.rows::<Credentials>().into_iter();
        let current = current.map(|(secret, entry)| (secret, entry.value));
        let credentials = IngressCredentials {
            data_plane: data_plane.clone(),
            known: stored.clone().into_iter().chain(current).collect(),
            file: config.stores_secrets.then_some(path),
            stored,
            reported: BTreeSet::new(),
            challenges: config.acme_challenges.clone(),
            ordered: BTreeSet::new(),
        };
        credentials.publish(credentials.known.keys());
        credentials
    }

    /// Fetches all wanted sources periodically, and the unknown ones at once. While no server answers, the last data remains.
    /// `wanted` is None until the routes are known.
    pub async fn follow(mut self, plane: ControlPlane, mut wanted: watch::Receiver<Option<Wanted>>) {
        let mut due: BTreeMap<CredentialSource, Instant> = BTreeMap::new();
        while let Ok(Some(sources)) = wanted.wait_for(Option::is_some).await.map(|sources| sources.clone()) {
            let unwanted = self.known.extract_if(.., |source, _| !sources.contains_key(source));
            let unwanted = Vec::from_iter(unwanted.map(|(source, _)| source));
            self.publish(&unwanted);
            self.reported.retain(|source| sources.contains_key(source));
            due.retain(|source, _| sources.get(source).is_some_and(Option::is_some));

            let issued = self.ended_orders();
            let is_issued = |key: Key| issued.contains(&format!("{}/{}", key.namespace, key.name));
            due.retain(|source, _| issued.is_empty() || !sources::key_of(source).is_some_and(is_issued));

            let mut queue = Vec::from_iter(sources.iter().filter_map(|(source, key)| Some((source, key.as_ref()?))));
            // Those that are nearly due come along, so that many sources need few rounds.
            let soon = Instant::now() + RETRY_DELAY / 2;
            queue.retain(|(source, _)| due.get(*source).is_none_or(|at| *at <= soon));
            // Clients are refused while a source is unknown, so those come first.
            queue.sort_by_key(|(source, _)| self.known.contains_key(*source));
            let least = Duration::from_secs(sources.len() as u64 / REFRESHES_PER_SECOND);

            for (source, key) in queue {
                self.fetch(&plane, source, key).await;
                self.publish([source]);
                let interval = match self.known.get(source) {
                    None => RETRY_DELAY,
                    Some(Some(Credential::Certificate(_))) => CERTIFICATE_INTERVAL.max(least),
                    Some(_) => REFRESH_INTERVAL.max(least),
                };
                due.insert(source.clone(), Instant::now() + interval);
            }

            self.store().await;
            let next = due
                .values()
                .copied()
                .fold(Instant::now() + CERTIFICATE_INTERVAL, Instant::min);
            tokio::select! {
                () = sleep_until(next) => {}
                Ok(()) = self.challenges.changed() => {}
                changed = wanted.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Returns the Secrets whose challenges have gone since the last call. The servers remove those as they write a certificate.
    fn ended_orders(&mut self) -> BTreeSet<String> {
        let now = BTreeSet::from_iter(self.challenges.borrow_and_update().iter().map(|one| one.secret.clone()));
        let before = std::mem::replace(&mut self.ordered, now);
        &before - &self.ordered
    }

    async fn fetch(&mut self, plane: &ControlPlane, source: &CredentialSource, key: &Key) {
        let Key { namespace, name, .. } = key;
        let found = match plane.get(key).await {
            Ok(Some(object)) if sources::has_revocations(source, &object) => {
                if self.reported.insert(source.clone()) {
                    tracing::warn!(
                        "the authority in {key} admits nobody, since its ca.crl cannot be enforced: remove that key"
                    );
                }
                return drop(self.known.insert(source.clone(), None));
            }
            Ok(found) => found.and_then(|object| sources::read(source, &object)),
            Err(error) if error.reason == Reason::Forbidden => {
                // An authority or a password that cannot be read again may have been withdrawn.
                let known = self.known.entry(source.clone()).or_default();
                known.take_if(|known| !matches!(known, Credential::Certificate(_)));
                return tracing::debug!(%key, %error, "may not read an object that a route names");
            }
            Err(error) => {
                if !self.known.contains_key(source) && self.reported.insert(source.clone()) {
                    tracing::warn!(
                        %error,
                        "the proxy's use of {key} waits for a server; with --store-secrets the node keeps it over a reboot"
                    );
                }
                return;
            }
        };

        let known = self.known.entry(source.clone()).or_default();
        if let Some(Credential::Certificate(pem)) = &found
            && let Err(error) = KeyPair::from(pem.clone()).certified()
        {
            if self.reported.insert(source.clone()) {
                let field = if error.is_of_key() { "tls.key" } else { "tls.crt" };
                tracing::warn!("the certificate in the Secret {namespace}/{name} cannot be used: {field}: {error}");
            }
            return;
        }

        self.reported.remove(source);
        *known = found;
    }

    fn publish<'a>(&self, sources: impl IntoIterator<Item = &'a CredentialSource>) {
        let mut changes = Changes::default();
        for source in sources {
            changes.set::<Credentials>(source, self.known.get(source));
        }
        self.data_plane.commit(changes);
    }

    async fn store(&mut self) {
        let Some(path) = self.file.clone().filter(|_| self.stored != self.known) else {
            return;
        };
        let rows = Vec::from_iter(self.known.clone());
        let written = sampan_tasks::spawn_blocking(move || json_file::write(&path, &rows)).await;
        match written.unwrap_or_else(|error| Err(error.into())) {
            Ok(()) => self.stored.clone_from(&self.known),
            Err(error) => tracing::warn!(%error, "cannot store the certificates of Ingresses"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum FileError {
    #[error("cannot remove the keys of Ingresses in {}: {}: delete the file", .0.display(), .1)]
    Remove(PathBuf, io::Error),
    // Only the kind, since the error of a parser may quote a key.
    #[error("cannot read the certificates of Ingresses in {}: {}: HTTPS may have to wait for a server", .0.display(), .1)]
    Read(PathBuf, io::ErrorKind),
}

/// Returns the stored certificates, or removes them if the node must store no Secrets.
fn read_or_remove(path: &Path, stores_secrets: bool) -> Result<Known, FileError> {
    if !stores_secrets {
        json_file::remove(path).map_err(|error| FileError::Remove(path.to_owned(), error))?;
        return Ok(Known::new());
    }
    match json_file::read::<Vec<_>>(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(FileError::Read(path.to_owned(), error.kind())),
        rows => Ok(Known::from_iter(rows.unwrap_or_default())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_file_that_cannot_be_read_or_removed_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("certificates.json");
        assert!(read_or_remove(&path, true).is_ok());
        fs::write(&path, "[").unwrap();
        assert!(matches!(read_or_remove(&path, true), Err(FileError::Read(..))));
        fs::write(path.with_extension("new"), "[").unwrap();
        assert!(read_or_remove(&path, false).is_ok());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
        // Not even root can unlink a directory.
        fs::create_dir(&path).unwrap();
        assert!(matches!(read_or_remove(&path, false), Err(FileError::Remove(..))));
    }
}
