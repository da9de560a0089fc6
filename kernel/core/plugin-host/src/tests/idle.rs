//! Tests of how long a controller keeps its instance, and so what it remembers.
use super::*;
use crate::{ControlPlane, ControllerLoop, Documents, PolicyHandler, ReviewResult};
use sampan_api::ApiError;
use sampan_state::Snapshot;
use tokio::task::AbortHandle;

const SLOT: &str = "ingress-events";

/// The server of a controller that writes nothing.
struct NoWrites;

impl ControlPlane for NoWrites {
    fn documents(&self) -> Documents {
        Box::new(|_, _| None)
    }

    fn key_of(&self, manifest: &Object, _: &Snapshot) -> Result<Key, ApiError> {
        manifest.key()
    }

    fn apply(&self, _: &str, _: &Key, _: &[u8], _: &Snapshot, _: u64) -> Result<Option<Write>, ApiError> {
        Ok(None)
    }

    fn seed(&self) -> [u8; 32] {
        [0; 32]
    }

    fn complete(&self, _: &str, _: &mut Vec<Write>, _: &Snapshot) -> Result<(), ApiError> {
        Ok(())
    }

    fn needs_review(&self, _: &str, _: &[Write], _: &Snapshot) -> bool {
        false
    }

    fn start_review(
        &self,
        _: &str,
        _: Vec<Write>,
        _: Snapshot,
        _: bool,
        _: Box<dyn FnOnce(ReviewResult) + Send>,
    ) -> Option<AbortHandle> {
        None
    }

    fn review_placements(&self, _: &[Plan], _: &Snapshot) -> Option<Vec<Result<Plan, ApiError>>> {
        None
    }
}

/// The controller warns of a problem once, remembers that, and lets the key wait for the next reminder.
#[test]
fn an_idle_instance_stays_while_keys_wait_and_goes_with_the_term() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    install(&replica, SLOT, World::Controller, SLOT);
    commit(
        &replica,
        Object::new(kinds::of_resource("namespaces").unwrap(), "", "a"),
    );
    let ingress = Object::new(kinds::of_resource("ingresses.networking.k8s.io").unwrap(), "a", "web");
    commit(
        &replica,
        ingress.with_field("spec", &json!({"ingressClassName": "missing"})),
    );

    // The test advances the clock of a fork.
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let fork = replica.fork(runtime.block_on(replica.state()).unwrap().1).unwrap();
    let (events, recorded) = EventRecorder::unwritten("test");
    let registry = PluginRegistry::new(fork.replica.clone(), PluginEngine::new(None).unwrap(), events.clone());
    let registry = Arc::new(registry);
    let mut controller = ControllerLoop::new(SLOT, fork.replica.clone(), registry.clone(), events, Arc::new(NoWrites));

    let warnings_of_resync = |controller: &mut ControllerLoop, term: u64| {
        registry.reconcile(Some(term));
        controller.resync(&fork.replica.snapshot());
        controller.sync_plugins(Some(term));
        for _ in 0..4 {
            controller.decide(term);
            fork.advance(Duration::from_secs(2));
        }
        recorded.try_iter().filter(|event| &*event.about.name == "web").count()
    };

    assert_eq!(warnings_of_resync(&mut controller, 1), 1);
    controller.trim();
    controller.trim();
    assert_eq!(
        warnings_of_resync(&mut controller, 1),
        0,
        "it has forgotten its warning"
    );
    assert_eq!(warnings_of_resync(&mut controller, 2), 1, "a new term repeats it");
}
