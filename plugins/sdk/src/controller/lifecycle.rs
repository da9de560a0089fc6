//! Finalizers and conditions. Both are lists that a patch replaces as a whole, so each change builds on the plan's earlier ones.
use super::{Object, Operation, Plan, plan::merge};
use serde_json::{Value, json};

/// A condition of an object's status, for [`Plan::set_condition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Condition<'a> {
    /// The condition's `type`, such as `Ready`.
    pub kind: &'a str,
    pub holds: bool,
    /// One word in camel case, for programs.
    pub reason: &'a str,
    pub message: &'a str,
}

impl Plan {
    /// Keeps an object from being removed until [`Plan::remove_finalizer`]. The finalizer commits together with the plan's other
    /// writes, so no deletion can come between them. An object that is being deleted gets none.
    ///
    /// ```
    /// use sampan_sdk::{controller::{FakeSnapshot, Plan, Snapshot}, serde_json::json, testing::object};
    ///
    /// let site = object("sites.example.com", "blog", json!({}));
    /// let (mut snapshot, mut plan) = (FakeSnapshot::new(vec![site.clone()]), Plan::default());
    /// plan.add_finalizer(&site, "example.com/dns");
    /// plan.add_finalizer(&site, "example.com/bucket");
    /// plan.remove_finalizer(&site, "example.com/dns");
    /// snapshot.apply(&plan);
    /// assert_eq!(snapshot.get(&site.key).unwrap().finalizers(), ["example.com/bucket"]);
    /// ```
    pub fn add_finalizer(&mut self, object: &Object, name: &str) {
        let object = self.after_patches(object);
        let mut finalizers = object.finalizers();
        if !object.is_deleting() && !finalizers.contains(&name) {
            finalizers.push(name);
            self.patch(&object, json!({"metadata": {"finalizers": finalizers}}));
        }
    }

    /// Removes a finalizer, and leaves the others. It must be the plan's last write of the object, which may be gone after it.
    /// See the example of [`Plan::add_finalizer`].
    pub fn remove_finalizer(&mut self, object: &Object, name: &str) {
        let object = self.after_patches(object);
        let mut finalizers = object.finalizers();
        if finalizers.contains(&name) {
            finalizers.retain(|finalizer| *finalizer != name);
            self.patch(&object, json!({"metadata": {"finalizers": finalizers}}));
        }
    }

    /// Sets a condition with the object's generation, and leaves the others. Its `lastTransitionTime` changes only with its
    /// status. The schema of a custom kind must have `status.conditions` with all these fields.
    ///
    /// ```
    /// use sampan_sdk::{controller::{Condition, FakeSnapshot, Plan, Snapshot}, serde_json::json, testing::object};
    ///
    /// let site = object("sites.example.com", "blog", json!({}));
    /// let (mut snapshot, mut plan) = (FakeSnapshot::new(vec![site.clone()]), Plan::default());
    /// let ready = Condition { kind: "Ready", holds: true, reason: "Serving", message: "" };
    /// plan.set_condition(&site, ready, 0);
    /// plan.set_condition(&site, Condition { kind: "Degraded", holds: false, ..ready }, 0);
    /// snapshot.apply(&plan);
    ///
    /// let (site, mut later) = (snapshot.get(&site.key).unwrap(), Plan::default());
    /// assert!(site.has_condition("Ready", "True") && site.has_condition("Degraded", "False"));
    /// later.set_condition(&site, ready, 60_000);
    /// assert!(later.writes.is_empty());
    /// ```
    pub fn set_condition(&mut self, object: &Object, condition: Condition<'_>, now_ms: u64) {
        let object = self.after_patches(object);
        let mut conditions = pod_model::conditions::all(object.status()).to_vec();
        let condition = object_views::Condition::builder()
            .type_(condition.kind)
            .status(if condition.holds { "True" } else { "False" })
            .reason(condition.reason)
            .message(condition.message)
            .observed_generation(object.generation())
            .last_transition_time(crate::time::format(now_ms));
        if pod_model::conditions::set(&mut conditions, condition.build()) {
            self.patch_status(&object, json!({ "conditions": Value::from(conditions) }));
        }
    }

    /// Returns an object as the plan's patches leave it.
    fn after_patches(&self, object: &Object) -> Object {
        let mut object = object.clone();
        for write in self.writes.iter().filter(|write| write.key == object.key) {
            if let Operation::Patch(patch) | Operation::PatchStatus(patch) = &write.operation {
                merge(&mut object.json, patch);
            }
        }
        object
    }
}
