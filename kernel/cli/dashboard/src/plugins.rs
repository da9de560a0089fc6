//! Calls about plugins: their statistics, their comparison with the active one, activation and rollback.
use crate::objects::may;
use anyhow::Result;
use futures::future::join_all;
use sampan_api::{
    plugin::{self, World},
    rpc,
    views::Plugin,
};
use sampan_manifests::doc::Doc;
use sampan_session::Session;
use serde_json::{Map, Value, json};
use std::time::Duration;

/// Timeout of calls for which the server may compile a component.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(120);

/// Maximum number of differing decisions, or of entries for each node.
const MAX_DIFFERENCES: u32 = 100;

pub fn runs_on_nodes(plugin: &Doc) -> bool {
    World::named(Plugin::new(&plugin.value).spec().world()).is_some_and(World::runs_on_nodes)
}

/// Returns the statistics of the plugins that run on servers, by name. Null if the user may not manage plugins.
pub async fn figures(session: &Session) -> Result<Value> {
    if !may(json!({"verb": "*", "group": "sampan.dev", "resource": "*"}), session).await? {
        return Ok(Value::Null);
    }
    let mut plugins = session.list(&rpc::Selection::of(plugin::RESOURCE)).await?.objects;
    plugins.retain(|plugin| !runs_on_nodes(plugin));
    let found = join_all(plugins.iter().map(|plugin| figures_of(plugin.name(), session))).await;
    Ok(Value::Object(found.into_iter().flatten().collect::<Map<_, _>>()))
}

/// Returns `None` if the server has no statistics, for example because the plugin was just removed.
async fn figures_of(name: &str, session: &Session) -> Option<(String, Value)> {
    let request = rpc::PluginRequest { name: name.to_owned() };
    let found = session.once(session.plugins().describe(request)).await.ok()?;
    let value = json!({"calls": found.calls, "traps": found.traps, "p99Micros": found.p99_micros,
        "memoryBytes": found.memory_bytes, "compared": found.compared, "differed": found.differed});
    Some((name.to_owned(), value))
}

/// Compares a plugin with the active one. With `what_if`, two schedulers also place all pods anew.
pub async fn diff(name: String, what_if: bool, session: &Session) -> Result<rpc::PluginDiff> {
    let session = session.with_min_timeout(COMPILE_TIMEOUT);
    let request = rpc::PluginDiffRequest {
        name,
        what_if,
        most: MAX_DIFFERENCES,
        ..rpc::PluginDiffRequest::default()
    };
    session.once(session.plugins().diff(request)).await
}

pub async fn activate(name: String, session: &Session) -> Result<Value> {
    let session = session.with_min_timeout(COMPILE_TIMEOUT);
    let call = async { session.plugins().activate(rpc::PluginRequest { name }).await };
    let active = Doc::from_message(&session.once(call).await?)?;
    Ok(format!("{} activated", active.full_name()).into())
}

pub async fn rollback(name: String, session: &Session) -> Result<Value> {
    let session = session.with_min_timeout(COMPILE_TIMEOUT);
    let request = rpc::PluginRequest { name: name.clone() };
    let call = async { session.plugins().rollback(request).await };
    // The response has the plugin that is active now.
    let active = Doc::from_message(&session.once(call).await?)?;
    Ok(format!("{} is active again, {name} is rolled back", active.full_name()).into())
}
