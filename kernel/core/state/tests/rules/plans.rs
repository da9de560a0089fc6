//! Plans: applied whole or not at all, with one revision each, and once for each idempotency key.
use crate::rules::fixture::{World, config, create, key, refused};
use sampan_api::{Operation, Plan, Reason, Write};
use sampan_state::Command;
use serde_json::json;

#[test]
fn a_plan_that_fails_changes_nothing() {
    let mut world = World::new();
    world.create(config("a", json!({"x": "1"})));
    let before = world.store.digest();
    let writes = vec![
        create(config("b", json!({}))),
        Write::new(key("configmaps", "a"), Operation::Merge(json!({"data": {"x": "2"}}))),
        Write::new(key("configmaps", "missing"), Operation::Merge(json!({}))),
    ];
    let applied = world.plans(vec![writes.into()]);
    refused(applied.results[0].clone(), Reason::NotFound, "missing");
    assert!(applied.events.is_empty());
    assert_eq!(world.store.digest(), before);
}

#[test]
fn the_plans_of_a_command_stand_alone() {
    let mut world = World::new();
    let plans: Vec<Plan> = ["a", "a", "b"]
        .map(|name| Plan::from(create(config(name, json!({})))))
        .into_iter()
        .collect();
    let applied = world.plans(plans);
    assert_eq!(applied.results[0].as_ref().unwrap().revision, 2);
    refused(applied.results[1].clone(), Reason::AlreadyExists, "\"a\"");
    assert_eq!(applied.results[2].as_ref().unwrap().revision, 3);
    assert_eq!(
        applied.events.iter().map(|event| event.revision).collect::<Vec<_>>(),
        [2, 3]
    );
}

#[test]
fn the_history_continues_after_each_object_of_a_plan() {
    let writes = || Vec::from(["a", "b", "c"].map(|name| create(config(name, json!({})))));
    let revisions = |committed: &sampan_state::Committed| {
        let objects = committed.objects.iter().flatten();
        Vec::from_iter(objects.map(|object| object.metadata.resource_version))
    };

    let mut world = World::at_level(14);
    let committed = world.plan(writes()).unwrap();
    assert_eq!((revisions(&committed), committed.revision), (vec![3, 4, 5], 5));
    let state = world.store.snapshot();
    for (after, expected) in [(2, "abc"), (3, "bc"), (4, "c"), (5, "")] {
        let events = state.since(after).unwrap();
        assert_eq!(String::from_iter(events.iter().map(|event| &*event.key.name)), expected);
        assert!(events.iter().all(|event| event.revision == 5));
    }

    // An older log replays to the state that its servers had.
    assert_eq!(revisions(&World::at_level(13).plan(writes()).unwrap()), [3, 3, 3]);
}

#[test]
fn all_writes_of_a_plan_share_a_revision_and_see_each_other() {
    let mut world = World::new();
    let writes = vec![
        create(config("a", json!({"x": "1"}))),
        Write::new(key("configmaps", "a"), Operation::Merge(json!({"data": {"x": "2"}}))),
        create(config("b", json!({}))),
        Write::new(key("configmaps", "b"), Operation::Delete(Default::default())),
    ];
    let applied = world.plans(vec![writes.into()]);
    let committed = applied.results[0].as_ref().unwrap();
    assert_eq!(
        (committed.revision, committed.keys.len(), applied.events.len()),
        (2, 4, 1)
    );
    assert_eq!(committed.objects[0].as_ref().unwrap().field_value("data")["x"], "2");
    assert_eq!(
        committed.objects[2], None,
        "made and gone within the plan: nobody saw it"
    );
    assert_eq!(world.get(&key("configmaps", "a")).unwrap().metadata.resource_version, 2);
}

#[test]
fn an_idempotency_key_commits_once_and_answers_alike() {
    let mut world = World::new();
    let command = |key: &str| Command {
        now_ms: 1,
        plans: vec![
            create(config("a", json!({}))).into(),
            create(config("a", json!({}))).into(),
        ],
        idempotency_key: key.to_owned(),
        ..Command::default()
    };
    let first = world.apply(command("k"));
    let again = world.apply(command("k"));
    assert_eq!(again.results, first.results);
    assert!(again.events.is_empty());
    assert!(world.apply(command("other")).results[0].is_err());
}

