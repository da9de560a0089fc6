//! The addresses of the control plane's servers, stored for the next start: those from the node's join may be gone by then.
use sampan_client::Servers;
use sampan_tls::files::{read_small, write_private};
use std::path::{Path, PathBuf};

/// Size limit of the file.
const MAX_FILE: u64 = 64 << 10;

/// The file, with one address in each line.
#[derive(Clone, Debug)]
pub struct KnownServers(PathBuf);

impl KnownServers {
    /// `data` is the node's data directory.
    pub fn new(data: &Path) -> Self {
        KnownServers(data.join("servers"))
    }

    /// Adds the stored addresses to those that the node was started with.
    pub fn add_to(&self, servers: &Servers) {
        let text = match read_small(&self.0, MAX_FILE) {
            Ok(text) => text.unwrap_or_default(),
            Err(error) => return tracing::warn!(path = %self.0.display(), %error, "cannot read the known servers"),
        };
        let mut all = servers.all();
        for server in text.lines().filter(|server| !server.is_empty()) {
            if !all.iter().any(|known| known == server) {
                all.push(server.to_owned());
            }
        }
        servers.replace(all);
    }

    /// Stores the addresses. An error is only logged: the node can do without them until its next start.
    pub async fn store(&self, servers: &Servers) {
        let path = self.0.clone();
        let text = servers.all().join("\n");
        let stored = sampan_tasks::spawn_blocking(move || write_private(&path, text.as_bytes())).await;
        if let Err(error) = stored.unwrap_or_else(|error| Err(error.into())) {
            tracing::warn!(path = %self.0.display(), %error, "cannot store the known servers");
        }
    }
}

/// Returns `first`, and after them the addresses that the agent of the node's data directory has stored.
pub fn known_servers(data: &Path, first: &[String]) -> Vec<String> {
    let servers = Servers::parse(&first.join(","));
    KnownServers::new(data).add_to(&servers);
    servers.all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_restarted_node_knows_the_servers_that_came_after_its_join() {
        let dir = tempfile::tempdir().unwrap();
        let known = KnownServers::new(dir.path());
        let of_join = || Servers::parse("https://10.0.0.1:7443");
        let servers = of_join();
        known.add_to(&servers);
        assert_eq!(servers.all(), ["10.0.0.1:7443"], "nothing was stored");
        servers.replace(vec!["10.0.0.2:7443".to_owned(), "10.0.0.3:7443".to_owned()]);
        known.store(&servers).await;
        let servers = of_join();
        known.add_to(&servers);
        assert_eq!(servers.all(), ["10.0.0.1:7443", "10.0.0.2:7443", "10.0.0.3:7443"]);
    }
}
