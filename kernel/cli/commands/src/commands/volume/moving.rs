//! `volume move`: asks the servers to move a volume, and follows the move. It goes on without this command.
use super::{POLL_INTERVAL, claim_key};
use crate::any_object::metadata_of;
use anyhow::{Result, bail, ensure};
use clap::Args;
use sampan_api::{
    Key, Reason, rpc,
    storage::{self, PodClaim},
    views::{ObjectMeta, PersistentVolume, PersistentVolumeClaim, Pod},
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
    let view = PersistentVolumeClaim::new(&claim.value);
    let name = claim.name();
    ensure!(
        view.status().phase() == "Bound",
        "the claim {name} has no volume: see `sampan describe pvc {name}`"
    );

    let key = Key::new(storage::VOLUMES, "", view.spec().volume_name());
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
    let shown = written.object.as_ref().map_or("", message_of).to_owned();
    let source = written.object.as_ref().map_or("", node_of);
    let nodes = [source, target].map(|node| Key::new("nodes", "", node));
    sampan_health::explain(&nodes, session, follow(&claim, &key, target, shown, args, session)).await
}

/// Waits until a claim's volume is on a node, and prints each message that differs from the one `shown` before.
async fn follow(
    claim: &Doc,
    key: &Key,
    target: &str,
    mut shown: String,
    args: &MoveArgs,
    session: &Session,
) -> Result<()> {
    let name = claim.name();
    loop {
        let volume = session.get(key).await?;
        let message = message_of(&volume);
        if node_of(&volume) == target {
            println!("the volume of the claim {name} is on the node {target}");
            return Ok(());
        }
        if metadata_of(&volume.value).annotations().get(storage::MOVE_TO) != Some(target) {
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
            evict_users(claim, session).await?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn node_of(volume: &Doc) -> &str {
    metadata_of(&volume.value)
        .labels()
        .get(storage::NODE_LABEL)
        .unwrap_or_default()
}

fn message_of(volume: &Doc) -> &str {
    PersistentVolume::new(&volume.value).status().message()
}

async fn evict_users(claim: &Doc, session: &Session) -> Result<()> {
    for pod in session
        .list(&rpc::Selection::within("pods", claim.namespace()))
        .await?
        .objects
    {
        let view = Pod::new(&pod.value);
        let claims = PodClaim::among(view.spec().volumes().json(), pod.namespace(), pod.name());
        let uses = claims.iter().any(|named| named.key == claim.key()) && storage::holds_volumes(&pod.value);
        if !uses || view.metadata().has(ObjectMeta::DELETION_TIMESTAMP) {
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
