//! Deploys a plugin: as the active one of a throwaway cluster, and on a named context only as a shadow.
use super::{
    Deployer, DevArgs, arguments,
    project::{self, Built},
};
use crate::commands::{apply, plugin};
use anyhow::{Context, Result, bail};
use futures::{FutureExt, future::LocalBoxFuture};
use sampan_api::{
    plugin::{RESOURCE, World},
    rpc,
    views::{self, Event},
};
use sampan_authoring::{component, plugin_test::Precompiled};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_session::{Global, Session, failure};
use std::{cell::RefCell, time::Duration};
use tokio::sync::watch;

/// The interval at which a shadow's differences are read.
const DIFF_INTERVAL: Duration = Duration::from_secs(1);

pub struct Plugin<'a> {
    args: &'a DevArgs,
    run: &'a str,
    global: &'a Global,
    session: Session,
    /// The name that this run loads its versions under. It is noted before the first is sent.
    name: RefCell<Option<String>>,
    /// That name, sent after each load.
    loaded: watch::Sender<String>,
}

impl<'a> Plugin<'a> {
    pub fn new(args: &'a DevArgs, run: &'a str, global: &'a Global, session: Session) -> Self {
        Plugin {
            args,
            run,
            global,
            session,
            name: RefCell::default(),
            loaded: watch::Sender::default(),
        }
    }

    /// Runs `sampan plugin` with these words.
    async fn command(&self, words: &[&str]) -> Result<()> {
        plugin::run(arguments(words)?, self.global, Precompiled::default())
            .await
            .map(drop)
    }

    async fn deploy_version(&self, built: &Built) -> Result<()> {
        let file = built.file.to_str().context("the path of the plugin is no UTF-8")?;
        let mut settings = Vec::from_iter(
            self.args
                .plugin_config
                .iter()
                .flat_map(|config| ["--plugin-config", config]),
        );
        settings.extend(self.args.grant.iter().flat_map(|grant| ["--grant", grant]));

        let manifests = project::manifests_path();
        if !built.is_tested {
            let objects = Vec::from_iter(manifests.into_iter().flat_map(|path| ["-f", path]));
            self.command(&[&["test", file], &settings[..], &objects].concat())
                .await?;
        }
        if let Some(path) = manifests.filter(|_| self.args.throwaway) {
            apply::run(&arguments(&["-R", "-f", path])?, &self.session).await?;
        }

        // The name stays when the project is renamed, so that its versions replace each other.
        let first_name = self.name.borrow().clone();
        let (name, slot, mode): (_, _, &[&str]) = if self.args.throwaway {
            let name = first_name.unwrap_or_else(|| built.name.clone());
            let slot = self.slot(built, &name).await?;
            (name, slot, &["--activate", "--yes"])
        } else {
            let name = format!("dev-{}", self.run);
            let slot = self.slot(built, &built.name).await?;
            self.check_slot(&slot, &name).await?;
            (name, slot, &["--shadow"])
        };

        self.name.replace(Some(name.clone()));
        self.command(
            &[
                &["load", file, "--replace", "--name", &name, "--slot", &slot],
                mode,
                &settings,
            ]
            .concat(),
        )
        .await?;

        if self.args.throwaway && self.loaded.borrow().is_empty() {
            let variable = |name| format!("{name}={}", std::env::var(name).unwrap_or_default());
            println!(
                "To use this cluster in another shell: export {} {}",
                variable("SAMPAN_CONFIG"),
                variable("KUBECONFIG")
            );
        }

        self.loaded.send_replace(name);
        Ok(())
    }

    async fn slot(&self, built: &Built, name: &str) -> Result<String> {
        if let Some(slot) = self.args.slot.as_ref().or(built.slot.as_ref()) {
            return Ok(slot.clone());
        }
        let config = self.args.plugin_config.as_deref().map(component::config).transpose()?;
        let header = rpc::PluginHeader {
            name: built.name.clone(),
            config: config.unwrap_or_default(),
            ..Default::default()
        };
        let found = plugin::inspection(&header, &component::read(&built.file)?, &self.session).await?;
        match (World::named(&found.world), found.slots_of_tables.into_iter().next()) {
            (_, Some(slot)) => Ok(slot),
            (Some(World::Conversion), _) => {
                bail!("name the definition whose objects the plugin converts, as in --slot widgets.example.com")
            }
            (Some(world), _) => Ok(world.slot_of(name).to_owned()),
            (None, _) => bail!("{} is no plugin: {}", built.file.display(), found.problems.join("; ")),
        }
    }

    /// Checks that a shadow has a plugin to be compared with, and displaces no other shadow.
    async fn check_slot(&self, slot: &str, own: &str) -> Result<()> {
        let mut plugins = self.session.list(&rpc::Selection::of(RESOURCE)).await?.objects;
        plugins.retain(|plugin| views::Plugin::new(&plugin.value).spec().slot() == slot && plugin.name() != own);
        let with_mode = |mode: &str| {
            plugins
                .iter()
                .find(|plugin| views::Plugin::new(&plugin.value).spec().mode() == mode)
        };
        if let Some(shadow) = with_mode("Shadow") {
            bail!(
                "the slot {slot} has the shadow {0} already: end it with `sampan plugin remove {0}`",
                shadow.name()
            );
        }
        if with_mode("Active").is_none() {
            bail!(
                "the slot {slot} has no active plugin to compare with: name another with --slot, or leave out --context"
            );
        }
        Ok(())
    }

    /// Prints the log of a version, and the differences of a shadow.
    async fn report(&self, name: &str) {
        let log = async {
            if let Err(error) = self.command(&["logs", "-f", name]).await {
                terminal::warn(&format!("the plugin's log is not shown: {}", failure::words(&error)));
            }
        };
        let differences = async {
            let mut shown = String::new();
            loop {
                tokio::time::sleep(DIFF_INTERVAL).await;
                let (summary, text) = plugin::differences(name, &self.session).await.unwrap_or_else(|error| {
                    let words = failure::words(&error);
                    (words.clone(), format!("cannot compare the plugins: {words}\n"))
                });
                if summary != shown {
                    print!("{text}");
                    shown = summary;
                }
            }
        };
        if self.args.throwaway {
            log.await;
        } else {
            futures::join!(log, differences);
        }
    }
}

impl Deployer for Plugin<'_> {
    fn deploy<'a>(&'a self, built: &'a Built) -> LocalBoxFuture<'a, Result<()>> {
        self.deploy_version(built).boxed_local()
    }

    fn follow(&self) -> LocalBoxFuture<'_, Result<()>> {
        async {
            let mut loaded = self.loaded.subscribe();
            loaded.changed().await?;
            loop {
                let name = loaded.borrow_and_update().clone();
                tokio::select! {
                    next = loaded.changed() => next?,
                    () = self.report(&name).then(|()| std::future::pending()) => {}
                }
            }
        }
        .boxed_local()
    }

    fn is_concerned_by(&self, event: &Doc) -> bool {
        self.name.borrow().as_deref() == Some(Event::new(&event.value).involved_object().name())
    }

    fn remove(&self) -> LocalBoxFuture<'_, Result<()>> {
        async {
            let name = format!("dev-{}", self.run);
            let removed = self.command(&["remove", &name]).await;
            removed.or_else(|error| {
                if failure::is_not_found(&error) {
                    Ok(())
                } else {
                    Err(error)
                }
            })
        }
        .boxed_local()
    }
}
