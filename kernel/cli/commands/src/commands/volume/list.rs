//! `volume ls`: claims with their volumes, and what the nodes measure of these.
use super::deleted;
use crate::any_object::metadata_of;
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::{
    pod_model::well_known::LAST_BACKUP,
    rpc, storage,
    views::{ObjectMeta, PersistentVolumeClaim},
};
use sampan_kinds::volume::phase;
use sampan_manifests::{
    doc::{Doc, plain},
    json::pretty,
};
use sampan_output::{Table, formats::Format, progress::size, terminal};
use sampan_printers::Moment;
use sampan_session::Session;
use serde_json::{Value, json};
use std::collections::HashMap;

#[derive(Debug, Args)]
#[command(
    after_help = "USED is the size of the files; it is unknown for an unmounted volume of the storage class `image`. ON \
DISK is the space that the volume takes on its node's disk. BACKUP is the age of the last backup; the \
column appears once a listed claim has one.

A second table has the deleted volumes whose data a node still keeps. `sampan undo` brings one back, and `sampan volume \
erase` erases it. A node erases it before ERASED IN if it needs the space.

Examples:
  sampan volume ls
  sampan volume ls -A -o json"
)]
pub struct ListArgs {
    /// List the claims of all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Output format: wide, json or yaml
    #[arg(short = 'o', long, value_name = "FORMAT")]
    output: Option<String>,
    /// Print only the rows of claims, without headers
    #[arg(long)]
    no_headers: bool,
}

pub async fn run(args: &ListArgs, session: &Session) -> Result<()> {
    let format = args.output.as_deref().map_or(Ok(Format::Table), Format::parse)?;
    let namespace = (!args.all_namespaces).then_some(session.namespace.as_str());
    let claims = session
        .list(&rpc::Selection::within(storage::CLAIMS, namespace.unwrap_or_default()))
        .await?
        .objects;
    let measured = session
        .retry(|| async { session.volumes().measure(rpc::MeasureVolumesRequest::default()).await })
        .await?;
    // Listed last, so that the data of a new volume is no orphan.
    let volumes = session.list(&rpc::Selection::of(storage::VOLUMES)).await?.objects;
    let volumes: HashMap<_, _> = volumes
        .iter()
        .map(|volume| (volume.name(), metadata_of(&volume.value)))
        .collect();
    // During a move two nodes have data of one name.
    let usages: HashMap<_, _> = measured
        .volumes
        .iter()
        .map(|usage| ((usage.node.as_str(), usage.volume.as_str()), usage))
        .collect();

    let item = |claim: &Doc| {
        let view = PersistentVolumeClaim::new(&claim.value);
        let name = view.spec().volume_name();
        let volume = volumes.get(name);
        let node = volume.and_then(|volume| volume.labels().get(storage::NODE_LABEL));
        let target = volume.and_then(|volume| volume.annotations().get(storage::MOVE_TO));
        let usage = usages.get(&(node.unwrap_or_default(), name));
        json!({
            "namespace": claim.namespace(), "claim": claim.name(), "status": phase(&claim.value), "volume": name,
            "class": view.spec().storage_class_name(), "node": node, "movingTo": target,
            "capacityBytes": storage::bytes(view.status().capacity().json()),
            "usedBytes": usage.and_then(|usage| usage.used_bytes), "diskBytes": usage.map(|usage| usage.disk_bytes),
            "lastBackupTime": view.metadata().annotations().get(LAST_BACKUP),
        })
    };
    let items: Vec<Value> = claims.iter().map(item).collect();

    let orphans = Vec::from_iter(measured.volumes.iter().filter(|data| is_orphan(data, &volumes)));
    let orphan =
        |data: &&rpc::VolumeUsage| json!({"node": data.node, "volume": data.volume, "diskBytes": data.disk_bytes});
    let kept = deleted::choose(&measured.deleted, &[], namespace)?;
    let list = json!({"kind": "VolumeList", "items": items, "orphans": Vec::from_iter(orphans.iter().map(orphan)),
        "deleted": Vec::from_iter(kept.iter().copied().map(deleted::to_json))});

    match format {
        Format::Json => println!("{}", pretty(&list)),
        Format::Yaml => print!("{}", sampan_manifests::yaml::to_text(&list)?),
        Format::Table | Format::Wide if items.is_empty() && kept.is_empty() => terminal::note_no_resources(namespace),
        Format::Table | Format::Wide => print_tables(&items, &kept, args, matches!(format, Format::Wide)),
        _ => bail!("unsupported output format: use wide, json or yaml"),
    }

    for data in orphans {
        terminal::warn(&format!(
            "node {} has {} in node/volumes/{}, but no PersistentVolume refers to it: copy or remove the data there",
            data.node,
            size(data.disk_bytes),
            terminal::printable(&data.volume)
        ));
    }
    terminal::warn_of(&measured.problems);
    Ok(())
}

/// Returns whether no volume refers to this data, as if it was created or moved after a restored snapshot.
fn is_orphan(data: &rpc::VolumeUsage, volumes: &HashMap<&str, ObjectMeta<'_>>) -> bool {
    volumes.get(data.volume.as_str()).is_none_or(|volume| {
        volume.labels().get(storage::NODE_LABEL) != Some(&data.node)
            && !volume.annotations().contains_key(storage::MOVE_TO)
    })
}

/// Without headers the rows of the two tables could not be told apart, so only those of claims are printed.
fn print_tables(items: &[Value], kept: &[&rpc::DeletedVolume], args: &ListArgs, wide: bool) {
    if !items.is_empty() {
        print_table(items, args, wide);
    }
    if !kept.is_empty() && !args.no_headers {
        let gap = if items.is_empty() { "" } else { "\n" };
        print!("{gap}{}", deleted::table(kept, args.all_namespaces, wide).to_text(true));
    }
}

fn print_table(items: &[Value], args: &ListArgs, wide: bool) {
    let headers = [
        "NAMESPACE",
        "CLAIM",
        "STATUS",
        "CLASS",
        "NODE",
        "CAPACITY",
        "USED",
        "USE%",
        "ON DISK",
        "VOLUME",
        "BACKUP",
    ];
    let is_shown = |header: &str| match header {
        "NAMESPACE" => args.all_namespaces,
        "VOLUME" => wide,
        "BACKUP" => items.iter().any(|item| item["lastBackupTime"].is_string()),
        _ => true,
    };
    let shown = Vec::from_iter((0..headers.len()).filter(|at| is_shown(headers[*at])));

    let mut table = Table::new(shown.iter().map(|at| headers[*at]));
    for item in items {
        let text = |field: &str| Some(plain(&item[field])).filter(|text| !text.is_empty());
        let bytes = |field: &str| item[field].as_u64();
        let share = bytes("usedBytes").zip(bytes("capacityBytes"));
        let cells = [
            text("namespace"),
            text("claim"),
            text("movingTo")
                .map(|node| format!("Moving ({node})"))
                .or(text("status")),
            text("class"),
            text("node"),
            bytes("capacityBytes").map(size),
            bytes("usedBytes").map(size),
            share.map(|(used, capacity)| format!("{:.0}%", 100.0 * used as f64 / capacity as f64)),
            bytes("diskBytes").map(size),
            text("volume"),
            text("lastBackupTime").map(|time| Moment::now().since(&time)),
        ];
        table.row(shown.iter().map(|at| cells[*at].as_deref().unwrap_or("<none>")));
    }
    print!("{}", table.to_text(!args.no_headers));
}
