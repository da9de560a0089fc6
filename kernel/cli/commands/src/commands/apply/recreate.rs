//! `apply --force`: deletes an object and creates it again if an immutable field differs.
use crate::commands::delete::{in_background, until_gone};
use anyhow::{Context, Result};
use sampan_api::{
    ApiError, Reason,
    rpc::{self, write_response::Outcome},
};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_session::{Session, WriteOptions, Written};
use std::time::Duration;

/// Time for the deletion of the old object. Its finalizers and the grace period of a pod delay it.
const DELETION_TIMEOUT: Duration = Duration::from_secs(300);

/// Reports whether a server refused an update only because immutable fields differ.
pub fn would_help(error: &anyhow::Error) -> bool {
    let api = error.chain().find_map(|cause| cause.downcast_ref::<ApiError>());
    api.is_some_and(|api| {
        let mut causes = api.causes.iter();
        api.reason == Reason::Invalid
            && !api.causes.is_empty()
            && causes.all(|cause| cause.message.starts_with("field is immutable"))
    })
}

/// Returns the deletion that has to come before the apply of a manifest, as a dry run tells.
pub async fn needed_deletion(
    doc: &Doc,
    options: WriteOptions,
    session: &Session,
) -> Result<Option<rpc::DeleteRequest>> {
    let dry_run = WriteOptions {
        dry_run: true,
        ..options
    };
    match session.apply(&doc.value, dry_run).await {
        Err(error) if would_help(&error) => Ok(Some(in_background(&session.get(&doc.key()).await?))),
        _ => Ok(None),
    }
}

/// Deletes the stored object and applies the manifest. If that fails, the old object is created again.
///
/// # Errors
/// If the old object cannot be deleted, or the new one is refused.
pub async fn recreate(doc: &Doc, options: WriteOptions, session: &Session) -> Result<Written> {
    let stored = session.get(&doc.key()).await?;
    session.delete(in_background(&stored)).await?;
    let name = stored.full_name();
    match sampan_health::wait(&[stored.key()], DELETION_TIMEOUT, session, until_gone(&stored, session)).await {
        Ok(gone) => gone.with_context(|| format!("{name} is being deleted: apply it again once it is gone"))?,
        Err(late) => {
            let message =
                format!("{name} is still being deleted after {DELETION_TIMEOUT:?}: apply it again once it is gone");
            return Err(late.error(message));
        }
    }
    let error = match session.apply(&doc.value, options).await {
        Ok(written) => {
            return Ok(Written {
                outcome: Outcome::Configured,
                ..written
            });
        }
        Err(error) => error,
    };
    match session.create(&stored.value, WriteOptions::default()).await {
        Ok(_) => terminal::warn(&format!("{name} was created again as it was before")),
        Err(lost) => terminal::warn(&format!(
            "{name} is deleted, and could not be created again: apply it again. {lost:#}"
        )),
    }
    Err(error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::Cause;

    #[test]
    fn only_immutable_fields_are_a_reason_to_delete() {
        let refused = |messages: &[&str]| {
            let causes = messages.iter().map(|message| Cause {
                field: "spec".to_owned(),
                message: (*message).to_owned(),
            });
            would_help(&ApiError::invalid("Job \"a\" is invalid", causes.collect()).into())
        };
        let immutable = "field is immutable: delete the job and create it again";
        assert!(refused(&[immutable]));
        assert!(!refused(&[immutable, "-1 is negative"]));
        assert!(!refused(&[]));
        assert!(!would_help(&anyhow::anyhow!("field is immutable")));
    }
}
