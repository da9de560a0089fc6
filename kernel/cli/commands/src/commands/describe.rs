//! `describe`: shows objects in detail, with their events.
use crate::targets::{self, Scope, TargetArgs};
use anyhow::Result;
use clap::Args;
use sampan_api::{
    Key, rpc,
    views::{Event, HTTPIngressPath, Ingress},
};
use sampan_kinds::namespace::LEASE_NAMESPACE;
use sampan_manifests::doc::Doc;
use sampan_output::{describe::Related, terminal};
use sampan_printers::Moment;
use sampan_session::{
    Session,
    failure::{self, ErrorTracker},
};
use std::collections::BTreeSet;

const EXAMPLES: &str = "Examples:
  sampan describe deploy/web
  sampan describe pod web-6d4c      # all pods with this name prefix
  sampan describe pods -l app=web
  sampan describe node";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DescribeArgs {
    #[command(flatten)]
    which: TargetArgs,
    /// Describe the requested objects across all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Display events related to the described object
    #[arg(long, default_value_t = true, num_args = 0..=1, require_equals = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    show_events: bool,
}

pub async fn run(args: DescribeArgs, session: &Session) -> Result<()> {
    args.which.check_names(args.all_namespaces, false)?;
    let scope = args.which.scope(args.all_namespaces);
    scope.check()?;

    let mut errors = ErrorTracker::default();
    let mut docs = Vec::new();
    let targets = args.which.targets(session)?;
    let is_in_namespace = !args.all_namespaces && targets.iter().any(|(target, _)| target.kind.namespaced);
    for (target, namespace) in targets {
        match &target.name {
            Some(name) => match session.get(&targets::key(target.kind, &namespace, name)).await {
                Ok(doc) => docs.push(doc),
                Err(error) if failure::is_not_found(&error) => {
                    let mut alike = Scope::default().list(target.kind, session).await?;
                    alike.retain(|doc| doc.name().starts_with(name.as_str()));
                    if alike.is_empty() {
                        errors.fail(&error);
                    }
                    docs.extend(alike);
                }
                Err(error) => errors.fail(&error),
            },
            None => docs.extend(scope.list(target.kind, session).await?),
        }
    }
    if docs.is_empty() && !errors.failed() {
        terminal::note_no_resources(is_in_namespace.then_some(session.namespace.as_str()));
    }

    for (index, doc) in docs.iter().enumerate() {
        if index > 0 {
            println!("\n");
        }
        let related = related(doc, args.show_events, session).await?;
        let shown = doc.clone().with_policy_annotation();
        print!("{}", sampan_output::describe::describe(&shown, &related, Moment::now()));
    }
    errors.finish()
}

/// Reads related objects, and notes the resources that the user may not read. A description does without them.
struct Reader<'a> {
    session: &'a Session,
    forbidden: Vec<&'static str>,
}

impl Reader<'_> {
    async fn list(&mut self, resource: &'static str, selection: rpc::Selection) -> Result<Vec<Doc>> {
        let selection = rpc::Selection {
            resource: resource.to_owned(),
            ..selection
        };
        match self.session.list(&selection).await {
            Err(error) if failure::is_forbidden(&error) => {
                self.forbidden.push(resource);
                Ok(Vec::new())
            }
            listed => Ok(listed?.objects),
        }
    }

    async fn get(&mut self, resource: &'static str, namespace: &str, name: &str) -> Result<Option<Doc>> {
        match self.session.find(&Key::new(resource, namespace, name)).await {
            Err(error) if failure::is_forbidden(&error) => {
                self.forbidden.push(resource);
                Ok(None)
            }
            found => found,
        }
    }
}

/// Returns the names of the Services behind an Ingress.
fn backends(ingress: &Doc) -> BTreeSet<&str> {
    let spec = Ingress::new(&ingress.value).spec();
    let paths = spec.rules().iter().flat_map(|rule| rule.http().paths());
    let backends = paths.map(HTTPIngressPath::backend).chain([spec.default_backend()]);

    let mut names = BTreeSet::from_iter(backends.map(|backend| backend.service().name()));
    names.remove("");
    names
}

/// Gets the related objects of an object.
pub async fn related(doc: &Doc, events: bool, session: &Session) -> Result<Related> {
    let mut reader = Reader {
        session,
        forbidden: Vec::new(),
    };
    let mut related = related_by_kind(doc, &mut reader).await?;

    if events {
        let about = super::events::selection(doc.kind, doc.namespace(), doc.name());
        let mut found = reader.list("events", about).await?;
        // Excludes events of earlier objects with the same name. Programs on a node give its name as its UID.
        found.retain(|event| ["", doc.uid(), doc.name()].contains(&Event::new(&event.value).involved_object().uid()));
        related.events = (!reader.forbidden.contains(&"events")).then_some(found);
    }

    reader.forbidden.dedup();
    related.forbidden = reader.forbidden;
    Ok(related)
}

/// Gets the objects that the description of a kind shows, apart from events.
async fn related_by_kind(doc: &Doc, reader: &mut Reader<'_>) -> Result<Related> {
    const SLICES: &str = "endpointslices.discovery.k8s.io";
    let all = || rpc::Selection::within("", doc.namespace());
    let owned = |other: &Doc| other.is_owned_by(doc);

    let mut related = Related::default();
    match doc.built_in_kind() {
        "ReplicaSet" | "ReplicationController" | "StatefulSet" | "DaemonSet" | "Job" => {
            related.pods = reader.list("pods", all()).await?;
            related.pods.retain(owned);
        }
        "Deployment" => {
            related.sets = reader.list("replicasets.apps", all()).await?;
            related.sets.retain(owned);
        }
        "Service" => {
            let own = all().with_labels(format!("kubernetes.io/service-name={}", doc.name()));
            related.slices = reader.list(SLICES, own).await?;
        }
        "Ingress" => {
            for name in backends(doc) {
                related
                    .services
                    .extend(reader.get("services", doc.namespace(), name).await?);
            }
            related.slices = reader.list(SLICES, all()).await?;
        }
        "PersistentVolumeClaim" => {
            related.pods = reader
                .list("pods", all().with_fields("spec.hasClaims=true".to_owned()))
                .await?;
        }
        "Node" => {
            let on_node = || all().with_fields(format!("spec.nodeName={}", doc.name()));
            related.pods = reader.list("pods", on_node()).await?;
            related.resource_slices = reader.list("resourceslices.resource.k8s.io", on_node()).await?;
            related.lease = reader
                .get("leases.coordination.k8s.io", LEASE_NAMESPACE, doc.name())
                .await?;
        }
        "ServiceAccount" => related.secrets = reader.list("secrets", all()).await?,
        "Namespace" => {
            for resource in ["resourcequotas", "limitranges"] {
                related
                    .limits
                    .extend(reader.list(resource, rpc::Selection::within("", doc.name())).await?);
            }
        }
        _ => {}
    }
    Ok(related)
}
