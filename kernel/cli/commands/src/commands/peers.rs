//! `get peers` and `net peers`: connections between nodes.
use anyhow::{Result, bail};
use sampan_api::rpc::{self, Peer};
use sampan_manifests::json::pretty;
use sampan_output::{
    Table,
    formats::{Format, merged},
    terminal::{self, warn_of},
};
use sampan_printers::{age, columns::or_none};
use sampan_session::Session;
use serde_json::{Value, json};

/// Lists the peers of all nodes.
pub async fn run(format: &Format, no_headers: bool, session: &Session) -> Result<()> {
    let request = rpc::ListPeersRequest::default();
    let answer = session.once(session.runtime().list_peers(request)).await?;
    let mut peers = answer.peers;
    peers.sort_by(|a, b| (&a.node, &a.name).cmp(&(&b.node, &b.name)));
    match format {
        Format::Json | Format::Yaml if merged::is_active() => merged::items(format, peers.iter().map(item), Vec::new()),
        Format::Json => println!("{}", pretty(&list(&peers))),
        Format::Yaml => print!("{}", sampan_manifests::yaml::to_text(&list(&peers))?),
        Format::Table | Format::Wide if peers.is_empty() && answer.problems.is_empty() => {
            terminal::note("No peers found: this is the only node, or the others are not known yet");
        }
        Format::Table | Format::Wide => table(&peers, matches!(format, Format::Wide), !no_headers),
        _ => bail!("unsupported output format: use wide, json or yaml"),
    }
    warn_of(&answer.problems);
    Ok(())
}

fn table(peers: &[Peer], wide: bool, headers: bool) {
    let mut columns = vec![
        "NODE", "PEER", "ADDRESS", "STATUS", "RTT", "LOSS", "MTU", "RECEIVED", "SENT", "DROPPED",
    ];
    if wide {
        columns.push("REASONS");
    }
    let mut table = Table::new(columns);
    peers.iter().for_each(|peer| table.row(row(peer, wide)));
    merged::table(&mut table, headers, Vec::new());
}

fn row(peer: &Peer, wide: bool) -> Vec<String> {
    let connected = |text: String| if peer.connected { text } else { "<none>".to_owned() };
    let status = if peer.connected {
        format!(
            "Connected ({})",
            age::human(i64::try_from(peer.connected_seconds).unwrap_or(i64::MAX))
        )
    } else {
        "Away".to_owned()
    };
    let status = if peer.direct {
        format!("{status}, unencrypted")
    } else {
        status
    };

    let dropped: u64 = peer.drops.iter().map(|drops| drops.packets).sum();
    let mut row = vec![
        peer.node.clone(),
        peer.name.clone(),
        peer.address.clone(),
        status,
        connected(format!("{:.2}ms", peer.rtt_micros as f64 / 1000.0)),
        connected(loss(peer)),
        connected(peer.path_mtu.to_string()),
        size(peer.received_bytes),
        size(peer.sent_bytes),
        dropped.to_string(),
    ];
    if wide {
        let reasons: Vec<String> = peer
            .drops
            .iter()
            .map(|drops| format!("{}={}", drops.reason, drops.packets))
            .collect();
        row.push(or_none(&reasons.join(",")));
    }
    row
}

fn loss(peer: &Peer) -> String {
    match peer.quic_sent {
        0 => "0%".to_owned(),
        sent => format!("{:.2}%", peer.quic_lost as f64 * 100.0 / sent as f64),
    }
}

fn size(bytes: u64) -> String {
    match bytes {
        0..10_000 => format!("{bytes}B"),
        10_000..10_240_000 => format!("{}Ki", bytes >> 10),
        _ => format!("{}Mi", bytes >> 20),
    }
}

fn item(peer: &Peer) -> Value {
    let drops = peer
        .drops
        .iter()
        .map(|drops| (drops.reason.clone(), drops.packets.into()));
    json!({
        "node": peer.node, "name": peer.name, "address": peer.address, "connected": peer.connected,
        "direct": peer.direct,
        "connectedSeconds": peer.connected_seconds, "rttMicros": peer.rtt_micros, "quicSent": peer.quic_sent,
        "quicLost": peer.quic_lost, "pathMtu": peer.path_mtu, "receivedPackets": peer.received_packets,
        "receivedBytes": peer.received_bytes, "sentPackets": peer.sent_packets, "sentBytes": peer.sent_bytes,
        "drops": drops.collect::<serde_json::Map<String, Value>>(),
    })
}

fn list(peers: &[Peer]) -> Value {
    json!({"kind": "PeerList", "items": peers.iter().map(item).collect::<Vec<_>>()})
}