#[test]
fn a_repeated_command_is_answered_with_its_own_objects_or_with_none() {
    let mut world = World::new();
    let write = |operation| Write::new(key("configmaps", "a"), operation);
    let set = |value: &str| write(Operation::Merge(json!({"data": {"x": value}})));
    let (new, delete) = (
        create(config("a", json!({}))),
        write(Operation::Delete(Default::default())),
    );
    let writes = [new.clone(), set("1"), set("1"), set("2"), delete, new, set("3")];
    let keyed = |at: usize| Command {
        plans: vec![writes[at].clone().into()],
        idempotency_key: at.to_string(),
        ..Command::default()
    };
    let send_all =
        |world: &mut World| [0, 1, 2, 3, 4, 5, 6].map(|at| world.apply(keyed(at)).results.remove(0).unwrap());
    let mut answers = send_all(&mut world);
    assert_eq!(send_all(&mut world), answers);
    let state = world.store.snapshot();
    let deletion = state.event(answers[4].revision, &writes[4].key).unwrap();
    assert_eq!(deletion.previous, answers[3].objects[0]);
    world.apply(Command {
        compact_to: u64::MAX,
        ..Command::default()
    });
    answers[..6].iter_mut().for_each(|answer| answer.objects.clear());
    assert_eq!(send_all(&mut world), answers);
}

#[test]
fn old_answers_are_forgotten() {
    let mut world = World::new();
    let keyed = |key: u64| Command {
        now_ms: key * 1000,
        plans: vec![create(config(&format!("c{key}"), json!({}))).into()],
        idempotency_key: format!("k{key}"),
        ..Command::default()
    };
    for key in 0..700 {
        world.apply(keyed(key));
    }
    assert!(world.apply(keyed(200)).results[0].is_ok(), "remembered for ten minutes");
    refused(world.apply(keyed(0)).results.remove(0), Reason::AlreadyExists, "c0");
}

#[test]
fn an_index_that_was_applied_is_not_applied_again() {
    let mut world = World::new();
    world.create(config("a", json!({})));
    let digest = world.store.digest();
    let repeated = Command {
        plans: vec![create(config("b", json!({}))).into()],
        ..Command::default()
    };
    assert!(world.store.apply(2, repeated).results.is_empty());
    assert_eq!((world.store.digest(), world.store.applied()), (digest, 2));
}

#[test]
fn blobs_are_found_by_their_digest_and_can_be_forgotten() {
    let mut world = World::new();
    world.apply(Command {
        blobs: vec!["hello".into()],
        ..Command::default()
    });
    let digest = "sha256:2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
    assert_eq!(world.store.snapshot().blob(digest).as_deref(), Some(&b"hello"[..]));
    world.apply(Command {
        forget_blobs: vec![digest.to_owned()],
        ..Command::default()
    });
    assert_eq!(world.store.snapshot().blob(digest), None);
}

#[test]
fn a_blob_that_a_plugin_names_stays_from_level_11_on() {
    let digest = sampan_state::digest_of(b"hello");
    for (level, stays) in [(10, false), (11, true)] {
        let mut world = World::at_level(level);
        world.create(
            json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": "p"},
            "spec": {"digest": digest}}),
        );
        world.apply(Command {
            blobs: vec!["hello".into()],
            forget_blobs: vec![digest.clone()],
            ..Command::default()
        });
        assert_eq!(world.store.snapshot().blob(&digest).is_some(), stays);
    }
}

#[test]
fn owners_are_an_index() {
    let mut world = World::new();
    let owner = world.create(config("owner", json!({})));
    let mut owned = config("owned", json!({}));
    owned["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner.metadata.uid}]);
    world.create(owned);
    let names = |world: &World| -> Vec<String> {
        world
            .store
            .snapshot()
            .owned_by(&owner.metadata.uid)
            .into_iter()
            .map(|(key, _)| key.name.to_string())
            .collect()
    };
    assert_eq!(names(&world), ["owned"]);
    let free = Operation::Merge(json!({"metadata": {"ownerReferences": null}}));
    world.write(&key("configmaps", "owned"), free).unwrap();
    assert!(names(&world).is_empty());
}

#[test]
fn a_dry_run_returns_the_result_and_changes_nothing() {
    let mut world = World::new();
    world.create(config("a", json!({})));
    let (snapshot, before) = (world.store.snapshot(), world.store.digest());
    let made = snapshot.dry_run(&create(config("b", json!({}))).into(), 1).unwrap();
    assert_eq!(
        (made.revision, made.objects[0].as_ref().unwrap().metadata.generation),
        (3, 1)
    );
    refused(
        snapshot.dry_run(&create(config("a", json!({}))).into(), 1),
        Reason::AlreadyExists,
        "\"a\"",
    );
    assert_eq!((world.store.digest(), snapshot.revision()), (before, 2));
    assert!(snapshot.get(&key("configmaps", "b")).is_none());
}
