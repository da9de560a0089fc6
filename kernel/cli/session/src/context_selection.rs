//! The flags that select several contexts.
use crate::{
    Global,
    advice::how_to_get_context,
    contexts::{self, Contexts},
};
use anyhow::{Result, ensure};
use clap::Args;

/// Flags of the commands that work with several clusters at once.
#[derive(Clone, Debug, Default, Args)]
pub struct ContextSelection {
    /// Comma-separated names of contexts to use side by side
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    contexts: Vec<String>,
    /// Use all contexts of the config file side by side
    #[arg(long, conflicts_with = "contexts")]
    all_contexts: bool,
}

impl ContextSelection {
    pub fn is_given(&self) -> bool {
        self.all_contexts || !self.contexts.is_empty()
    }

    /// Returns the global flags for each named context, or else for each of the config file.
    ///
    /// # Errors
    /// If a named context is missing or incomplete, if there is none, or if another flag selects one cluster.
    pub fn expand(&self, global: &Global) -> Result<Vec<Global>> {
        ensure!(
            global.context.is_none() && global.server.is_none(),
            "--contexts and --all-contexts cannot be used with --context or --server"
        );
        let file = Contexts::load(&contexts::path(global.config.as_deref())?)?;
        for name in &self.contexts {
            ensure!(!name.is_empty(), "--contexts has an empty name");
            file.access(Some(name.as_str()))?;
        }
        let mut names = self.contexts.clone();
        if names.is_empty() {
            names.extend(file.contexts.into_iter().map(|context| context.name));
        }
        ensure!(!names.is_empty(), "there is no context: {}", how_to_get_context());
        let mut seen = std::collections::HashSet::new();
        names.retain(|name| seen.insert(name.clone()));
        let flags = |name: String| Global {
            context: Some(name),
            ..global.clone()
        };
        Ok(names.into_iter().map(flags).collect())
    }
}
