//! `plugin`: manages policy plugins, from a new project to a rollback.
mod activation;
mod audit;
mod compiling;
mod consent;
mod diff;
mod inspect;
mod install;
mod list;
mod logs;
mod record;
mod registry;

pub use compiling::inspection;
pub use diff::{differences, value as diff_value};

use super::{
    plan::{self, Change},
    write_args::WriteArgs,
};
use activation::ActivationArgs;
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use sampan_api::{
    plugin::{World, node_reads},
    rpc::{self, PluginHeader},
    views::Plugin,
};
use sampan_authoring::{
    args::{ReplayArgs, TestArgs},
    component,
    plugin_test::{Precompiled, replay, test_command},
    project,
};
use sampan_manifests::doc::Doc;
use sampan_output::{formats::Format, progress::size};
use sampan_printers::columns::short_digest;
use sampan_session::{Global, Session, failure::ErrorTracker, plugin_upload::chunks};
use std::{path::PathBuf, process::ExitCode, time::Duration};

const EXAMPLES: &str = "Examples:
  sampan plugin new mine --world scheduler
  sampan plugin test my-policy.wasm     # on a simulated cluster, without a server
  sampan plugin inspect my-policy.wasm
  sampan plugin load my-policy.wasm --name mine
  sampan plugin push my-policy.wasm registry.example/policies/mine:1.0
  sampan plugin shadow mine        # run it beside the active plugin, and drop its decisions
  sampan plugin diff mine          # compare its decisions with the active plugin's
  sampan plugin audit mine         # the existing objects that an admission plugin would refuse
  sampan plugin record -f noon.rec # record the input and decisions of the active plugin
  sampan plugin replay my-policy.wasm --from noon.rec
  sampan plugin activate mine
  sampan plugin rollback mine      # back to the last good plugin of its slot
  sampan plugin logs mine          # what it has logged
  sampan plugin list";

