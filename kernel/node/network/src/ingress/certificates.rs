//! Reads the certificates of Ingresses from their Secrets, and gives them to the data plane. It keeps them over restarts of
//! the agent, and with `--store-secrets` a file keeps them over those of the machine.
//!
//! Keeps the invariant I3 of `docs/internals/networking.md`.
use crate::{NetworkConfig, json_file};
use sampan_api::{Key, Object, Reason};
use sampan_client::ControlPlane;
use sampan_data_plane::{
    Changes, DataPlane,
    tables::{Certificates, Pem},
};
use sampan_node_plugins::ingress::Secret;
use sampan_tls::KeyPair;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

/// Interval at which Secrets are fetched again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// Delay before a Secret that is still unknown is fetched again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The Secrets that were read. None: it has no usable certificate.
type Known = BTreeMap<Secret, Option<Pem>>;

pub struct IngressCertificates {
    data_plane: DataPlane,
    known: Known,
    /// None: Secrets are not stored.
    file: Option<PathBuf>,
    /// The content of the file.
    stored: Known,
    /// The unknown Secrets that the log has named.
    reported: BTreeSet<Secret>,
}

impl IngressCertificates {
    /// Starts with the certificates of the data plane, and the stored ones. Blocks.
    pub fn restore(config: &NetworkConfig, data_plane: &DataPlane) -> Self {
        let path = config.data.join("certificates.json");
        let stored = read_or_remove(&path, config.stores_secrets).unwrap_or_else(|problem| {
            tracing::error!("{problem}");
            Known::new()
        });
        let current = data_plane.rows::<Certificates>().into_iter();
        let current = current.map(|(secret, entry)| (secret, entry.value));
        let certificates = IngressCertificates {
            data_plane: data_plane.clone(),
            known: stored.clone().into_iter().chain(current).collect(),
            file: config.stores_secrets.then_some(path),
            stored,
            reported: BTreeSet::new(),
        };
        certificates.publish();
        certificates
    }

    /// Fetches all wanted Secrets periodically, and the unknown ones at once. While no server answers, the last certificates
    /// remain. `wanted` is None until the routes are known.
    pub async fn follow(mut self, plane: ControlPlane, mut wanted: watch::Receiver<Option<BTreeSet<Secret>>>) {
        let mut refresh = Instant::now();
        while let Ok(Some(secrets)) = wanted.wait_for(Option::is_some).await.map(|secrets| secrets.clone()) {
            let is_due = refresh <= Instant::now();
            self.known.retain(|secret, _| secrets.contains(secret));
            self.reported.retain(|secret| secrets.contains(secret));
            // Handshakes fail while their Secret is unknown, so those come first.
            let (known, unknown): (Vec<_>, Vec<_>) = secrets.iter().partition(|one| self.known.contains_key(one));
            for secret in unknown.into_iter().chain(known.into_iter().filter(|_| is_due)) {
                self.fetch(&plane, secret).await;
                let mut changes = Changes::default();
                changes.set::<Certificates>(secret, self.known.get(secret));
                self.data_plane.commit(changes);
            }
            self.publish();
            self.store().await;
            if is_due {
                refresh = Instant::now() + REFRESH_INTERVAL;
            }
            let retry = (self.known.len() < secrets.len()).then(|| Instant::now() + RETRY_DELAY);
            if let Ok(Err(_)) = timeout_at(retry.unwrap_or(refresh), wanted.changed()).await {
                return;
            }
        }
    }

    async fn fetch(&mut self, plane: &ControlPlane, secret: &Secret) {
        let Secret { namespace, name } = secret;
        let pair = match plane.get(&Key::new("secrets", namespace, name)).await {
            Ok(found) => found.as_ref().and_then(pair_of),
            Err(error) if error.reason == Reason::Forbidden => {
                self.known.entry(secret.clone()).or_default();
                return tracing::debug!(namespace, name, %error, "may not read a certificate");
            }
            Err(error) => {
                if !self.known.contains_key(secret) && self.reported.insert(secret.clone()) {
                    tracing::warn!(
                        %error,
                        "HTTPS for the hosts of the Secret {namespace}/{name} waits for a server; with --store-secrets the \
                         node keeps certificates over a reboot"
                    );
                }
                return;
            }
        };
        let known = self.known.entry(secret.clone()).or_default();
        match pair.as_ref().map(KeyPair::certified) {
            Some(Err(error)) => {
                let field = if error.is_of_key() { "tls.key" } else { "tls.crt" };
                tracing::warn!("the certificate in the Secret {namespace}/{name} cannot be used: {field}: {error}");
            }
            _ => *known = pair.map(Pem::from),
        }
    }

    fn publish(&self) {
        let mut changes = Changes::default();
        changes.clear::<Certificates>();
        for (secret, pair) in &self.known {
            changes.set::<Certificates>(secret, Some(pair));
        }
        self.data_plane.commit(changes);
    }

    async fn store(&mut self) {
        let Some(path) = self.file.clone().filter(|_| self.stored != self.known) else {
            return;
        };
        let rows = Vec::from_iter(self.known.clone());
        let written = tokio::task::spawn_blocking(move || json_file::write(&path, &rows)).await;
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

fn pair_of(secret: &Object) -> Option<KeyPair> {
    let data: BTreeMap<String, Option<k8s_openapi::ByteString>> = secret.field("data").ok()?;
    let text = |name: &str| String::from_utf8(data.get(name)?.as_ref()?.0.clone()).ok();
    Some(KeyPair {
        cert_pem: text("tls.crt")?,
        key_pem: text("tls.key")?,
    })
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
