//! The deleted volumes whose data nodes keep: their table in `volume ls`, and `volume erase`.
use crate::commands::question::{confirms, has_terminal};
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_api::{rpc, time::Timestamp};
use sampan_output::{Table, progress::size, terminal};
use sampan_printers::Moment;
use sampan_session::Session;
use serde_json::{Value, json};

#[derive(Debug, Args)]
#[command(
    after_help = "A node keeps the data of a deleted volume for a day, or until it needs the space, so that `sampan undo` can \
bring it back. `sampan volume ls` lists these volumes. Claims that exist are never erased.

Examples:
  sampan volume erase data-db-0
  sampan volume erase --all -n shop
  sampan volume erase --all -A --yes"
)]
pub struct EraseArgs {
    /// Deleted volumes, each by its name or by that of its claim
    #[arg(value_name = "CLAIM|VOLUME", required_unless_present = "all")]
    names: Vec<String>,
    /// Erase all deleted volumes of the namespace
    #[arg(long, conflicts_with = "names")]
    all: bool,
    /// Choose among the deleted volumes of all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Do not ask on a terminal
    #[arg(short = 'y', long)]
    yes: bool,
}

pub async fn erase(args: &EraseArgs, session: &Session) -> Result<()> {
    let request = rpc::MeasureVolumesRequest { only_deleted: true };
    let listed = session
        .retry(|| async { session.volumes().measure(request).await })
        .await?;
    terminal::warn_of(&listed.problems);

    let namespace = (!args.all_namespaces).then_some(session.namespace.as_str());
    for name in &args.names {
        check_unambiguous(&listed.deleted, name, namespace)?;
    }

    let chosen = choose(&listed.deleted, &args.names, namespace)?;
    if chosen.is_empty() {
        terminal::note_no_resources(namespace);
    } else if !args.yes && has_terminal() {
        eprint!("{}", table(&chosen, true, true).to_text(true));
        if !confirms("Erase this data for good?")? {
            bail!("nothing was erased");
        }
    }

    for volume in chosen {
        let name = terminal::printable(&volume.volume);
        let request = rpc::EraseVolumeRequest {
            node: volume.node.clone(),
            uid: volume.uid.clone(),
        };
        let erased = session.retry(|| async { session.volumes().erase(request.clone()).await });
        erased
            .await
            .with_context(|| format!("cannot erase the volume {name}"))?;
        let claim = format!("{}/{}", volume.namespace, volume.claim);
        println!("volume {name} of the claim {} erased", terminal::printable(&claim));
    }

    if !listed.problems.is_empty() {
        bail!("not every node has answered, so some data may remain: repeat the command when they do");
    }
    Ok(())
}

/// Several claims may have had one name in turn, also those of different tenants.
fn check_unambiguous(deleted: &[rpc::DeletedVolume], name: &str, namespace: Option<&str>) -> Result<()> {
    let chosen = choose(deleted, &[name.to_owned()], namespace)?;
    if chosen.len() > 1 {
        bail!(
            "nothing was erased, because several deleted volumes had the claim \"{name}\": name those that you mean\n{}",
            table(&chosen, true, true).to_text(true).trim_end()
        );
    }
    Ok(())
}

/// Returns the volumes of a namespace, or of all, that have these names or claims; without names, all of them. The name of a
/// volume counts in every namespace.
pub fn choose<'a>(
    deleted: &'a [rpc::DeletedVolume],
    names: &[String],
    namespace: Option<&str>,
) -> Result<Vec<&'a rpc::DeletedVolume>> {
    let is_within = |volume: &rpc::DeletedVolume| namespace.is_none_or(|name| volume.namespace == name);
    let is_named = |volume: &rpc::DeletedVolume, name: &str| {
        let is_of_claim = is_within(volume) && volume.claim == name.strip_prefix("pvc/").unwrap_or(name);
        is_of_claim || volume.volume == name.strip_prefix("pv/").unwrap_or(name)
    };
    if let Some(name) = names.iter().find(|name| !deleted.iter().any(|one| is_named(one, name))) {
        let place = namespace.map(|name| format!(" in the namespace {name}"));
        bail!(
            "no node keeps a deleted volume \"{name}\"{}, as far as the nodes have answered: `sampan volume ls -A` lists them",
            place.unwrap_or_default()
        );
    }

    let is_chosen = |volume: &&rpc::DeletedVolume| match names {
        [] => is_within(volume),
        names => names.iter().any(|name| is_named(volume, name)),
    };
    let mut chosen: Vec<_> = deleted.iter().filter(is_chosen).collect();
    chosen.sort_by_key(|volume| volume.deleted);
    Ok(chosen)
}

fn time(unix_seconds: i64) -> String {
    let seconds = u64::try_from(unix_seconds).unwrap_or(0);
    Timestamp::from_millis(seconds.saturating_mul(1000)).to_string()
}

pub fn to_json(volume: &rpc::DeletedVolume) -> Value {
    json!({
        "namespace": volume.namespace, "claim": volume.claim, "volume": volume.volume, "uid": volume.uid,
        "class": volume.class, "node": volume.node, "diskBytes": volume.disk_bytes,
        "deletionTime": time(volume.deleted), "expirationTime": time(volume.expires),
    })
}

pub fn table(volumes: &[&rpc::DeletedVolume], has_namespace: bool, has_volume: bool) -> Table {
    const HEADERS: [&str; 8] = [
        "NAMESPACE",
        "DELETED CLAIM",
        "CLASS",
        "NODE",
        "ON DISK",
        "DELETED",
        "ERASED IN",
        "VOLUME",
    ];
    let shown = usize::from(!has_namespace)..HEADERS.len() - usize::from(!has_volume);
    let now = Moment::now();

    let mut table = Table::new(HEADERS[shown.clone()].iter().copied());
    for volume in volumes {
        let seconds_left = -now.seconds_since(&time(volume.expires)).unwrap_or(0);
        let cells = [
            volume.namespace.clone(),
            volume.claim.clone(),
            volume.class.clone(),
            volume.node.clone(),
            volume.disk_bytes.map_or_else(|| "<unknown>".to_owned(), size),
            format!("{} ago", now.since(&time(volume.deleted))),
            sampan_printers::age::human(seconds_left.max(0)),
            volume.volume.clone(),
        ];
        table.row(cells[shown.clone()].iter().map(String::as_str));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_claim_chooses_only_within_its_namespace() {
        let deleted = [("shop", "v1"), ("blog", "v2"), ("shop", "v3")].map(|(namespace, volume)| rpc::DeletedVolume {
            namespace: namespace.to_owned(),
            claim: "data".to_owned(),
            volume: volume.to_owned(),
            ..Default::default()
        });
        let chosen = |names: &[&str], namespace| {
            let names = Vec::from_iter(names.iter().map(ToString::to_string));
            let chosen = choose(&deleted, &names, namespace).ok()?;
            Some(Vec::from_iter(chosen.iter().map(|volume| volume.volume.as_str())).join(" "))
        };
        assert_eq!(chosen(&["pvc/data"], Some("shop")).unwrap(), "v1 v3");
        assert_eq!(chosen(&["v2"], Some("shop")).unwrap(), "v2");
        assert_eq!(chosen(&[], Some("blog")).unwrap(), "v2");
        assert_eq!(chosen(&[], None).unwrap(), "v1 v2 v3");
        assert_eq!(chosen(&["data"], Some("other")), None);
        assert_eq!(chosen(&["data", "typo"], Some("shop")), None);

        assert!(check_unambiguous(&deleted, "data", Some("shop")).is_err());
        assert!(check_unambiguous(&deleted, "data", Some("blog")).is_ok());
    }
}
