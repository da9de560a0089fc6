//! Tests controllers with golden cases.
use crate::controller::{Controller, FakeSnapshot, Key, Object, Plan, Query, Snapshot, undeclared};
use serde_json::{Value, json};
use std::{cell::RefCell, path::Path};

/// Runs every case of a folder. A case is a folder with a `case.json` (`key`, `nowMs`, `objects`, `config`) and the
/// expected `plan.json`. With `UPDATE_GOLDEN=1` in the environment the plans are written instead.
///
/// ```
/// # use sampan_sdk::{controller::*, serde_json::json};
/// # #[derive(Default)]
/// # struct Idle;
/// # impl Controller for Idle {
/// #     fn describe() -> Description { description("idle", "1.0.0", "") }
/// #     fn watches() -> Vec<Watch> { vec![Watch::For("pods")] }
/// #     fn reconcile(&self, _: &Key, _: &dyn Snapshot, _: u64) -> Result<Plan, String> { Ok(Plan::default()) }
/// # }
/// # let cases = std::env::temp_dir().join(format!("sampan-golden-{}", std::process::id()));
/// let folder = cases.join("missing-pod");
/// std::fs::create_dir_all(&folder)?;
/// let case = json!({"key": {"resource": "pods", "namespace": "shop", "name": "web"}, "objects": []});
/// std::fs::write(folder.join("case.json"), case.to_string())?;
/// std::fs::write(folder.join("plan.json"), r#"{"writes": [], "events": [], "wakeUps": []}"#)?;
///
/// sampan_sdk::testing::golden::<Idle>(&cases.to_string_lossy());
/// # std::fs::remove_dir_all(cases)?;
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn golden<C: Controller>(folder: &str) {
    let mut cases: Vec<_> = std::fs::read_dir(folder)
        .unwrap_or_else(|error| panic!("no golden cases in {folder}: {error}"))
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.join("case.json").exists())
        .collect();
    cases.sort();
    assert!(!cases.is_empty(), "no golden cases in {folder}");
    let failed: Vec<String> = cases.iter().filter_map(|case| check::<C>(case).err()).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// A snapshot that notes which resources are read.
struct Watched<'a> {
    snapshot: &'a FakeSnapshot,
    read: RefCell<Vec<String>>,
}

impl Watched<'_> {
    /// Records a read of a resource. `*` needs no declaration: it lists only the resources that the controller may read.
    fn note(&self, resource: &str) {
        if resource != "*" {
            self.read.borrow_mut().push(resource.to_owned());
        }
    }
}

impl Snapshot for Watched<'_> {
    fn get(&self, key: &Key) -> Option<Object> {
        self.note(&key.resource);
        self.snapshot.get(key)
    }

    fn list(&self, query: &Query) -> Vec<Object> {
        self.note(&query.resource);
        self.snapshot.list(query)
    }

    fn count(&self, query: &Query) -> usize {
        self.note(&query.resource);
        self.snapshot.count(query)
    }
}

fn check<C: Controller>(folder: &Path) -> Result<(), String> {
    let case: Value = read(&folder.join("case.json"));
    let key = Key::from_json(&case["key"]);
    let now = case["nowMs"].as_u64().unwrap_or(1_772_366_400_000);
    let mut controller = C::default();
    controller
        .configure(&case["config"])
        .map_err(|error| format!("{}: {error}", folder.display()))?;

    let mut snapshot = FakeSnapshot::from_json(&case["objects"]);
    let watched = Watched {
        snapshot: &snapshot,
        read: RefCell::default(),
    };
    let answer = controller.reconcile(&key, &watched, now);
    let has_failed = answer.is_err();
    let plan = answer.unwrap_or_else(|error| Plan::failed(&error));

    let written: Vec<String> = plan.writes.iter().map(|write| write.key.resource.clone()).collect();
    if let Some(what) = undeclared::<C>(&watched.read.into_inner(), &written) {
        return Err(format!(
            "{}: {what}, which its `access` does not have",
            folder.display()
        ));
    }

    let path = folder.join("plan.json");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        let text = serde_json::to_string_pretty(&plan.to_json()).unwrap_or_default();
        std::fs::write(&path, text + "\n").map_err(|error| error.to_string())?;
    }
    if read(&path) != plan.to_json() {
        let found = serde_json::to_string_pretty(&plan.to_json()).unwrap_or_default();
        return Err(format!("{}: the plan differs:\n{found}", folder.display()));
    }
    if has_failed {
        return Ok(());
    }

    // Applying the plans must lead to a state in which nothing is left to do; otherwise the controller would trigger
    // itself forever.
    for _ in 0..10 {
        let plan = controller
            .reconcile(&key, &snapshot, now)
            .map_err(|error| format!("{}: it fails after its own writes: {error}", folder.display()))?;
        if plan.writes.is_empty() {
            return Ok(());
        }
        snapshot.apply(&plan);
    }
    Err(format!("{}: the controller never stops writing", folder.display()))
}

fn read(path: &Path) -> Value {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or(Value::Null)
}

/// Creates a minimal object, for tests in code.
///
/// ```
/// let job = sampan_sdk::testing::object("jobs.batch", "backup", sampan_sdk::serde_json::json!({"parallelism": 2}));
/// assert_eq!((job.uid(), sampan_sdk::views::JobSpec::new(job.spec()).parallelism()), ("uid-backup", Some(2)));
/// ```
pub fn object(resource: &str, name: &str, spec: Value) -> Object {
    Object::new(
        Key::new(resource, "default", name),
        1,
        json!({"metadata": {"name": name, "namespace": "default",
        "uid": format!("uid-{name}")}, "spec": spec}),
    )
}
