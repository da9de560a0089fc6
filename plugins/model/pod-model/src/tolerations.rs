//! Matches tolerations against taints.
//!
//! Source: `ToleratesTaint` in <https://github.com/kubernetes/kubernetes/blob/master/staging/src/k8s.io/api/core/v1/toleration.go>
use object_views::Taint;
use serde_json::Value;

/// A toleration over texts, or over the symbols of the scheduler's contract. `None` matches everything.
///
/// ```
/// use pod_model::tolerations::Toleration;
///
/// let gpu = Toleration::parse([Some("gpu"), Some("Exists"), None, Some("NoSchedule")]).unwrap();
/// assert!(gpu.tolerates("gpu", "large", "NoSchedule"));
/// assert!(!gpu.tolerates("gpu", "large", "NoExecute"));
/// assert_eq!(Toleration::parse([None, Some("Equal"), Some("large"), None]), None);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Toleration<T, E = T> {
    pub key: Option<T>,
    pub value: Option<T>,
    pub effect: Option<E>,
}

impl<T: PartialEq, E: PartialEq> Toleration<T, E> {
    /// Returns whether the toleration matches the taint with these fields.
    pub fn tolerates(self, key: T, value: T, effect: E) -> bool {
        self.key.is_none_or(|own| own == key)
            && self.value.is_none_or(|own| own == value)
            && self.effect.is_none_or(|own| own == effect)
    }
}

impl<'a> Toleration<&'a str> {
    /// Reads the fields of a manifest. Every operator but `Exists` means `Equal`. Returns `None` for `Equal` without a key:
    /// Kubernetes refuses such a toleration, and here it matches no taint.
    pub fn parse([key, operator, value, effect]: [Option<&'a str>; 4]) -> Option<Self> {
        let exists = operator == Some("Exists");
        let key = key.filter(|key| !key.is_empty());
        (exists || key.is_some()).then(|| Toleration {
            key,
            value: (!exists).then(|| value.unwrap_or_default()),
            effect: effect.filter(|effect| !effect.is_empty()),
        })
    }
}

/// Returns whether a toleration of a pod's spec matches a taint of a node's spec.
///
/// ```
/// use pod_model::tolerations::tolerates;
/// use serde_json::json;
///
/// let taint = json!({"key": "dedicated", "value": "db", "effect": "NoSchedule"});
/// assert!(tolerates(&json!({"key": "dedicated", "value": "db"}), &taint));
/// assert!(tolerates(&json!({"operator": "Exists"}), &taint));
/// assert!(!tolerates(&json!({"key": "dedicated"}), &taint));
/// ```
pub fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let own = object_views::Toleration::new(toleration);
    let taint = Taint::new(taint);

    let fields = [own.key(), own.operator(), own.value(), own.effect()].map(Some);
    Toleration::parse(fields).is_some_and(|own| own.tolerates(taint.key(), taint.value(), taint.effect()))
}
