//! `federation`: registers other clusters with the current one, removes them, and shows their state.
use super::{config::api_address, image::load_component};
use crate::{
    any_object::{METADATA, api_version_of},
    embedded_controller::EmbeddedController,
    federation::{Hub, Registration, outdated_workers, status},
    kube_api::{Client, Endpoint, read_kubeconfig},
};
use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use federation_model::{NAMESPACE, views::PropagationPolicy, worker_name};
use sampan_api::{
    Key,
    rpc::RemovePluginRequest,
    views::{ObjectMeta, Plugin},
};
use sampan_manifests::doc::Doc;
use sampan_output::{progress, terminal};
use sampan_printers::age;
use sampan_session::{Global, Session, failure::is_not_found};
use std::{path::PathBuf, time::Duration};

/// The name of the controller, and of its slot.
const PLUGIN: &str = "federation";

static CONTROLLER: EmbeddedController = EmbeddedController {
    name: PLUGIN,
    component: sampan_addons::FEDERATION_CONTROLLER,
    // The first is sensitive, and older controllers lack the others.
    grants: &[
        "read:secrets",
        "read:policybindings.federation.sampan",
        "write:policybindings.federation.sampan",
    ],
};

const JOIN_EXAMPLES: &str = "Examples:
  sampan federation join east --label region=eu
  sampan federation join north --namespaces shop,blog
  sampan federation join prod --kubeconfig ~/.kube/config --name cloud
  sampan federation join west --address https://west.example:6443 --allow widgets.example.com";

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  sampan federation join east --label region=eu\n  sampan federation status")]
pub struct FederationArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Register a cluster as a member of the current one, or renew its token and settings
    Join(JoinArgs),
    /// Move the replicas of a member to the others, and remove it
    #[command(after_help = "Examples:\n  sampan federation leave east\n  sampan federation leave east --force")]
    Leave {
        /// Name of the member
        #[arg(value_parser = member_name)]
        name: String,
        /// Do not wait for the member or for replacements, and leave the hub's objects in it
        #[arg(long)]
        force: bool,
        /// Time to wait until the hub's objects are removed from it
        #[arg(long, value_name = "TIME", default_value = "5m", value_parser = age::parse_duration)]
        timeout: Duration,
    },
    /// Display the members, and where the replicas of each policy run
    #[command(after_help = "Example:\n  sampan federation status")]
    Status,
}

#[derive(Debug, Args)]
#[command(after_help = JOIN_EXAMPLES)]
struct JoinArgs {
    /// Context of the cluster that joins
    #[arg(value_name = "CONTEXT")]
    member: String,
    /// Config file of kubectl that has the context, as for a cluster of Kubernetes
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Name of the member [default: that of the context]
    #[arg(long, value_parser = member_name)]
    name: Option<String>,
    /// Label by which policies select the member; repeat the flag for several
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    label: Vec<(String, String)>,
    /// URL at which the hub's nodes reach the member's Kubernetes API [default: as at its last join, else the context's]
    #[arg(long, value_name = "URL", value_parser = address)]
    address: Option<String>,
    /// HTTP proxy through which the hub's pods reach the member; '' for none [default: the kubeconfig's, else as at its last
    /// join, else by the variables for proxies]
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,
    /// Further resources that the hub may write in the member [default: as at its last join]
    #[arg(long, value_name = "RESOURCE.GROUP", value_delimiter = ',')]
    allow: Vec<String>,
    /// The only namespaces in which the hub gets rights and places objects [default: as at its last join, else all]
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = namespace)]
    namespaces: Option<Vec<String>>,
    /// Lift the limit of an earlier --namespaces
    #[arg(short = 'A', long, conflicts_with = "namespaces")]
    all_namespaces: bool,
    /// How often the member is asked, and how long it may take to answer [default: as at its last join, else 5s]
    #[arg(long, value_name = "TIME", value_parser = age::parse_duration)]
    period: Option<Duration>,
    /// Time to wait until the member is ready
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = age::parse_duration)]
    timeout: Duration,
}

/// The names of Works have that of the member before their first dot.
fn member_name(text: &str) -> Result<String, String> {
    if sampan_api::is_name(text) && !text.contains('.') && text.len() <= 63 {
        return Ok(text.to_owned());
    }
    Err("the name of a member has at most 63 lower-case letters, digits and '-'".to_owned())
}

fn namespace(text: &str) -> Result<String, &'static str> {
    member_name(text).map_err(|_| "the name of a namespace has 1 to 63 lower-case letters, digits and '-'")
}

