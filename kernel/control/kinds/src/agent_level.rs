//! Feature levels of agents. The level in force counts only servers, so a field that an older agent would ignore needs this check too.
use crate::FieldValue;
use sampan_api::{ApiError, Object, Reason, Selection, runtime_class::level_of_runtime, views::Node};
use sampan_state::{Snapshot, features};
use serde_json::Value;

/// Checks that the servers and all agents have a feature level. `what` names the feature in the error.
///
/// # Errors
/// As [`features::require_level`]; `Conflict` with the name of a node whose agent is older.
pub fn require_on_nodes(state: &Snapshot, needed: u32, what: &str) -> Result<(), ApiError> {
    features::require_level(state, needed)?;

    let nodes = Selection::of("nodes");
    let is_older = |node: &Object| level(node).is_some_and(|level| level < needed);
    let Some((older, _)) = state.list(&nodes).find(|(_, node)| is_older(node)) else {
        return Ok(());
    };

    let message = format!(
        "{what} needs agents of feature level {needed}, and that of the node \"{}\" is older: upgrade all nodes first, or \
         delete those that are gone",
        older.name
    );
    Err(ApiError::new(Reason::Conflict, message))
}

/// Returns the level of a node's agent; `None` if no agent has registered it.
fn level(node: &Object) -> Option<u32> {
    // Only this member is parsed, since a write with such a feature reads all nodes.
    let status = node.fields.get(Node::STATUS.name)?.get();
    let (_, rest) = status.split_once("\"containerRuntimeVersion\":")?;
    let version = serde_json::Deserializer::from_str(rest)
        .into_iter::<Value>()
        .next()?
        .ok()?;
    level_of_runtime(version.text())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use sampan_api::{Key, Operation, Plan, Write, kinds, runtime_class::runtime_version};
    use serde_json::json;

    #[test]
    fn an_older_agent_is_named() {
        let checked = |status: Value| {
            let node = Object::new(kinds::of_resource("nodes").unwrap(), "", "n1").with_field("status", &status);
            let create = Write::new(Key::new("nodes", "", "n1"), Operation::Create(node));
            let state = testing::cluster().after(&Plan::from(create), 0).unwrap();
            require_on_nodes(&state, 11, "it")
        };
        let of = |version: &str| checked(json!({"nodeInfo": {"containerRuntimeVersion": version, "osImage": "x"}}));
        for older in ["sampan://0.1.0", "sampan://0.1.0+level.10"] {
            assert!(of(older).unwrap_err().message.contains("\"n1\" is older"), "{older}");
        }
        of(&runtime_version()).unwrap();
        of("kwok-v0.7.0").unwrap();
        checked(json!({})).unwrap();
    }
}
