//! The ports of a node's agent and overlay. Each has a fixed default, so that the rules of a firewall stay valid. If
//! another program has it, the node takes a free port and stores that for its next start.
use super::Settings;
use anyhow::{Context, Result, bail};
use sampan_agent::{Agent, AgentConfig, StartError};
use sampan_api::ranges::OVERLAY_PORT;
use sampan_output::terminal;
use sampan_tls::files::{read_small, write_private};
use serde::{Deserialize, Serialize};
use std::{
    io::ErrorKind,
    net::{IpAddr, UdpSocket},
    path::Path,
};

/// Default port of the agent: that of the kubelet.
const AGENT_PORT: u16 = 10250;

pub const FILE: &str = "ports.json";

/// Size limit of the file. Bytes.
const MAX_FILE: u64 = 4 << 10;

/// The ports that the node has taken in place of the default ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct FallbackPorts {
    agent: Option<u16>,
    overlay: Option<u16>,
}

impl FallbackPorts {
    /// Reads the ports. A file that cannot be read counts as empty: the node can start without it.
    fn load(data: &Path) -> Self {
        let text = read_small(&data.join(FILE), MAX_FILE).ok().flatten();
        text.and_then(|text| serde_json::from_str(&text).ok())
            .unwrap_or_default()
    }

    fn save(self, data: &Path) -> Result<()> {
        let path = data.join(FILE);
        write_private(&path, &serde_json::to_vec(&self)?).with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Starts the agent on its ports, at the addresses of `config`.
///
/// # Errors
/// If the port of `--agent-port` is taken, or the agent cannot start for another reason.
pub async fn start_agent(mut config: AgentConfig, settings: &Settings) -> Result<Agent> {
    if let Ok(machine) = sampan_network::machine_addresses() {
        for warning in super::ingress_addresses::warnings(&config, &machine) {
            terminal::warn(&warning);
        }
    }

    let stored = FallbackPorts::load(&settings.data);
    let mut taken = stored;
    if config.overlay.port() == OVERLAY_PORT && !config.rootless {
        // The data plane of the previous agent still has its port.
        if !sampan_network::has_data_plane(&config.data) {
            taken.overlay = overlay_fallback(config.overlay.ip(), stored.overlay);
        }
        config.overlay.set_port(taken.overlay.unwrap_or(OVERLAY_PORT));
    }

    // No firewall rule can name a server's random port, so its node needs no fixed port either.
    let given = settings.agent_port.or((settings.listen.port() == 0).then_some(0));
    // The stored port comes before the default, whose owner may start later than this node.
    let wanted = given.or(stored.agent).unwrap_or(AGENT_PORT);
    config.listen.set_port(wanted);

    let started = match Agent::start(config.clone()).await {
        Err(StartError::Listen { address, source }) if address == config.listen && wanted != 0 => {
            if given.is_some() || source.kind() != ErrorKind::AddrInUse {
                bail!("the node's agent cannot listen on {address}: {source}. Choose another port with --agent-port");
            }
            config.listen.set_port(0);
            Agent::start(config).await
        }
        started => started,
    };
    let agent = started.context("the node cannot start")?;

    let port = agent.serves().port();
    if given.is_none() && port != AGENT_PORT {
        taken.agent = Some(port);
        let occupied = if port == wanted { AGENT_PORT } else { wanted };
        terminal::warn(&format!(
            "the node's agent listens on port {port}/TCP, also at later starts, because port {occupied} was in use: \
             allow it for the servers in the firewall, or choose a port with --agent-port"
        ));
    }
    if taken != stored
        && let Err(error) = taken.save(&settings.data)
    {
        terminal::warn(&format!("the node may have other ports at its next start: {error:#}"));
    }

    Ok(agent)
}

/// Returns another port for the overlay if its default one is taken: the stored one, if that is free.
fn overlay_fallback(address: IpAddr, stored: Option<u16>) -> Option<u16> {
    let free = |port: u16| Some(UdpSocket::bind((address, port)).ok()?.local_addr().ok()?.port());
    if free(OVERLAY_PORT).is_some() {
        return None;
    }
    let port = stored.and_then(free).or_else(|| free(0))?;
    terminal::warn(&format!(
        "the node's overlay listens on port {port}/UDP, because port {OVERLAY_PORT} is in use: allow it for the other \
         nodes in the firewall"
    ));
    Some(port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_overlay_keeps_its_other_port_while_the_default_one_is_taken() {
        // A loopback address that no other test uses.
        let address = IpAddr::from([127, 74, 44, 1]);
        let default = UdpSocket::bind((address, OVERLAY_PORT)).unwrap();
        let first = overlay_fallback(address, None).unwrap();
        assert_eq!(overlay_fallback(address, Some(first)), Some(first));
        let port = default.local_addr().unwrap().port();
        assert_ne!(overlay_fallback(address, Some(port)).unwrap(), port);
    }
}
