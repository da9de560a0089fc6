//! Tests which objects the next agent finds.
use super::*;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;

fn key(resource: &str, name: &str) -> Key {
    Key::new(resource, "default", name)
}

fn object(value: &str) -> Object {
    let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "x"}, "data": {"k": value}});
    Object::from_value(&object).unwrap()
}

/// Returns the value in a stored object, null if it does not exist, and `None` if nothing is stored.
async fn value(stored: &StoredObjects, key: &Key) -> Option<Value> {
    stored.barrier().await;
    let object = stored.get(key).await.ok()?;
    Some(object.map_or(Value::Null, |object| object.field_value("data")["k"].clone()))
}

#[tokio::test]
async fn an_object_is_stored_as_long_as_a_pod_uses_it() {
    let data = tempfile::tempdir().unwrap();
    let stored = StoredObjects::open(data.path(), false).unwrap();
    let [shared, own, unused] = ["shared", "own", "unused"].map(|name| key("configmaps", name));
    stored.set_pod("a", [shared.clone(), own.clone()].into_iter());
    stored.set_pod("b", [shared.clone()].into_iter());
    for (key, value) in [(&shared, "old"), (&shared, "new"), (&own, "own"), (&unused, "unused")] {
        stored.set(key, Some(&object(value)));
    }
    assert_eq!(value(&stored, &own).await, Some(json!("own")));
    assert_eq!(value(&stored, &unused).await, None);
    let file = data.path().join(DIR).join(file_name(&own));
    assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(stored.is_first_warning("a") && !stored.is_first_warning("a"));
    stored.keep_for_next_pod(Some(own.clone()));
    stored.remove_pod("a");
    assert_eq!(value(&stored, &own).await, Some(json!("own")));
    stored.keep_for_next_pod(None);
    assert_eq!(value(&stored, &own).await, None);

    let next = StoredObjects::open(data.path(), false).unwrap();
    assert_eq!(value(&next, &shared).await, Some(json!("new")));
    next.remove_unused();
    assert_eq!(value(&next, &shared).await, None);
}

#[tokio::test]
async fn secrets_are_stored_only_with_the_setting_and_their_absence_always() {
    let data = tempfile::tempdir().unwrap();
    let [login, absent] = ["login", "absent"].map(|name| key(SECRETS, name));
    let files = || fs::read_dir(data.path().join(DIR)).unwrap().count();
    let start = |stores_secrets| {
        let stored = StoredObjects::open(data.path(), stores_secrets).unwrap();
        stored.set_pod("a", [login.clone(), absent.clone()].into_iter());
        stored
    };
    let on = start(true);
    on.set(&login, Some(&object("password")));
    on.set(&absent, None);
    assert_eq!(value(&on, &login).await, Some(json!("password")));

    let off = start(false);
    assert_eq!(files(), 1);
    assert_eq!(value(&off, &absent).await, Some(Value::Null));
    off.set(&absent, Some(&object("now it exists")));
    assert_eq!((value(&off, &absent).await, files()), (None, 0));
}

#[test]
fn an_object_that_no_longer_fits_leaves_no_outdated_file() {
    let data = tempfile::tempdir().unwrap();
    let mut files = Files::open(data.path().join(DIR), 1000);
    let mut write = |name: &str, bytes: usize| {
        let object = Box::new(object(&"x".repeat(bytes)));
        files.apply(name, Change::Write(key("configmaps", name), Some(object)));
        data.path().join(DIR).join(name).exists()
    };
    assert!(write("a", 500) && write("a", 600) && write("b", 100));
    assert!(!write("b", 400));
    remove_all(data.path()).unwrap();
    assert!(!data.path().join(DIR).exists());
}
