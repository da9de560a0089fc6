//! Collects the lasting failures of a node's parts, for the status of its Node.
use sampan_api::failures::Failure;
use std::collections::BTreeMap;
use tokio::sync::watch;

/// Limit of the failures of one source. Every node receives each change of a Node.
const MAX_OF_SOURCE: usize = 32;

/// Limit of each text, in bytes. The data plane is not trusted to keep it.
const MAX_TEXT: usize = 400;

/// A part of the node that finds failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureSource {
    DataPlane,
    Announcer,
    Interfaces,
    Volumes,
    OrphanedVolumes,
    Disk,
    OverlayCertificate,
}

/// The current failures. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Failures(watch::Sender<BTreeMap<FailureSource, Vec<Failure>>>);

impl Failures {
    /// Replaces the failures of a source, and logs the new ones.
    pub fn set(&self, source: FailureSource, mut all: Vec<Failure>) {
        // Sorted, so that nodes with the same failures report the same ones of them.
        all.sort();
        if all.len() > MAX_OF_SOURCE {
            all = sample(&all);
        }

        for Failure {
            kind,
            namespace,
            name,
            address,
            reason,
            message,
        } in &mut all
        {
            for text in [kind, namespace, name, address, reason, message] {
                text.truncate(text.floor_char_boundary(MAX_TEXT));
                text.retain(|character| !character.is_control());
            }
        }

        self.0.send_if_modified(|known| {
            let known = known.entry(source).or_default();
            for Failure {
                kind,
                namespace,
                name,
                message,
                ..
            } in all.iter().filter(|one| !known.contains(one))
            {
                tracing::info!(kind, namespace, name, "the node reports a lasting failure: {message}");
            }
            std::mem::replace(known, all) != *known
        });
    }

    pub fn all(&self) -> Vec<Failure> {
        self.0.borrow().values().flatten().cloned().collect()
    }

    /// Completes after the next change from now on.
    pub fn changed(&self) -> impl Future<Output = ()> {
        let mut changes = self.0.subscribe();
        async move { changes.changed().await.unwrap_or_default() }
    }
}

/// Takes turns among the namespaces, and adds a failure of the node for the rest, since their objects would seem healthy.
fn sample(sorted: &[Failure]) -> Vec<Failure> {
    let mut counts = BTreeMap::<_, usize>::new();
    let mut ranked = Vec::new();
    for failure in sorted {
        let count = counts.entry(&failure.namespace).or_default();
        *count += 1;
        ranked.push((*count, failure));
    }
    ranked.sort();
    let (listed, rest) = ranked.split_at(MAX_OF_SOURCE);
    let message = format!(
        "at least {} more failures are not listed, so an object without a problem may fail too: mend the listed ones to see them",
        rest.len()
    );
    let listed = listed.iter().map(|(_, failure)| Failure::clone(failure));
    listed.chain([Failure::new("TooManyFailures", message)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_source_is_bounded_and_only_a_difference_is_a_change() {
        let failures = Failures::default();
        let changed = failures.changed();
        failures.set(FailureSource::Volumes, Vec::new());
        assert_eq!(changed.now_or_never(), None);
        let changed = failures.changed();
        failures.set(
            FailureSource::DataPlane,
            vec![Failure::new("A", "\u{1b}é".repeat(900)); 900],
        );
        assert_eq!(changed.now_or_never(), Some(()));
        assert_eq!(failures.all().len(), MAX_OF_SOURCE + 1);
        assert_eq!(
            failures.all()[..MAX_OF_SOURCE],
            vec![Failure::new("A", "é".repeat(MAX_TEXT / 3)); MAX_OF_SOURCE]
        );
    }

    #[test]
    fn many_failures_hide_no_namespace_and_are_counted() {
        let of = |namespace, number: usize| Failure::default().about("Ingress", namespace, &number.to_string());
        let many = (0..50).map(|number| of("first", number)).chain([of("last", 0)]);
        let failures = Failures::default();
        failures.set(FailureSource::DataPlane, many.collect());
        let all = failures.all();
        assert!(all.contains(&of("last", 0)));
        let [rest] = &all[MAX_OF_SOURCE..] else {
            panic!("{all:?}")
        };
        assert!(rest.kind.is_empty() && rest.message.contains("19 more"), "{rest:?}");
    }
}
