//! The ingress of this node. It opens when the first Ingress names a host, and gets its certificates from Secrets.
use super::{Filters, Ingress, IngressConfig, IngressError, Table, options::IngressOptions, table::ChangedEntries};
use crate::{
    NodeAddress,
    config::{IngressAddresses, NetworkConfig},
    waking::Waking,
};
use parking_lot::Mutex;
use sampan_api::{ApiError, Key, Object};
use sampan_client::ControlPlane;
use sampan_node_plugins::ingress::{EntryKey, Routing, Secret, Table as InTable};
use sampan_supervision::spawn_loop;
use sampan_tls::KeyPair;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{oneshot, watch},
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;

/// Interval at which Secrets are fetched again.
const CERTIFICATE_REFRESH_INTERVAL: Duration = Duration::from_secs(30);

impl IngressAddresses {
    /// Adds the same ports at the node's addresses of the other family. Loopback and wildcard addresses remain as they
    /// are.
    fn with_both_families(&self, addresses: &[IpAddr]) -> IngressAddresses {
        let one = |place: &SocketAddr| {
            let (at, port) = (place.ip(), place.port());
            let is_known = !at.is_loopback() && !at.is_unspecified();
            let others = addresses
                .iter()
                .filter(move |other| is_known && other.is_ipv4() != at.is_ipv4());
            std::iter::once(*place).chain(others.map(move |other| SocketAddr::new(*other, port)))
        };
        IngressAddresses {
            http: self.http.iter().flat_map(one).collect(),
            https: self.https.iter().flat_map(one).collect(),
        }
    }
}

/// Opens and configures the ingress of this node.
pub struct IngressServer {
    places: IngressAddresses,
    node_address: NodeAddress,
    /// The configuration without addresses.
    config: IngressConfig,
    runtime: Handle,
    ingress: Arc<Mutex<Option<Ingress>>>,
    /// The Secrets that the table names.
    secrets: watch::Sender<BTreeSet<Secret>>,
    /// The reason why it cannot be opened.
    open_error: Option<String>,
    /// It is open in only one of the two IP families.
    pub lacks_family: bool,
    /// Cancelled when the node stops.
    end: CancellationToken,
}

impl IngressServer {
    /// Creates a closed ingress. Must be called within a tokio runtime.
    pub fn new(
        config: &NetworkConfig,
        node_address: &NodeAddress,
        plane: &ControlPlane,
        filters: Arc<dyn Filters>,
        waking: &Waking,
    ) -> Self {
        let (secrets, wanted) = watch::channel(BTreeSet::new());
        let ingress_server = IngressServer {
            places: config.ingress.clone(),
            node_address: node_address.clone(),
            config: IngressConfig {
                filters,
                held: Some(waking.services()),
                trusted_proxies: config.trusted_proxies.clone(),
                ..IngressConfig::new(Vec::new(), Vec::new())
            },
            runtime: Handle::current(),
            ingress: Arc::default(),
            secrets,
            open_error: None,
            lacks_family: false,
            end: CancellationToken::new(),
        };
        let keep = keep_certificates(ingress_server.ingress.clone(), plane.clone(), wanted);
        spawn_loop(ingress_server.end.clone().run_until_cancelled_owned(keep));
        ingress_server
    }

    /// Sets the routing table, and opens the ingress if needed. Returns the sockets that it needs: none while no Ingress
    /// names a host. None: it cannot be opened, and the next call tries again.
    pub fn set(&mut self, routing: &Routing, options: &IngressOptions) -> Option<Vec<SocketAddr>> {
        let is_wanted = routing.count(InTable::Hosts) > 0;
        let open = self.ingress.lock().is_some();
        if !open && !is_wanted {
            self.open_error = None;
            return Some(Vec::new());
        }
        if !open && !self.end.is_cancelled() {
            self.open();
        }
        let ingress = self.ingress.lock();
        let ingress = ingress.as_ref()?;
        let table = Arc::new(Table::with_options(routing, options));
        ingress.set_table(table.clone());
        self.want_secrets(&table);
        Some(sockets(ingress, &table))
    }

    /// Changes entries of the routing table, and returns the sockets as [`IngressServer::set`] does. None: the ingress is not
    /// open, and needs the whole table.
    pub fn change(&self, changed: &ChangedEntries<'_>, options: &IngressOptions) -> Option<Vec<SocketAddr>> {
        let ingress = self.ingress.lock();
        let ingress = ingress.as_ref()?;
        let table = ingress.change_table(changed, options);
        if changed.keys().any(|key| matches!(key, EntryKey::Certificate(_))) {
            self.want_secrets(&table);
        }
        Some(sockets(ingress, &table))
    }

    fn want_secrets(&self, table: &Table) {
        let secrets: BTreeSet<Secret> = table.secrets().cloned().collect();
        self.secrets.send_if_modified(|known| {
            let other = *known != secrets;
            *known = secrets;
            other
        });
    }

