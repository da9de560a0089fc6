//! Walks and extends the lists in a pod's spec. Most rules are the same for several of them.
use sampan_api::views::{Container, Field, List, Map, PodSpec, ResourceRequirements};
use serde_json::Value;
use std::fmt;

/// The names of the lists of containers that a pod is created with.
pub const DECLARED: [&str; 2] = [PodSpec::CONTAINERS.name, PodSpec::INIT_CONTAINERS.name];

/// The position of a container in a pod's spec. It prints as in `initContainers[0]`.
#[derive(Clone, Copy)]
pub struct Place {
    pub list: &'static str,
    number: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}[{}]", self.list, self.number)
    }
}

/// Returns the containers of one list. An ephemeral one has the same fields as the others.
pub fn containers_in<'a, T>(
    spec: PodSpec<'a>,
    list: Field<PodSpec<'a>, T>,
) -> impl Iterator<Item = (Place, Container<'a>)> {
    let list = list.name;
    let containers = List::<Container<'_>>::new(&spec.json()[list]).iter().enumerate();
    containers.map(move |(number, container)| (Place { list, number }, container))
}

/// Returns the main containers, and then the init containers.
pub fn declared_containers(spec: PodSpec<'_>) -> impl Iterator<Item = (Place, Container<'_>)> {
    containers_in(spec, PodSpec::CONTAINERS).chain(containers_in(spec, PodSpec::INIT_CONTAINERS))
}

/// Returns the declared containers, and then the ephemeral ones.
pub fn all_containers(spec: PodSpec<'_>) -> impl Iterator<Item = (Place, Container<'_>)> {
    declared_containers(spec).chain(containers_in(spec, PodSpec::EPHEMERAL_CONTAINERS))
}

/// Returns whether a declared container has this name.
pub fn has_container(spec: PodSpec<'_>, name: &str) -> bool {
    declared_containers(spec).any(|(_, container)| is_named(container.json(), name))
}

/// Returns the requests and the limits, each with the name of its field.
pub fn requests_and_limits(resources: ResourceRequirements<'_>) -> [(&'static str, Map<'_, &Value>); 2] {
    [
        (ResourceRequirements::REQUESTS.name, resources.requests()),
        (ResourceRequirements::LIMITS.name, resources.limits()),
    ]
}

/// Returns whether an item of any list has this name. Unlike in a view, a missing name is not the empty one.
pub fn is_named(item: &Value, name: &str) -> bool {
    item[Container::NAME] == name
}

/// Returns the items of a list for a change. It does not create a missing list.
pub fn items_mut<'a>(parent: &'a mut Value, list: &str) -> &'a mut [Value] {
    let items = parent.get_mut(list).and_then(Value::as_array_mut);
    items.map(Vec::as_mut_slice).unwrap_or_default()
}

/// Appends an item to a list, which may be missing.
pub fn push<Parent, T>(parent: &mut Value, list: Field<Parent, List<'_, T>>, item: Value) {
    let Value::Object(fields) = parent else { return };
    match fields.entry(list.name).or_insert(Value::Null) {
        Value::Array(items) => items.push(item),
        other => *other = Value::Array(vec![item]),
    }
}