/// Timeout of requests for which the server starts or compares plugins.
const PLUGIN_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct PluginArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create a project for a new plugin, in Rust, Python, JavaScript or C
    New(project::NewArgs),
    /// Test a plugin on a simulated cluster, on this machine
    Test(TestArgs),
    /// Show the world, imports and exports of a component without loading it
    #[command(after_help = "Example:\n  sampan plugin inspect my-policy.wasm")]
    Inspect {
        /// Path to the plugin's .wasm file
        file: PathBuf,
        /// Output format: yaml, json, jsonpath=…
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
    /// Validate and compile a component, and store it as a plugin
    Load(LoadArgs),
    /// Install or upgrade optional plugins that come with Sampan, and their kinds
    Install(install::InstallArgs),
    /// Publish a component in a registry, as an OCI artifact
    Push(registry::PushArgs),
    /// List plugins
    #[command(visible_alias = "ls", after_help = "Example:\n  sampan plugin list -o wide")]
    List {
        /// Output format: wide, yaml, json, name, jsonpath=…, custom-columns=…
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
    /// Show details of a plugin, with statistics of its calls
    #[command(after_help = "Example:\n  sampan plugin describe spread")]
    Describe {
        /// Name of the plugin
        name: String,
    },
    /// Make a plugin the active one of its slot, and wait until it is in use
    #[command(
        after_help = "Examples:\n  sampan plugin activate binpack\n  sampan plugin activate binpack --timeout=5m\n  \
            sampan plugin activate my-operator --plan"
    )]
    Activate {
        #[arg(long, help = plan::HELP)]
        plan: bool,
        #[command(flatten)]
        args: NameArgs,
        #[command(flatten)]
        waiting: ActivationArgs,
    },
    /// Print the logs of a plugin
    Logs(logs::LogsArgs),
    /// Run a plugin as a shadow: its decisions are compared with the active plugin's, and dropped
    #[command(after_help = "Example:\n  sampan plugin shadow mine")]
    Shadow(NameArgs),
    /// Compare a plugin with the active one of its slot
    Diff(diff::DiffArgs),
    /// List the existing objects that an admission plugin would refuse
    Audit(audit::AuditArgs),
    /// Record the input and decisions of a scheduler
    Record(record::RecordArgs),
    /// Replay a recording or a snapshot with a scheduler plugin, on this machine
    Replay(ReplayArgs),
    /// Deactivate a plugin, reactivate the last good one of its slot, and wait until that is in use
    #[command(after_help = "Example:\n  sampan plugin rollback mine")]
    Rollback {
        #[command(flatten)]
        args: NameArgs,
        #[command(flatten)]
        waiting: ActivationArgs,
    },
    /// Remove a plugin from the cluster
    #[command(
        visible_alias = "rm",
        after_help = "Examples:\n  sampan plugin remove mine\n  sampan plugin remove gate --force    # although it is \
            active"
    )]
    Remove {
        #[command(flatten)]
        args: NameArgs,
        /// Remove the plugin even if it is active; its slot is then left without an active plugin
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Args)]
struct NameArgs {
    /// Name of the plugin
    name: String,
    /// Output format: name, yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

#[derive(Debug, Default, Args)]
#[command(after_help = "Examples:
  sampan plugin load my-policy.wasm --name mine --plugin-config '{\"weight\": 3}'
  sampan plugin load oci://registry.example/policies/mine:1.0 --replace
  sampan plugin load my-controller.wasm --slot deployment --activate --grant read:secrets")]
struct LoadArgs {
    /// Path to the plugin's .wasm file, a Kubewarden policy or OPA's bundle; or oci://IMAGE, which the server pulls
    file: PathBuf,
    /// Name of the plugin [default: the name of the file or of the image]
    #[arg(long)]
    name: Option<String>,
    /// Role that the plugin fills [default: that of the plugin that it replaces, default-scheduler for a scheduler, ipam
    /// for an IPAM plugin, else the plugin's name]
    #[arg(long)]
    slot: Option<String>,
    /// Kind of plugin: the WIT interface that it implements [default: detected from its exports]
    #[arg(long, value_parser = World::ALL.map(World::as_str))]
    world: Option<String>,
    /// Config of the plugin, as JSON or @FILE
    #[arg(long, value_name = "JSON")]
    plugin_config: Option<String>,
    /// Permission for the plugin: access to a resource for a controller or an admission plugin (read:secrets), or a mount
    /// type for a storage driver (mount:nfs); can be repeated
    #[arg(long, value_name = "GRANT")]
    grant: Vec<String>,
    /// Grant what the component asks for without confirmation
    #[arg(short = 'y', long)]
    yes: bool,
    /// Expected sha256 digest of the file
    #[arg(long)]
    digest: Option<String>,
    /// Replace an existing plugin of this name; an active one stays as the last good plugin, NAME.previous
    #[arg(long)]
    replace: bool,
    /// Activate the plugin at once
    #[arg(long, conflicts_with = "shadow")]
    activate: bool,
    /// Run the plugin as a shadow at once
    #[arg(long)]
    shadow: bool,
    #[command(flatten)]
    waiting: ActivationArgs,
    /// Output format: name, yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

pub async fn run(args: PluginArgs, global: &Global, precompiled: Precompiled) -> Result<ExitCode> {
    match args.verb {
        Verb::New(args) => project::run(&args)?,
        Verb::Test(args) => test_command::run(&args)?,
        Verb::Replay(args) => return replay::run(&args, crate::snapshot_args::user_key_dir().as_deref(), precompiled),
        Verb::Record(args) => record::run(args, &global.session()?).await?,
        Verb::Push(args) => registry::push(args).await?,
        Verb::Activate { args, plan: true, .. } => {
            let key = sampan_api::Key::new(sampan_api::plugin::RESOURCE, "", &args.name);
            let mut change = Change::default();
            change.add(&key, rpc::plan_step::Action::Activate(args.name)).done = Some("activated");
            return change
                .show(args.output.as_ref(), &global.session()?, ErrorTracker::default())
                .await;
        }
        verb => ask(verb, global).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn ask(verb: Verb, global: &Global) -> Result<()> {
    let session = &global.session()?.with_min_timeout(PLUGIN_TIMEOUT);
    let mut client = session.plugins();
    let request = |args: &NameArgs| rpc::PluginRequest {
        name: args.name.clone(),
    };

    match verb {
        Verb::New(_) | Verb::Test(_) | Verb::Replay(_) | Verb::Record(_) | Verb::Push(_) => {}
        Verb::Diff(args) => return diff::run(args, session).await,
        Verb::Audit(args) => return audit::run(args, session).await,
        Verb::Logs(args) => return logs::run(args, session).await,
        Verb::Inspect { file, output } => return inspect::run(&file, output, session).await,
        Verb::Load(args) => return load(args, session).await,
        Verb::Install(args) => return install::run(args, session).await,
        Verb::List { output } => return list::list(output, session).await,
        Verb::Describe { name } => return list::describe(&name, session).await,
        Verb::Activate { args, waiting, .. } => {
            let active = session.once(client.activate(request(&args))).await?;
            let active = waiting.wait(Doc::from_message(&active)?, session).await?;
            print_result(&args, &active, "activated")?;
        }
        Verb::Shadow(args) => {
            let shadow = session.once(client.shadow(request(&args))).await?;
            print_result(&args, &Doc::from_message(&shadow)?, "shadowing")?;
        }
        Verb::Rollback { args, waiting } => {
            let active = session.once(client.rollback(request(&args))).await?;
            let active = waiting.wait(Doc::from_message(&active)?, session).await?;
            print_result(&args, &active, "rolled back")?;
        }
        Verb::Remove { args, force } => {
            let name = args.name.clone();
            let request = rpc::RemovePluginRequest { name, force };
            let removed = session.once(client.remove(request)).await?;
            // The response may have no object.
            if removed.json.is_empty() {
                println!("plugin.sampan.dev/{} removed", args.name);
                return Ok(());
            }
            print_result(&args, &Doc::from_message(&removed)?, "removed")?;
        }
    }
    Ok(())
}

fn print_result(args: &NameArgs, doc: &Doc, done: &str) -> Result<()> {
    let done = if doc.name() == args.name {
        done.to_owned()
    } else {
        // The response to a rollback has the plugin that is active now.
        format!("is active again, {} is {done}", args.name)
    };
    WriteArgs {
        output: args.output.clone(),
        ..WriteArgs::default()
    }
    .print_result(doc, &done)
}

/// A plugin with an image keeps the mode of its manifest through a rollback.
fn is_active(plugin: &Doc) -> bool {
    let spec = Plugin::new(&plugin.value).spec();
    spec.mode() == "Active" && spec.rolled_back() != Some(true)
}

/// A replacement takes effect at once, with the config of the command line.
async fn check_replacement(new: &PluginHeader, is_shadow: bool, session: &Session) -> Result<()> {
    let name = &new.name;
    let key = sampan_api::Key::new(sampan_api::plugin::RESOURCE, "", name);
    let Some(old) = session.find(&key).await? else {
        return Ok(());
    };

    let spec = Plugin::new(&old.value).spec();
    let slot = spec.slot();
    if is_shadow && is_active(&old) {
        bail!("{name} is active, and so would its replacement be: give a shadow another --name, and --slot {slot}");
    }

    let config = spec.config();
    if new.config.is_empty() && config.as_object().is_some_and(|fields| !fields.is_empty()) {
        let config = shlex::try_quote(&config.to_string())?.into_owned();
        let warning = format!("{name} loses its config: to keep it, repeat this with --plugin-config {config}");
        sampan_output::terminal::warn(&warning);
    }
    Ok(())
}

/// Refuses a plugin of the network that would fail on every node, because another slot has one of its tables.
async fn check_tables(header: &PluginHeader, bytes: &[u8], session: &Session) -> Result<()> {
    let exports = [&b"sampan:network/policy@"[..], b"sampan:ingress/policy@"];
    if header.image.is_empty()
        && !exports
            .iter()
            .any(|name| bytes.windows(name.len()).any(|window| window == *name))
    {
        return Ok(());
    }

    let name = &header.name;
    let found = inspection(header, bytes, session).await?;
    let former = session
        .find(&sampan_api::Key::new(sampan_api::plugin::RESOURCE, "", name))
        .await?;
    let own = match (&*header.slot, &former) {
        ("", Some(former)) => Plugin::new(&former.value).spec().slot(),
        ("", None) => name,
        (slot, _) => slot,
    };

    match found.slots_of_tables.iter().find(|slot| *slot != own) {
        Some(slot) if found.slots_of_tables.len() == 1 => {
            bail!("{name} fills a table that belongs to the slot {slot}: load it with --slot {slot}")
        }
        Some(slot) => {
            bail!("{name} fills a table that belongs to the slot {slot}: remove the plugins of that slot first")
        }
        None => Ok(()),
    }
}

async fn load(args: LoadArgs, session: &Session) -> Result<()> {
    let (mut source, bytes) = registry::upload_of(&args.file).await?;
    source.name = args.name.unwrap_or(source.name);
    let name = source.name.clone();
    if !sampan_api::is_name(&name) {
        bail!(
            "invalid plugin name \"{name}\": must consist of lower-case letters, digits, '-' and '.'; choose another \
             with --name"
        );
    }
    if let Some(config) = &args.plugin_config {
        source.config = component::config(config)?;
    }
    if args.replace {
        check_replacement(&source, args.shadow, session).await?;
    }

    let grants = consent::grants(&source, &bytes, args.grant, args.yes, session).await?;
    let header = PluginHeader {
        world: args.world.unwrap_or_default(),
        slot: args.slot.unwrap_or_default(),
        grants,
        digest: args.digest.unwrap_or_default(),
        replace: args.replace,
        ..source
    };
    if args.activate && args.waiting.waits() {
        check_tables(&header, &bytes, session).await?;
    }

    let loaded = upload(header, &bytes, session).await?;

    let mut client = session.plugins();
    let request = rpc::PluginRequest { name };
    let (object, done) = if args.activate {
        let active = session.once(client.activate(request)).await;
        (
            active.context("the plugin was loaded, but not activated")?,
            "loaded and activated",
        )
    } else if args.shadow {
        let shadow = session.once(client.shadow(request)).await;
        (
            shadow.context("the plugin was loaded, but does not run as a shadow")?,
            "loaded and shadowing",
        )
    } else {
        (loaded, "loaded")
    };

    let mut doc = Doc::from_message(&object)?;
    if is_active(&doc) {
        let waited = args.waiting.wait(doc, session).await;
        doc = waited.context("the plugin was loaded and activated")?;
    }

    let spec = Plugin::new(&doc.value).spec();
    let done = format!(
        "{done} ({}, slot {}, {})",
        spec.world(),
        spec.slot(),
        short_digest(spec.digest())
    );
    WriteArgs {
        output: args.output,
        ..WriteArgs::default()
    }
    .print_result(&doc, &done)
}

/// Sends a component, and waits until the server has compiled it.
async fn upload(header: PluginHeader, bytes: &[u8], session: &Session) -> Result<rpc::Object> {
    let origin = if header.image.is_empty() {
        size(bytes.len() as u64)
    } else {
        header.image.clone()
    };
    let work = format!("loading and compiling {} ({origin})", header.name);

    let mut client = session.plugins();
    let object = compiling::wait_for(&work, client.load(chunks(header, bytes)), session).await?;
    node_reads::warning(&object.object()?).inspect(|warning| sampan_output::terminal::warn(warning));
    Ok(object)
}
