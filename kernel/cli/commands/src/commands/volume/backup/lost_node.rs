//! `volume restore --lost-node`: brings back all volumes of a node that is gone, after showing how old their backups are.
use super::restore::{self, RestoreArgs};
use crate::commands::question::{confirms, has_terminal};
use anyhow::{Context, Result, bail, ensure};
use sampan_api::{Key, rpc::Selection, storage, views::PersistentVolume};
use sampan_output::Table;
use sampan_printers::Moment;
use sampan_session::{Session, failure::ErrorTracker};

pub async fn restore_all(node: &str, args: &RestoreArgs, session: &Session) -> Result<()> {
    let claims = claims_on(node, session).await?;
    ensure!(
        !claims.is_empty(),
        "no claim has its volume on a node {node}: `sampan volume ls -A` shows the nodes"
    );
    ensure!(
        session.find(&Key::new("nodes", "", node)).await?.is_none(),
        "the node {node} is still in the cluster, and may have newer data. If it is gone for good, run `sampan delete node {node}` first"
    );

    let mut table = Table::new(["NAMESPACE", "CLAIM", "BACKUP", "TIME", "AGE", "FILES"]);
    let mut errors = ErrorTracker::default();
    let mut restores = Vec::new();
    for (namespace, claim) in claims {
        let mut args = args.clone();
        args.claim = Some(claim.clone());
        args.replace = true;
        let mut session = session.clone();
        session.namespace.clone_from(&namespace);

        let prepared = prepare(&args, &session)
            .await
            .with_context(|| format!("{namespace}/{claim} is left out"));
        match prepared {
            Ok(Some(prepared)) => {
                let backup = &prepared.backup;
                let time = prepared.backup.time();
                let age = Moment::now().since(&time);
                table.row([
                    namespace.as_str(),
                    &claim,
                    backup.short_id(),
                    &time,
                    &age,
                    backup.files(),
                ]);
                restores.push((prepared, args, session));
            }
            Ok(None) => {}
            Err(error) => errors.fail(&error),
        }
    }
    if restores.is_empty() {
        return errors.finish();
    }

    print!("{}", table.to_text(true));
    confirm(args)?;
    // One after the other, so that the volumes of one pod come to one node.
    for (prepared, args, session) in restores {
        errors.note(restore::carry_out(prepared, &args, &session).await);
    }
    errors.finish()
}

/// Prepares a restore, or follows the one that an interrupted command has begun.
async fn prepare(args: &RestoreArgs, session: &Session) -> Result<Option<restore::Prepared>> {
    match restore::running(args, session).await? {
        Some(running) => restore::follow(&running, args, session).await.map(|()| None),
        None => restore::prepare(args, session).await.map(Some),
    }
}

/// Returns the namespaces and the names of the claims whose data is on a node.
async fn claims_on(node: &str, session: &Session) -> Result<Vec<(String, String)>> {
    let volumes = session.list(&Selection::of(storage::VOLUMES)).await?.objects;
    let volumes = volumes.iter().map(|volume| PersistentVolume::new(&volume.value));
    let on_node = volumes.filter(|volume| {
        volume.metadata().labels().get(storage::NODE_LABEL) == Some(node)
            && volume.status().phase() == "Bound"
            && volume.status().data().remote() != Some(true)
    });

    let claims = on_node.map(|volume| volume.spec().claim_ref());
    let mut claims = Vec::from_iter(claims.map(|claim| (claim.namespace().to_owned(), claim.name().to_owned())));
    claims.retain(|(namespace, _)| namespace != backup_model::NAMESPACE);
    claims.sort();
    Ok(claims)
}

fn confirm(args: &RestoreArgs) -> Result<()> {
    const WARNING: &str = "What was written after these backups is not in them";
    match (args.yes, has_terminal()) {
        (true, _) => Ok(()),
        (false, true) if confirms(&format!("{WARNING}. Restore them?"))? => Ok(()),
        (false, true) => bail!("nothing was restored"),
        (false, false) => bail!("nothing was restored. {WARNING}: repeat the command with --yes to restore them"),
    }
}
