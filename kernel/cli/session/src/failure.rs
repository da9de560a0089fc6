//! Prints errors as kubectl does: to stderr, with exit code 1.
use anyhow::Result;
use sampan_api::{ApiError, Reason};
use sampan_manifests::{doc::AnyObject, manifest::Manifest};
use sampan_output::terminal;

/// An error that has been printed already; it only sets the exit code.
#[derive(Debug, thiserror::Error)]
#[error("failed; the reasons are above")]
pub struct AlreadyReported;

/// The server cannot be reached; with the cause and the next step.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unreachable(pub String);

/// A server is not trusted, refuses the certificate, has another protocol or does not answer in time. A retry there would not
/// help, but another server may.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UnusableServer(pub String);

/// Prints an error, unless it has been printed already.
pub fn print_error(error: &anyhow::Error) {
    if !error.is::<AlreadyReported>() {
        terminal::error_line(&words(error));
    }
}

/// Formats an error: `Error from server (NotFound): pods "x" not found`, or `error: …` for an error of the client.
pub fn words(error: &anyhow::Error) -> String {
    match error.chain().find_map(|cause| cause.downcast_ref::<ApiError>()) {
        Some(api) => format!("Error from server ({}): {}", api.reason.as_str(), causes(error)),
        None => format!("error: {}", causes(error)),
    }
}

/// Joins an error and its causes. A cause that the text already contains is not repeated.
fn causes(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if text.is_empty() {
            text = cause;
        } else if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Reports whether the server returned `NotFound`.
pub fn is_not_found(error: &anyhow::Error) -> bool {
    reason(error) == Some(Reason::NotFound)
}

/// Reports whether the server returned `Forbidden`.
pub fn is_forbidden(error: &anyhow::Error) -> bool {
    reason(error) == Some(Reason::Forbidden)
}

/// Reports whether no server could be reached. Further requests would fail, too, each after several attempts.
pub fn is_unreachable(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| cause.is::<Unreachable>())
}

/// Returns the reason of the server's error, or `Unavailable` if the server cannot be reached.
pub fn reason(error: &anyhow::Error) -> Option<Reason> {
    error.chain().find_map(|cause| {
        let unreachable = cause.is::<Unreachable>().then_some(Reason::Unavailable);
        unreachable.or_else(|| cause.downcast_ref::<ApiError>().map(|api| api.reason))
    })
}

/// As [`Manifest::locate`], for any error.
pub fn locate(manifest: &Manifest, error: anyhow::Error) -> anyhow::Error {
    let api = match error.downcast::<ApiError>() {
        Ok(api) => api,
        Err(other) => return other,
    };
    if !api.causes.is_empty() {
        return manifest.locate(api).into();
    }
    if !matches!(api.reason, Reason::BadRequest | Reason::TooLarge) {
        let name = AnyObject::new(&manifest.value).metadata().name();
        // An error about another object, such as a missing namespace, needs the position of this one.
        if api.message.contains(&format!("\"{name}\"")) {
            return api.into();
        }
        return anyhow::Error::from(api).context(manifest.place(""));
    }
    // A server that cannot read the metadata does not name the field.
    match manifest.check_texts() {
        Err(unquoted) if api.reason == Reason::BadRequest => unquoted.into(),
        _ => manifest.locate(api).into(),
    }
}

/// Prints errors and remembers that there were some, so that one failed object does not stop the others.
#[derive(Default)]
pub struct ErrorTracker {
    failed: bool,
}

impl ErrorTracker {
    /// Returns the value of a result, or prints its error.
    pub fn note<T>(&mut self, result: Result<T>) -> Option<T> {
        result.map_err(|error| self.fail(&error)).ok()
    }

    /// Prints an error.
    pub fn fail(&mut self, error: &anyhow::Error) {
        self.failed = true;
        print_error(error);
    }

    /// Reports whether there was an error.
    pub fn failed(&self) -> bool {
        self.failed
    }

    /// # Errors
    /// [`AlreadyReported`] if there was an error.
    pub fn finish(self) -> Result<()> {
        if self.failed {
            Err(AlreadyReported.into())
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;
    use sampan_api::Key;

    #[test]
    fn speaks_as_kubectl() {
        let missing = || Err::<(), _>(ApiError::not_found(&Key::new("pods", "default", "x")));
        let error = missing().map_err(anyhow::Error::from).unwrap_err();
        assert_eq!(words(&error), "Error from server (NotFound): pods \"x\" not found");
        assert!(is_not_found(&error));
        let disk = || std::io::Error::other("the disk is gone");
        let error = anyhow::Error::from(disk()).context(format!("a.snap: {}", disk()));
        assert_eq!(
            words(&error.context("nothing is saved")),
            "error: nothing is saved: a.snap: the disk is gone"
        );
        let error = missing().context("a.yaml:1:1").unwrap_err();
        assert_eq!(
            words(&error),
            "Error from server (NotFound): a.yaml:1:1: pods \"x\" not found"
        );
        assert_eq!(words(&anyhow::anyhow!("no")), "error: no");
    }

    /// A server cannot read such an object, and names no field.
    #[test]
    fn a_label_without_quotes_is_named() {
        let (pod, mut read) = (
            "apiVersion: v1\nkind: Pod\nmetadata: {name: a, labels: {x: 1}}\n",
            Vec::new(),
        );
        sampan_manifests::manifest::take("f.yaml", pod, &mut read).unwrap();
        let error = locate(&read[0], ApiError::bad_request("the object is not valid JSON").into());
        assert!(
            format!("{error:#}").contains("the label \"x\" must be a string"),
            "{error:#}"
        );
    }

    #[test]
    fn a_tracker_remembers() {
        assert!(ErrorTracker::default().finish().is_ok());
        let mut errors = ErrorTracker::default();
        assert_eq!(errors.note(Ok(1)), Some(1));
        assert_eq!(errors.note::<()>(Err(AlreadyReported.into())), None);
        assert!(errors.finish().unwrap_err().is::<AlreadyReported>());
    }
}
