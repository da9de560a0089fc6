//! Asks before a plugin is loaded that reads or writes Secrets, writes roles or bindings, or wants more than its
//! version before. Without a terminal, the last is only a warning for an upload.
use super::compiling::inspection;
use crate::commands::question::{confirms, has_terminal};
use anyhow::{Result, bail};
use sampan_api::{
    Key,
    plugin::{self, access::Access},
    rpc::PluginHeader,
    views::Plugin,
};
use sampan_output::terminal;
use sampan_session::Session;

/// The interfaces of the plugins that ask for grants, without their versions.
const WITH_GRANTS: [&[u8]; 2] = [b"sampan:controller/policy@", b"sampan:admission/cluster@"];

/// Returns the grants to load a component with: those of the command line, and those that the user agrees to. With `yes`
/// nobody is asked. A plugin that is loaded already keeps its grants without a question.
///
/// # Errors
/// If the user does not agree, or cannot be asked.
pub async fn grants(
    header: &PluginHeader,
    component: &[u8],
    mut grants: Vec<String>,
    yes: bool,
    session: &Session,
) -> Result<Vec<String>> {
    if header.image.is_empty() && !may_ask(component) {
        return Ok(grants);
    }

    let name = &header.name;
    let found = inspection(header, component, session).await?;
    let mut missing = found.grants_to_confirm;
    missing.retain(|grant| !grants.contains(grant));

    let former = former_grants(name, session).await?;
    if !former.is_empty() {
        let more = Access::of(&[&former[..], &grants, &missing].concat()).lacks(&found.grants);
        if yes || has_terminal() {
            missing.extend(more);
        } else if !more.is_empty() {
            terminal::warn(&format!(
                "{}, which is more than the loaded version may do",
                question(name, &more)
            ));
        }
    }

    if !missing.is_empty() && !yes && !agrees(name, &missing)? {
        bail!("{name} was not loaded");
    }
    grants.append(&mut missing);
    Ok(grants)
}

/// Returns the grants of the plugin that is loaded under this name.
async fn former_grants(name: &str, session: &Session) -> Result<Vec<String>> {
    let former = session.find(&Key::new(plugin::RESOURCE, "", name)).await?;
    Ok(former.map_or_else(Vec::new, |doc| {
        Plugin::new(&doc.value)
            .spec()
            .grants()
            .iter()
            .map(str::to_owned)
            .collect()
    }))
}

/// Reports whether a component may ask for grants.
fn may_ask(component: &[u8]) -> bool {
    let has = |name: &[u8]| component.windows(name.len()).any(|window| window == name);
    sampan_authoring::component::is_policy(component) || WITH_GRANTS.into_iter().any(has)
}

/// Asks whether a plugin may have these grants.
fn agrees(name: &str, grants: &[String]) -> Result<bool> {
    let question = question(name, grants);
    if !has_terminal() {
        bail!("{question}: load it with --yes if it may do that");
    }
    confirms(&format!("{question}. Load it?"))
}

fn question(name: &str, grants: &[String]) -> String {
    let grants: Vec<String> = grants.iter().map(|grant| grant.replace(':', " ")).collect();
    format!("{name} asks to {}", grants.join(" and "))
}

#[cfg(test)]
mod tests {
    use super::{may_ask, question};

    #[test]
    fn controllers_are_known_by_their_export() {
        assert!(may_ask(b"\0asm sampan:controller/policy@0.1.0 and more"));
        assert!(!may_ask(b"\0asm sampan:scheduler/policy@0.2.0"));
    }

    #[test]
    fn the_question_names_what_the_plugin_wants() {
        let grants = ["read:secrets", "write:secrets"].map(str::to_owned);
        assert_eq!(question("mine", &grants), "mine asks to read secrets and write secrets");
    }
}
