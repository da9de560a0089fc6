//! Follows references to Services, Secrets and ConfigMaps, into other namespaces only with a ReferenceGrant.
use crate::{Cluster, GRANTS, GROUP, Problem, kind, read};
use sampan_sdk::{
    Value,
    controller::{Key, Object},
};
use serde::Deserialize;

/// The fields of all sorts of references. Their defaults depend on the sort.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ObjectRef<'a> {
    pub group: Option<&'a str>,
    pub kind: Option<&'a str>,
    pub namespace: Option<&'a str>,
    pub name: Option<&'a str>,
    pub section_name: Option<&'a str>,
    pub port: Option<u16>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Grant<'a> {
    #[serde(borrow)]
    from: Vec<ObjectRef<'a>>,
    to: Vec<ObjectRef<'a>>,
}

impl<'a> ObjectRef<'a> {
    /// # Errors
    /// If a field has the wrong type.
    pub fn read(reference: &'a Value) -> Result<Self, Problem> {
        read(reference)
    }

    /// Returns the key that it names, permitted or not.
    pub(crate) fn key(&self, resource: &str, from: &Object) -> Key {
        Key::new(
            resource,
            self.namespace.unwrap_or(&from.key.namespace),
            self.name.unwrap_or_default(),
        )
    }
}

/// Returns the key of an object of the kind `wanted`. A reference to another kind is refused with the reason `wrong_kind`.
pub fn follow(
    from: &Object,
    reference: &ObjectRef<'_>,
    wanted: &str,
    wrong_kind: &'static str,
    cluster: &dyn Cluster,
) -> Result<Key, Problem> {
    let target = reference.key(&format!("{}s", wanted.to_ascii_lowercase()), from);
    let Key { namespace, name, .. } = &target;
    let group = reference.group.unwrap_or_default();
    let named = reference.kind.unwrap_or(wanted);
    if !group.is_empty() || named != wanted {
        let message = format!("{name} is a {named} of the group \"{group}\", but must be a {wanted} of the group \"\"");
        return Err(Problem::new(wrong_kind, &message));
    }

    let own_kind = kind(from);
    let own_namespace = from.key.namespace.as_str();
    if namespace == own_namespace {
        return Ok(target);
    }

    let is_source =
        |one: &ObjectRef<'_>| [one.group, one.kind, one.namespace] == [GROUP, own_kind, own_namespace].map(Some);
    let is_target = |one: &ObjectRef<'_>| {
        one.group.is_none_or(str::is_empty) && one.kind == Some(wanted) && one.name.is_none_or(|own| own == name)
    };
    let mut note = String::new();
    for grant in cluster.list(GRANTS, namespace) {
        match read::<Grant<'_>>(grant.spec()) {
            Ok(spec) if spec.from.iter().any(is_source) && spec.to.iter().any(is_target) => return Ok(target),
            Ok(_) => {}
            Err(_) => note = format!("; the grant {} is unreadable", grant.name()),
        }
    }

    let message =
        format!("{wanted} {name} needs a ReferenceGrant in {namespace}, from {own_kind}s of {own_namespace}{note}");
    Err(Problem::new("RefNotPermitted", &message))
}
