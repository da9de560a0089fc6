//! `config`: views and modifies the config file, with kubectl's subcommands.
mod forward;
mod kubeconfig;

pub(super) use forward::api_address;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use sampan_manifests::yaml;
use sampan_output::Table;
use sampan_session::{
    Global,
    advice::how_to_get_context,
    contexts::{self, Contexts},
};
use serde_json::Value;

const EXAMPLES: &str = "Examples:
  sampan config get-contexts
  sampan config use-context lab
  sampan config set-context --current --namespace=team-a
  sampan config kubeconfig
  sampan config view";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ConfigArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Display the config file
    #[command(after_help = "Example:\n  sampan config view --raw")]
    View {
        /// Display certificates and keys, too
        #[arg(long)]
        raw: bool,
    },
    /// List contexts
    #[command(after_help = "Example:\n  sampan config get-contexts")]
    GetContexts,
    /// Display the current context
    #[command(after_help = "Example:\n  sampan config current-context")]
    CurrentContext,
    /// Set the current context
    #[command(visible_alias = "use", after_help = "Example:\n  sampan config use-context lab")]
    UseContext {
        /// Name of the context
        name: String,
    },
    /// Set a context entry; --namespace sets its namespace
    #[command(after_help = "Example:\n  sampan config set-context --current --namespace=team-a")]
    SetContext {
        /// Name of the context
        #[arg(required_unless_present = "current")]
        name: Option<String>,
        /// Modify the current context
        #[arg(long, conflicts_with = "name")]
        current: bool,
        /// Cluster of the context
        #[arg(long)]
        cluster: Option<String>,
        /// User of the context
        #[arg(long)]
        user: Option<String>,
    },
    /// Write the context into the config file of kubectl and Helm
    Kubeconfig(kubeconfig::KubeconfigArgs),
    /// Delete the specified context
    #[command(after_help = "Example:\n  sampan config delete-context lab")]
    DeleteContext {
        /// Name of the context
        name: String,
    },
}

pub async fn run(args: ConfigArgs, global: &Global) -> Result<()> {
    let path = contexts::path(global.config.as_deref())?;
    let contexts = Contexts::load(&path)?;

    match args.verb {
        Verb::View { raw } => print!("{}", yaml::to_text(&view(&contexts, raw)?)?),
        Verb::Kubeconfig(args) => kubeconfig::run(args, global).await?,
        Verb::GetContexts => print!("{}", table(&contexts)),
        Verb::CurrentContext if contexts.current_context.is_empty() => {
            bail!("current-context is not set: {}", how_to_get_context())
        }
        Verb::CurrentContext => println!("{}", contexts.current_context),
        Verb::UseContext { name } => {
            Contexts::update(&path, |contexts| {
                // Fails if the context is incomplete.
                contexts.current_context = contexts.access(Some(&name))?.context;
                Ok(())
            })?;
            println!("Switched to context \"{name}\".");
        }
        Verb::SetContext {
            name, cluster, user, ..
        } => {
            let name = name.unwrap_or_else(|| contexts.current_context.clone());
            if name.is_empty() {
                bail!("no current context is set: specify the name of a context");
            }
            let namespace = global.namespace.clone();
            let word = Contexts::update(&path, |contexts| Ok(set(contexts, &name, cluster, user, namespace)))?;
            println!("Context \"{name}\" {word}.");
        }
        Verb::DeleteContext { name } => {
            Contexts::update(&path, |contexts| {
                if !contexts.remove(&name) {
                    bail!("cannot delete context {name}, not in {}", path.display());
                }
                if contexts.current_context == name {
                    contexts.current_context.clear();
                }
                Ok(())
            })?;
            println!("deleted context {name} from {}", path.display());
        }
    }
    Ok(())
}

fn set(
    contexts: &mut Contexts,
    name: &str,
    cluster: Option<String>,
    user: Option<String>,
    namespace: Option<String>,
) -> &'static str {
    let exists = contexts.contexts.iter().any(|known| known.name == name);
    let context = contexts.context_mut(name);
    cluster.iter().for_each(|cluster| context.cluster.clone_from(cluster));
    user.iter().for_each(|user| context.user.clone_from(user));
    namespace
        .iter()
        .for_each(|namespace| context.namespace.clone_from(namespace));
    if exists { "modified" } else { "created" }
}

fn view(contexts: &Contexts, raw: bool) -> Result<Value> {
    let mut value = serde_json::to_value(contexts)?;
    if raw {
        return Ok(value);
    }
    for entry in value["clusters"].as_array_mut().into_iter().flatten() {
        if let Some(data) = entry["cluster"].get_mut("certificate-authority-data") {
            *data = "DATA+OMITTED".into();
        }
    }
    // Any field of another program's user may be a secret.
    for entry in value["users"].as_array_mut().into_iter().flatten() {
        for (_, field) in entry["user"].as_object_mut().into_iter().flatten() {
            *field = "REDACTED".into();
        }
    }
    Ok(value)
}

fn table(contexts: &Contexts) -> String {
    let mut table = Table::new(["CURRENT", "NAME", "CLUSTER", "AUTHINFO", "NAMESPACE"]);
    for known in &contexts.contexts {
        let mark = if known.name == contexts.current_context {
            "*"
        } else {
            ""
        };
        let context = &known.context;
        table.row([mark, &known.name, &context.cluster, &context.user, &context.namespace]);
    }
    table.to_text(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_session::contexts::Access;

    #[test]
    fn keys_are_shown_only_raw() {
        let mut contexts = Contexts::default();
        contexts.put(&Access {
            context: "lab".into(),
            key_pem: "KEY".into(),
            ..Access::default()
        });
        let shown = view(&contexts, false).unwrap().to_string();
        assert!(shown.contains("REDACTED") && !shown.contains("S0VZ"), "{shown}");
        assert!(view(&contexts, true).unwrap().to_string().contains("S0VZ"));
        assert_eq!(
            table(&contexts),
            "CURRENT   NAME   CLUSTER   AUTHINFO    NAMESPACE\n*         lab    lab       lab-admin\n"
        );
        assert_eq!(set(&mut contexts, "lab", None, None, Some("team".into())), "modified");
        assert_eq!(contexts.access(None).unwrap().namespace, "team");
    }
}
