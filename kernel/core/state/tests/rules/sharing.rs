//! Equal parts of stored objects are in memory once.
use crate::rules::fixture::{World, config, object};
use sampan_api::{Object, Operation};
use sampan_state::{Decoder, Header, encode_checkpoint};
use serde_json::{Value, json};
use std::ptr;

fn labelled(name: &str, value: &str, time: &str) -> Value {
    let mut manifest = config(name, json!({"k": value}));
    manifest["metadata"]["labels"] = json!({"app": "web"});
    manifest["metadata"]["managedFields"] = json!([{"manager": "m", "time": time, "fieldsV1": {"f:data": {}}}]);
    manifest
}

/// Returns whether the labels, the data and the managed fields have the same addresses.
fn shared(one: &Object, other: &Object) -> [bool; 3] {
    let managed = |object: &Object| object.metadata.managed_fields[0].fields_v1.as_ptr();
    [
        ptr::eq(&*one.metadata.labels, &*other.metadata.labels),
        ptr::eq(one.fields.get("data").unwrap(), other.fields.get("data").unwrap()),
        managed(one) == managed(other),
    ]
}

#[test]
fn a_revision_shares_what_a_replacement_has_not_changed() {
    let (mut world, long) = (World::at_level(8), "x".repeat(1000));
    let first = world.create(labelled("a", &long, "2026-01-01T00:00:00Z"));
    let mut replace = |value: &str, time: &str| {
        let (key, next) = (first.key().unwrap(), object(&labelled("a", value, time)));
        world.write(&key, Operation::Replace(next)).unwrap();
        world.get(&key).unwrap()
    };
    assert_eq!(shared(&first, &replace(&long, "2026-01-02T00:00:00Z")), [true; 3]);
    let changed = replace("y", "2026-01-03T00:00:00Z");
    assert_eq!(shared(&first, &changed), [true, false, true]);
    assert_eq!(changed.field_value("data"), json!({"k": "y"}));
}

#[test]
fn neighbours_share_their_equal_parts_also_after_a_checkpoint() {
    let mut world = World::at_level(8);
    let [a, b] = ["a", "b"].map(|name| world.create(labelled(name, "x", "2026-01-01T00:00:00Z")));
    assert_eq!(shared(&a, &b), [true; 3]);
    let (header, mut decoder) = (
        Header {
            index: 1,
            ..Header::default()
        },
        Decoder::default(),
    );
    encode_checkpoint(&header, &world.store).for_each(|chunk| decoder.push(&chunk).unwrap());
    let state = decoder.finish().unwrap().0.snapshot();
    let [a, b] = [a, b].map(|object| state.get(&object.key().unwrap()).unwrap());
    assert_eq!(shared(&a, &b), [true; 3]);
}
