//! Asks before a controller is loaded that reads or writes Secrets, writes roles or bindings, or wants more than its
//! version before. Without a terminal, the last is only a warning for an upload.
use anyhow::{Context, Result, bail};
use sampan_api::{
    Key,
    plugin::{self, access::Access},
    rpc::PluginHeader,
};
use sampan_manifests::doc::{list, plain};
use sampan_output::terminal;
use sampan_session::{Session, plugin_upload::chunks};
use std::io::IsTerminal;

/// The export of controllers, without its version. Plugins of other worlds have no grants.
const CONTROLLER: &[u8] = b"sampan:controller/policy@";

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
    if header.image.is_empty() && !is_controller(component) {
        return Ok(grants);
    }
    let mut client = session.plugins();
    let name = &header.name;
    let found = session.once(client.inspect(chunks(header.clone(), component))).await?;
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
        list(&doc.value, "/spec/grants").iter().map(plain).collect()
    }))
}

fn has_terminal() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Reports whether a component is a controller, of any version of the contract.
fn is_controller(component: &[u8]) -> bool {
    component.windows(CONTROLLER.len()).any(|window| window == CONTROLLER)
}

/// Asks whether a plugin may have these grants.
fn agrees(name: &str, grants: &[String]) -> Result<bool> {
    let question = question(name, grants);
    if !has_terminal() {
        bail!("{question}: load it with --yes if it may do that");
    }
    eprint!("{question}. Load it? [y/N] ");
    let mut answer = String::new();
    std::io::stdin()
        .read_line(&mut answer)
        .context("cannot read the answer")?;
    Ok(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}

fn question(name: &str, grants: &[String]) -> String {
    let grants: Vec<String> = grants.iter().map(|grant| grant.replace(':', " ")).collect();
    format!("{name} asks to {}", grants.join(" and "))
}

#[cfg(test)]
mod tests {
    use super::{is_controller, question};

    #[test]
    fn controllers_are_known_by_their_export() {
        assert!(is_controller(b"\0asm sampan:controller/policy@0.1.0 and more"));
        assert!(!is_controller(b"\0asm sampan:scheduler/policy@0.2.0"));
    }

    #[test]
    fn the_question_names_what_the_plugin_wants() {
        let grants = ["read:secrets", "write:secrets"].map(str::to_owned);
        assert_eq!(question("mine", &grants), "mine asks to read secrets and write secrets");
    }
}
