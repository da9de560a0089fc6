//! Chooses the backup of a restore. It never takes one by itself that may be of an application which has lost its data.
use super::listing::Backup;
use anyhow::{Context, Result, anyhow, bail};
use backup_model::tags;
use jiff::{SignedDuration, Timestamp};
use std::collections::HashMap;

/// For so long after the first backup of a new or emptied volume, the user must say which one is to be restored.
const RECENT: SignedDuration = SignedDuration::from_hours(7 * 24);

/// `backups` has the oldest first. `list` and `restore` are the commands that list them, and that repeat this restore.
pub fn choose<'a>(backups: &'a [Backup], wanted: Option<&str>, list: &str, restore: &str) -> Result<&'a Backup> {
    if let Some(wanted) = wanted.filter(|wanted| *wanted != "latest") {
        let matching = Vec::from_iter(backups.iter().filter(|backup| backup.id.starts_with(wanted)));
        let [only] = matching[..] else {
            bail!(
                "{} backups have an id that begins with {wanted:?}: `{list}` lists them",
                matching.len()
            );
        };
        return Ok(only);
    }

    let latest = backups.last().context("the claim has no backup")?;
    match before_recent_loss(backups).filter(|_| wanted.is_none()) {
        Some((before, what)) => Err(question(before, what, restore, "")),
        None => Ok(latest),
    }
}

/// Fails if the backups in another repository show that the claim has lost its data.
pub fn check_other(backups: &[Backup], restore: &str) -> Result<()> {
    let Some((before, what)) = before_recent_loss(backups) else {
        return Ok(());
    };
    let schedule = tags::value(&before.tags, tags::SCHEDULE).unwrap_or_default();
    Err(question(before, what, restore, &format!(" --of-schedule {schedule}")))
}

/// Fails if the latest backup that the cluster remembers is gone from the repository.
pub fn check_latest(backups: &[Backup], remembered: &[Backup], restore: &str) -> Result<()> {
    if let Some((left, latest)) = backups.last().zip(remembered.last())
        && latest.timestamp() > left.timestamp()
        && !backups.iter().any(|one| one.id.starts_with(&latest.id))
    {
        let id = left.short_id();
        let time = left.time();
        bail!(
            "the latest backup, {} of {}, is gone from the bucket. For the one of {time}, run `{restore} --backup {id}`",
            latest.short_id(),
            latest.time()
        );
    }
    Ok(())
}

/// Returns the last backup before a loss that the later ones may still show, and what has happened to the claim.
fn before_recent_loss(backups: &[Backup]) -> Option<(&Backup, &'static str)> {
    let tag = |at: usize, prefix| tags::value(&backups[at].tags, prefix);
    let latest = backups.len().checked_sub(1)?;
    let last_series =
        HashMap::<_, _>::from_iter((0..=latest).map(|at| (tag(at, tags::SCHEDULE), tag(at, tags::SERIES))));

    let (at, what) = (0..latest).rev().find_map(|at| {
        if tag(at, tags::CLAIM) != tag(latest, tags::CLAIM) {
            return Some((at, "was replaced or created anew"));
        }
        (last_series[&tag(at, tags::SCHEDULE)] != tag(at, tags::SERIES)).then_some((at, "has lost most of its data"))
    })?;
    lacks_history(&backups[at + 1..]).then(|| (&backups[at], what))
}

/// `flags` lead to the repository of `before`.
fn question(before: &Backup, what: &str, restore: &str, flags: &str) -> anyhow::Error {
    let id = before.short_id();
    let time = before.time();
    anyhow!(
        "the claim {what} after its backup {id} of {time}. Choose one:\n  {restore} --backup {id}{flags}\n  {restore} --backup latest"
    )
}

/// Returns whether the backups since a loss are too few or too young to show that the application has been in use again.
pub fn lacks_history(backups: &[Backup]) -> bool {
    backups.len() < 2 || Timestamp::now().duration_since(backups[0].timestamp()) < RECENT
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns backups that are given by their age in days and their tags. The ids count from 0.
    fn listed(backups: &[(i64, &str)]) -> Vec<Backup> {
        let backup = |(at, (days, tags)): (usize, &(i64, &str))| {
            let time = Timestamp::now() - SignedDuration::from_hours(24 * days);
            serde_json::from_value(
                json!({"id": at.to_string(), "time": time.to_string(), "tags": Vec::from_iter(tags.split(' '))}),
            )
            .unwrap()
        };
        backups.iter().enumerate().map(backup).collect()
    }

    fn chosen(backups: &[(i64, &str)], wanted: Option<&str>) -> Result<String> {
        choose(&listed(backups), wanted, "ls", "restore").map(|backup| backup.id.clone())
    }

    #[test]
    fn a_loss_counts_whichever_schedule_has_seen_it() {
        let seen = [(3, "schedule=x"), (2, "schedule=x series=1"), (1, "schedule=y")];
        assert!(chosen(&seen, None).is_err());
        let error = check_other(&listed(&seen[..2]), "restore").unwrap_err().to_string();
        assert!(error.contains("restore --backup 0 --of-schedule x\n"), "{error}");
        check_other(&listed(&seen[1..]), "restore").unwrap();
    }

    #[test]
    fn an_older_backup_does_not_stand_in_for_a_lost_one() {
        let all = listed(&[(3, ""), (2, ""), (1, "")]);
        let error = check_latest(&all[..2], &all, "restore").unwrap_err().to_string();
        assert!(error.ends_with("`restore --backup 1`"), "{error}");
        // A cluster that was restored from a snapshot remembers backups that have expired.
        check_latest(&all[2..], &all[..2], "restore").unwrap();
    }

    #[test]
    fn a_backup_after_a_loss_is_taken_only_on_request_or_once_it_has_a_history() {
        for later in ["claim=b", "claim=a series=1"] {
            for doubtful in [
                &[(8, "claim=a"), (0, later)][..],
                &[(60, "claim=a"), (30, later)],
                &[(30, "claim=a"), (2, later), (1, later)],
            ] {
                let error = chosen(doubtful, None).unwrap_err().to_string();
                assert!(error.contains("restore --backup 0\n"), "{error}");
                assert_eq!(
                    chosen(doubtful, Some("latest")).unwrap(),
                    (doubtful.len() - 1).to_string()
                );
            }
            assert_eq!(chosen(&[(30, "claim=a"), (9, later), (1, later)], None).unwrap(), "2");
        }
        assert_eq!(
            chosen(&[(2, "claim=a schedule=x series=1"), (1, "claim=a schedule=y")], None).unwrap(),
            "1"
        );
    }
}
