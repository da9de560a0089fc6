//! `volume move`: asks the servers to move a volume, and follows the move. It goes on without this command.
use super::{POLL_INTERVAL, claim_key};
use anyhow::{Result, bail, ensure};
use clap::Args;
use sampan_api::{
    Key, Reason,
    json::FieldValue,
    rpc,
    storage::{self, PodClaim},
};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_session::{Session, failure};
use serde_json::json;

#[derive(Debug, Args)]
#[command(
    after_help = "The data is copied once no pod uses the volume. New pods wait, and then start on the new node.

Examples:
  sampan volume move data-db-0 --to n2 --evict
  sampan volume move data-db-0 --cancel"
)]
pub struct MoveArgs {
    /// The name of a PersistentVolumeClaim
    claim: String,
    /// The node that is to have the volume
    #[arg(long, value_name = "NODE", required_unless_present = "cancel")]
    to: Option<String>,
    /// Evict the pods that use the volume, as their disruption budgets allow
    #[arg(long)]
    evict: bool,
    /// Return at once; `sampan describe pv` shows how far the move is
    #[arg(long, conflicts_with = "evict")]
    no_wait: bool,
    /// End a move, and leave the volume where it is
    #[arg(long, conflicts_with_all = ["to", "evict"])]
    cancel: bool,
}

pub async fn run(args: &MoveArgs, session: &Session) -> Result<()> {
    let claim = session.get(&claim_key(&args.claim, session)).await?;
    let name = claim.name();
    ensure!(
        claim.text("/status/phase") == "Bound",
        "the claim {name} has no volume: see `sampan describe pvc {name}`"
    );
    let key = Key::new(storage::VOLUMES, "", claim.text("/spec/volumeName"));
    let patch = json!({"metadata": {"annotations": {storage::MOVE_TO: args.to}}});
    let written = session.merge(&key, &patch, 0).await?;
    let Some(target) = args.to.as_deref() else {
        println!(
            "the volume of the claim {name} stays on the node {}",
            written.object.as_ref().map_or("", node_of)
        );
        return Ok(());
    };
    if args.no_wait {
        println!("the volume of the claim {name} moves to the node {target}");
        return Ok(());
    }
    // The message of an earlier move may still be there.
    let mut shown = written
        .object
        .as_ref()
        .map_or("", |volume| volume.text("/status/message"))
        .to_owned();
    loop {
        let volume = session.get(&key).await?;
        let message = volume.text("/status/message");
        if node_of(&volume) == target {
            println!("the volume of the claim {name} is on the node {target}");
            return Ok(());
        }
        if volume.at("/metadata/annotations")[storage::MOVE_TO] != target {
            let why = if message.is_empty() {
                "the move was cancelled"
            } else {
                message
            };
            bail!("{why}; the volume stays on the node {}", node_of(&volume));
        }
        let waits_for_pods = message.starts_with(storage::MOVE_WAITS_FOR_PODS);
        if message != shown && !message.is_empty() {
            let advice = if waits_for_pods && !args.evict {
                " (--evict ends them)"
            } else {
                ""
            };
            terminal::note(&format!("{}{advice}", terminal::printable(message)));
            message.clone_into(&mut shown);
        }
        if waits_for_pods && args.evict {
            evict_users(&claim, session).await?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn node_of(volume: &Doc) -> &str {
    volume.at("/metadata/labels")[storage::NODE_LABEL].text()
}

async fn evict_users(claim: &Doc, session: &Session) -> Result<()> {
    for pod in session
        .list(&rpc::Selection::within("pods", claim.namespace()))
        .await?
        .objects
    {
        let claims = PodClaim::among(pod.at("/spec/volumes"), pod.namespace(), pod.name());
        let uses = claims.iter().any(|named| named.key == claim.key()) && storage::holds_volumes(&pod.value);
        if !uses || !pod.at("/metadata/deletionTimestamp").is_null() {
            continue;
        }
        let request = rpc::DeleteRequest {
            evict: true,
            ..rpc::DeleteRequest::of(&pod.key(), pod.uid())
        };
        match session.delete(request).await {
            Ok(_) => println!("{} evicted", pod.full_name()),
            Err(error) if failure::reason(&error) == Some(Reason::TooManyRequests) => {
                terminal::warn(&format!("{}: {error:#}", pod.full_name()));
                tokio::time::sleep(crate::commands::drain::EVICTION_RETRY_DELAY).await;
            }
            Err(error) if matches!(failure::reason(&error), Some(Reason::NotFound | Reason::Conflict)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