fn label(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

fn address(text: &str) -> Result<String, String> {
    match text.split_once("://") {
        None => Ok(format!("https://{}", text.trim_end_matches('/'))),
        Some(("https", _)) => Ok(text.trim_end_matches('/').to_owned()),
        Some(_) => Err("expected https://HOST:PORT".to_owned()),
    }
}

pub async fn run(args: FederationArgs, global: &Global) -> Result<()> {
    ensure!(!global.impersonation.is_set(), "`federation` does not support --as");
    let hub = client(global).await?;
    match args.verb {
        Verb::Join(args) => join(args, Hub::open(hub).await?, global).await?,
        Verb::Leave { name, force, timeout } => {
            let session = global.session()?;
            let hub = Hub::open(hub).await?;
            let has_others =
                sampan_health::explain(&parts_of(&name), &session, hub.leave(&name, force, timeout)).await?;
            if !has_others {
                remove_controller(&session).await?;
            }
            println!("managedcluster.federation.sampan/{name} left");
        }
        Verb::Status => match status(&hub).await? {
            Some(tables) => {
                print!("{tables}");
                warn_of_versions(&hub, &global.session()?).await;
            }
            None => eprintln!("This cluster has no members: `sampan federation join CONTEXT` adds one."),
        },
    }
    Ok(())
}

/// Returns the objects of the hub on which the joining or leaving of a member depends.
fn parts_of(member: &str) -> [Key; 3] {
    [
        Key::new("managedclusters.federation.sampan", "", member),
        Key::new("deployments.apps", NAMESPACE, &worker_name(member)),
        Key::new(sampan_api::plugin::RESOURCE, "", PLUGIN),
    ]
}

/// Returns a client of the Kubernetes API of the cluster that the flags select.
async fn client(global: &Global) -> Result<Client> {
    let access = global.access()?;
    let endpoint = Endpoint {
        url: format!("https://{}", api_address(&global.session()?).await?),
        ca_pem: access.ca_pem,
        cert_pem: access.cert_pem,
        key_pem: access.key_pem,
        ..Endpoint::default()
    };
    Client::new(endpoint, global.request_timeout)
}

async fn join(args: JoinArgs, hub: Hub, global: &Global) -> Result<()> {
    let name = args.name.map_or_else(|| member_name(&args.member), Ok);
    let name = name.map_err(|problem| anyhow::anyhow!("{problem}: choose one with --name"))?;
    if global.namespace.is_some() {
        terminal::warn("--namespace does not limit a member: --namespaces does");
    }

    let member = if let Some(file) = &args.kubeconfig {
        Client::new(read_kubeconfig(file, Some(&args.member))?, global.request_timeout)?
    } else {
        let mut of_member = global.clone();
        of_member.context = Some(args.member);
        of_member.server = None;
        client(&of_member).await?
    };

    let settings = Registration {
        name: name.clone(),
        labels: args.label,
        address: args.address,
        proxy: args.proxy,
        period_seconds: args.period.map(|period| period.as_secs().max(1)),
        allow: args.allow,
        namespaces: args.namespaces.or(args.all_namespaces.then(Vec::new)),
    };
    let cluster = hub.prepare(&member, settings).await?;

    let is_first = hub.add_kinds().await?;
    let session = global.session()?;
    let spinner = progress::spinner("loading the controller");
    let loaded = CONTROLLER.load(&session).await;
    spinner.finish_and_clear();
    if loaded.is_err() && is_first {
        hub.remove_kinds().await;
    }
    loaded.context("cannot load the controller")?;

    let image = sampan_oci::artifact::builtin_name(sampan_addons::WORKER_IMAGE);
    let loaded = load_component(&image, sampan_addons::FEDERATION_WORKER, &session).await;
    loaded.context("cannot load the worker's image")?;

    let joining = hub.join(&member, &cluster, &image, args.timeout);
    sampan_health::explain(&parts_of(&name), &session, joining).await?;
    println!("managedcluster.federation.sampan/{name} joined");
    Ok(())
}

/// Names the parts that an upgrade of the binary has left at their version. Not every user may read them.
async fn warn_of_versions(hub: &Client, session: &Session) {
    let plugins = CONTROLLER.plugins_of_slot(session).await.unwrap_or_default();
    let is_outdated = |one: &Doc| {
        one.name() == PLUGIN && Plugin::new(&one.value).spec().mode() == "Active" && !CONTROLLER.is_current(one)
    };
    let controller = plugins.iter().any(is_outdated).then(|| "the controller".to_owned());
    let image = sampan_oci::artifact::builtin_name(sampan_addons::WORKER_IMAGE);
    let workers = outdated_workers(hub, &image).await.unwrap_or_default();
    let workers = workers.iter().map(|member| format!("the worker of {member}"));
    let parts = Vec::from_iter(controller.into_iter().chain(workers)).join(", ");
    if !parts.is_empty() {
        terminal::warn(&format!(
            "not of this sampan's version: {parts}. After an upgrade, repeat `sampan federation join CONTEXT` for each member"
        ));
    }
}

/// Returns true for a PropagationPolicy whose status is about earlier versions of its objects. The controller writes it again.
pub async fn is_behind_its_objects(policy: &Doc, session: &Session) -> bool {
    if api_version_of(&policy.value) != crate::federation::API_VERSION {
        return false;
    }
    for observed in PropagationPolicy::new(&policy.value).status().observed_objects() {
        let key = Key::new(observed.resource(), policy.namespace(), observed.name());
        match session.get(&key).await {
            Ok(object) if object.value[METADATA][ObjectMeta::GENERATION] != *observed.generation() => return true,
            Err(error) if is_not_found(&error) => return true,
            // The user need not have the right to read them.
            _ => {}
        }
    }
    false
}

async fn remove_controller(session: &Session) -> Result<()> {
    let mut client = session.plugins();
    if CONTROLLER
        .plugins_of_slot(session)
        .await?
        .iter()
        .any(|one| one.name() == PLUGIN)
    {
        let name = PLUGIN.to_owned();
        let request = RemovePluginRequest { name, force: true };
        session.once(client.remove(request)).await?;
    }
    Ok(())
}