    /// Returns the counters with their names in Prometheus; none while the ingress is closed.
    pub fn metrics(&self) -> Vec<(&'static str, u64)> {
        self.ingress
            .lock()
            .as_ref()
            .map(|ingress| ingress.metrics())
            .unwrap_or_default()
    }

    /// Returns why the ingress cannot be opened, while it should be open.
    pub fn failure(&self) -> Option<&String> {
        self.open_error.as_ref()
    }

    /// Closes the ingress. The next [`IngressServer::set`] opens it at the machine's new address.
    pub fn moved(&mut self, address: IpAddr) {
        for place in self.places.http.iter_mut().chain(&mut self.places.https) {
            if !place.ip().is_unspecified() && !place.ip().is_loopback() {
                place.set_ip(address);
            }
        }
        self.runtime.spawn(self.close());
    }

    /// Closes the ingress for good. The sender is notified once the current requests are complete, or after a timeout.
    pub fn shutdown(&mut self, done: oneshot::Sender<()>) {
        self.end.cancel();
        let closed = self.close();
        self.runtime.spawn(async move {
            closed.await;
            let _ = done.send(());
        });
    }

    /// Takes the ingress; the future shuts it down.
    fn close(&self) -> impl Future<Output = ()> + Send + use<> {
        let ingress = self.ingress.lock().take();
        async move {
            if let Some(ingress) = ingress {
                ingress.shutdown().await;
            }
        }
    }

    fn open(&mut self) {
        let _runtime = self.runtime.enter();
        let all = self.places.with_both_families(&self.node_address.all());
        match start(&self.places, &all, &self.config) {
            Ok(ingress) => {
                tracing::info!(http = ?ingress.http_addresses(), https = ?ingress.https_addresses(), "the ingress is open");
                self.open_error = None;
                self.lacks_family =
                    ingress.http_addresses().len() + ingress.https_addresses().len() < all.ports().count();
                *self.ingress.lock() = Some(ingress);
                // Sets the certificates that were fetched for a previous ingress.
                self.secrets.send_modify(|_| ());
            }
            Err(error) => self.open_error = Some(error.to_string()),
        }
    }
}

fn sockets(ingress: &Ingress, table: &Table) -> Vec<SocketAddr> {
    let sockets = ingress.http_addresses().iter().chain(ingress.https_addresses());
    sockets.filter(|_| table.has_hosts()).copied().collect()
}

/// Listens on all addresses, or on `few` of them if that fails, so that a problem with one family does not affect the
/// other.
fn start(few: &IngressAddresses, all: &IngressAddresses, config: &IngressConfig) -> Result<Ingress, IngressError> {
    let at = |places: &IngressAddresses| {
        Ingress::start(IngressConfig {
            http: places.http.clone(),
            https: places.https.clone(),
            ..config.clone()
        })
    };
    at(all).or_else(|error| {
        if all == few {
            return Err(error);
        }
        let ingress = at(few)?;
        tracing::warn!(%error, "Ingresses are served in one address family only, until the node is restarted");
        Ok(ingress)
    })
}

/// Closes all connections. [`IngressServer::shutdown`] completes the current requests.
impl Drop for IngressServer {
    fn drop(&mut self) {
        self.end.cancel();
        drop(self.ingress.lock().take());
    }
}

/// Fetches all Secrets periodically, and the missing ones when the table names others. While the control plane is unreachable,
/// the last certificates remain.
async fn keep_certificates(
    ingress: Arc<Mutex<Option<Ingress>>>,
    plane: ControlPlane,
    mut wanted: watch::Receiver<BTreeSet<Secret>>,
) {
    let mut pairs: BTreeMap<Secret, KeyPair> = BTreeMap::new();
    let mut refresh = Instant::now();
    loop {
        let is_due = refresh <= Instant::now();
        let secrets = wanted.borrow_and_update().clone();
        pairs.retain(|secret, _| secrets.contains(secret));
        for secret in &secrets {
            if !is_due && pairs.contains_key(secret) {
                continue;
            }
            match fetch(&plane, secret).await {
                Ok(Some(pair)) => drop(pairs.insert(secret.clone(), pair)),
                Ok(None) => drop(pairs.remove(secret)),
                Err(error) => tracing::debug!(name = secret.name, %error, "cannot fetch a certificate now"),
            }
        }
        if let Some(open) = &*ingress.lock() {
            for error in open.set_certificates(&pairs) {
                tracing::warn!(%error, "invalid certificate");
            }
        }
        if is_due {
            refresh = Instant::now() + CERTIFICATE_REFRESH_INTERVAL;
        }
        // An error means that the ingress was dropped. This task ends with it.
        let _ = timeout_at(refresh, wanted.changed()).await;
    }
}

/// Returns the certificate and key in a Secret, if there are any.
async fn fetch(plane: &ControlPlane, secret: &Secret) -> Result<Option<KeyPair>, ApiError> {
    let key = Key::new("secrets", &secret.namespace, &secret.name);
    Ok(plane.get(&key).await?.as_ref().and_then(pair_of))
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
#[path = "server_tests.rs"]
mod tests;
