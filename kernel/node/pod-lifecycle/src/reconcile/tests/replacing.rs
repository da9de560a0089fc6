//! Tests of a change of a container's image.
use super::*;

const PULL: [Action; 1] = [Action::EnsureImage { index: 0 }];

fn set_image(fixture: &mut Fixture, image: &str) -> Vec<Action> {
    let mut pod = (*fixture.desired.pod).clone();
    let spec = pod.spec.as_mut().unwrap();
    spec.init_containers.as_mut().unwrap_or(&mut spec.containers)[0].image = Some(image.to_owned());
    fixture.desired = Desired::new(Arc::new(pod));
    fixture.turn()
}

#[test]
fn a_new_image_restarts_a_container_whatever_its_policy() {
    let mut fixture = Fixture::new(simple("Never"));
    fixture.settle();
    assert!(matches!(set_image(&mut fixture, "web:2")[..], [Action::Stop { .. }]));
    assert!(fixture.has_event("Killing: Container web definition changed"));
    assert_eq!(fixture.exit(0, 143), PULL);

    // The pull of one image does not start the next.
    let pulled = fixture.image(0);
    assert_eq!(set_image(&mut fixture, "web:3"), []);
    assert_eq!(fixture.report(pulled), PULL);
    assert_eq!(
        fixture.report(fixture.image(0)),
        [Action::Start { index: 0, attempt: 1 }]
    );
    assert_eq!(fixture.settle_start(0), []);
    assert_eq!(fixture.status().container_statuses.unwrap()[0].image, "web:3");
    fixture.exit(0, 0);
    assert_eq!(fixture.phase(), "Succeeded");
}

#[test]
fn a_new_image_ends_a_back_off() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.exit(0, 1);
    fixture.settle_start(0);
    fixture.exit(0, 1);
    assert_eq!(fixture.waits(0), "CrashLoopBackOff");
    assert_eq!(set_image(&mut fixture, "web:2"), PULL);
}

#[test]
fn an_init_container_runs_to_its_end() {
    let mut spec = simple("Always");
    spec["initContainers"] = json!([{"name": "init", "image": "init:1"}]);
    let mut fixture = Fixture::new(spec);
    fixture.settle();
    assert_eq!(set_image(&mut fixture, "init:2"), []);
    assert_eq!(fixture.exit(0, 0), [Action::Start { index: 1, attempt: 0 }]);
}

#[test]
fn the_status_waits_only_for_a_quick_replacement() {
    let replaced = || {
        let mut fixture = Fixture::new(simple("Always"));
        fixture.settle();
        set_image(&mut fixture, "web:2");
        fixture.exit(0, 0);
        fixture
    };
    let waits = |fixture: &Fixture| fixture.actual.awaited_replacement(fixture.now).is_some();

    let mut quick = replaced();
    quick.report(quick.image(0));
    assert!(waits(&quick));
    quick.settle_start(0);
    assert!(!waits(&quick) && quick.condition("Ready"));

    let mut slow = replaced();
    slow.after(slow.wake_at.unwrap() - slow.now);
    assert!(!waits(&slow) && !slow.condition("Ready"));

    let mut failed = replaced();
    let (index, reason, message) = (0, "ErrImagePull", String::new());
    failed.report(Report::ImageFailed { index, reason, message });
    assert!(!waits(&failed));
}
