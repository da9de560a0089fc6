//! Certificates and authorities, by the Secrets and ConfigMaps that contain them. Each handshake uses the current ones.
//!
//! Keeps the invariant I3 of `docs/internals/networking.md`.
use rustls::{
    client::verify_server_name,
    pki_types::{CertificateDer, ServerName},
    server::ParsedCertificate,
    sign::CertifiedKey,
};
use sampan_node_plugins::ingress::{Authority, Reference};
use sampan_tls::KeyPair;
use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
    time::Duration,
};
use tokio::{sync::watch, time::timeout};

/// Time for which a handshake waits for a Secret or a ConfigMap, which arrives after the row that names it.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(1);

static SYSTEM_AUTHORITIES: LazyLock<Vec<CertificateDer<'static>>> = LazyLock::new(sampan_tls::machine_authorities);

/// Identifies the content of some Secrets and ConfigMaps. Each content gets a random number, and several their sum.
pub type Version = std::num::Wrapping<u64>;

#[derive(Default)]
pub struct Certificates(watch::Sender<CertificateStore>);

#[derive(Default)]
pub struct CertificateStore {
    /// The Secrets that the agent has read. None: it has no usable certificate.
    keys: HashMap<Reference, (Version, Option<Arc<CertifiedKey>>)>,
    authorities: HashMap<Authority, (Version, Vec<CertificateDer<'static>>)>,
}

impl Certificates {
    pub fn set_key(&self, secret: Reference, pair: Option<&KeyPair>) {
        let key = pair.and_then(|pair| pair.certified().ok()).map(Arc::new);
        self.0
            .send_modify(|store| drop(store.keys.insert(secret, (rand::random(), key))));
    }

    pub fn forget_key(&self, secret: &Reference) {
        self.0.send_modify(|store| drop(store.keys.remove(secret)));
    }

    pub fn set_authority(&self, authority: Authority, pem: Option<&str>) {
        let bundle = pem.map(|pem| sampan_tls::authorities_in(pem.as_bytes()));
        self.0.send_modify(|store| match bundle {
            Some(bundle) => drop(store.authorities.insert(authority, (rand::random(), bundle))),
            None => drop(store.authorities.remove(&authority)),
        });
    }

    pub fn current(&self) -> watch::Ref<'_, CertificateStore> {
        self.0.borrow()
    }

    pub async fn until(&self, holds: impl FnMut(&CertificateStore) -> bool) {
        let _ = self.0.subscribe().wait_for(holds).await;
    }

    /// Like [`Certificates::until`], but gives up soon.
    pub async fn arrival(&self, holds: impl FnMut(&CertificateStore) -> bool) {
        let _ = timeout(ARRIVAL_TIMEOUT, self.until(holds)).await;
    }
}

impl CertificateStore {
    pub fn knows(&self, secret: &Reference) -> bool {
        self.keys.contains_key(secret)
    }

    pub fn key(&self, secret: &Reference) -> Option<Arc<CertifiedKey>> {
        self.keys.get(secret)?.1.clone()
    }

    pub fn has_any(&self, authorities: &[Authority]) -> bool {
        authorities
            .iter()
            .any(|one| *one == Authority::System || self.authorities.contains_key(one))
    }

    /// Returns the certificates of those authorities that are usable.
    pub fn roots(&self, authorities: &[Authority]) -> Vec<CertificateDer<'static>> {
        let bundles = authorities.iter().filter_map(|one| match one {
            Authority::System => Some(&*SYSTEM_AUTHORITIES),
            _ => Some(&self.authorities.get(one)?.1),
        });
        bundles.flatten().cloned().collect()
    }

    pub fn version(&self, authorities: &[Authority], secret: Option<&Reference>) -> Version {
        let versions = authorities.iter().filter_map(|one| Some(self.authorities.get(one)?.0));
        versions
            .chain(secret.and_then(|secret| Some(self.keys.get(secret)?.0)))
            .sum()
    }
}

/// Returns whether a certificate has a host among its subject alternative names.
pub fn names_host(key: &CertifiedKey, host: &str) -> bool {
    let parsed = key.cert.first().and_then(|own| ParsedCertificate::try_from(own).ok());
    let both = parsed.zip(ServerName::try_from(host).ok());
    both.is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok())
}
