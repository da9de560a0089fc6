//! `create role`, `rolebinding`, `clusterrole`, `clusterrolebinding` and `token`.
use crate::{
    commands::{auth::resource_named, version::print, write_args::WriteArgs},
    targets,
};
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_api::{
    Key,
    rbac::{GROUP, ResourceAction, Rule},
    rpc, service_account,
    views::{ClusterRole, Role, TokenRequest, TokenRequestSpec},
};
use sampan_output::formats::Format;
use sampan_printers::age;
use sampan_session::Session;
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};

const VERSION: &str = "rbac.authorization.k8s.io/v1";

const ROLE_EXAMPLES: &str = "Examples:
  sampan create role reader --verb=get,list,watch --resource=pods,pods/log
  sampan create clusterrole scraper --verb=get --non-resource-url=/metrics";

const BINDING_EXAMPLES: &str = "Examples:
  sampan create rolebinding builder --clusterrole=edit --serviceaccount=team-a:builder
  sampan create clusterrolebinding ops --clusterrole=view --group=ops";

#[derive(Debug, Args)]
#[command(after_help = ROLE_EXAMPLES)]
pub struct RoleArgs {
    /// Name of the role
    name: String,
    /// Verbs that the role allows
    #[arg(long, value_delimiter = ',', required_unless_present = "aggregation_rule")]
    verb: Vec<String>,
    /// Resources that the verbs apply to, such as pods, pods/log or widgets.example.com
    #[arg(long, value_delimiter = ',', required_unless_present_any = ["non_resource_url", "aggregation_rule"])]
    resource: Vec<String>,
    /// Name of an object that the role is limited to; repeat the flag for several
    #[arg(long, value_name = "NAME", requires = "resource")]
    resource_name: Vec<String>,
    /// Paths that the verbs apply to, for a cluster role
    #[arg(long, value_name = "PATH", value_delimiter = ',')]
    non_resource_url: Vec<String>,
    /// Labels of the cluster roles that make up this cluster role
    #[arg(long, value_name = "KEY=VALUE,…", conflicts_with_all = ["verb", "resource", "non_resource_url"])]
    aggregation_rule: Option<String>,
    #[command(flatten)]
    pub write_flags: WriteArgs,
}

#[derive(Debug, Args)]
#[command(after_help = BINDING_EXAMPLES)]
pub struct BindingArgs {
    /// Name of the binding
    name: String,
    /// Cluster role to grant
    #[arg(long, value_name = "NAME", required_unless_present = "role")]
    clusterrole: Option<String>,
    /// Role to grant, for a role binding
    #[arg(long, value_name = "NAME", conflicts_with = "clusterrole")]
    role: Option<String>,
    /// User who gets the role; repeat the flag for several
    #[arg(long)]
    user: Vec<String>,
    /// Group that gets the role; repeat the flag for several
    #[arg(long)]
    group: Vec<String>,
    /// Service account that gets the role; repeat the flag for several
    #[arg(long, value_name = "NAMESPACE:NAME")]
    serviceaccount: Vec<String>,
    #[command(flatten)]
    pub write_flags: WriteArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan create token builder --duration=10m")]
pub struct TokenArgs {
    /// Name of the service account
    name: String,
    /// Recipient that the token is meant for; repeat the flag for several [default: the cluster's API]
    #[arg(long)]
    audience: Vec<String>,
    /// Lifetime of the token, at least 10m [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = age::parse_duration)]
    duration: Option<Duration>,
    /// Kind of the object to bind the token to; deleting that object invalidates the token
    #[arg(long, value_name = "KIND", value_parser = ["Pod", "Secret", "Node"], requires = "bound_object_name")]
    bound_object_kind: Option<String>,
    /// Name of that object
    #[arg(long, value_name = "NAME", requires = "bound_object_kind")]
    bound_object_name: Option<String>,
    /// Uid that the object must have
    #[arg(long, value_name = "UID", requires = "bound_object_kind")]
    bound_object_uid: Option<String>,
    /// Output format of the whole TokenRequest: yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

/// Returns a Role or a ClusterRole, with one rule for each API group.
pub fn role(kind: &str, args: &RoleArgs) -> Result<Value> {
    if kind == "Role" && (args.aggregation_rule.is_some() || !args.non_resource_url.is_empty()) {
        bail!("--non-resource-url and --aggregation-rule need a cluster role: use `sampan create clusterrole`");
    }
    let mut role = json!({"apiVersion": VERSION, "kind": kind, "metadata": {"name": args.name}});
    if let Some(labels) = &args.aggregation_rule {
        role[ClusterRole::AGGREGATION_RULE] =
            json!({"clusterRoleSelectors": [{"matchLabels": targets::pairs(labels)?}]});
        return Ok(role);
    }

    let mut by_group: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for given in &args.resource {
        let (resource, subresource) = given.split_once('/').unwrap_or((given, ""));
        let key = Key::new(&resource_named(resource)?.0, "", "");
        let on = ResourceAction {
            subresource,
            ..ResourceAction::on("", &key)
        };
        // As in kubectl, `*` alone is about the core group, and `*.*` about all.
        let group = if resource == "*" { "" } else { on.group };
        by_group
            .entry(group.to_owned())
            .or_default()
            .push(on.with_subresource());
    }

    let on_objects = by_group.into_iter().map(|(group, resources)| Rule {
        verbs: args.verb.clone(),
        api_groups: vec![group],
        resources,
        resource_names: args.resource_name.clone(),
        paths: Vec::new(),
    });
    let on_paths = Rule {
        verbs: args.verb.clone(),
        paths: args.non_resource_url.clone(),
        ..Rule::default()
    };
    role[Role::RULES] = json!(Vec::from_iter(
        on_objects.chain(Some(on_paths).filter(|rule| !rule.paths.is_empty()))
    ));
    Ok(role)
}

/// Returns a RoleBinding or a ClusterRoleBinding.
pub fn binding(kind: &str, args: &BindingArgs) -> Result<Value> {
    let reference = |kind: &str, name: &String| json!({"apiGroup": GROUP, "kind": kind, "name": name});
    let role = match (&args.clusterrole, &args.role) {
        (Some(name), _) => reference("ClusterRole", name),
        (None, Some(name)) if kind == "RoleBinding" => reference("Role", name),
        _ => bail!("a cluster role binding grants a cluster role: specify --clusterrole"),
    };
    let mut subjects = Vec::from_iter(args.user.iter().map(|name| reference("User", name)));
    subjects.extend(args.group.iter().map(|name| reference("Group", name)));
    for account in &args.serviceaccount {
        let parts = account
            .split_once(':')
            .filter(|(namespace, name)| !namespace.is_empty() && !name.is_empty());
        let (namespace, name) =
            parts.with_context(|| format!("--serviceaccount {account}: expected NAMESPACE:NAME"))?;
        subjects.push(json!({"kind": "ServiceAccount", "name": name, "namespace": namespace}));
    }
    Ok(
        json!({"apiVersion": VERSION, "kind": kind, "metadata": {"name": args.name}, "roleRef": role, "subjects": subjects}),
    )
}

/// Requests a token, and prints it.
pub async fn token(args: &TokenArgs, session: &Session) -> Result<()> {
    let seconds = args.duration.map(|duration| duration.as_secs());
    let mut spec = json!({"audiences": args.audience, "expirationSeconds": seconds});
    if let Some(kind) = &args.bound_object_kind {
        spec[TokenRequestSpec::BOUND_OBJECT_REF] =
            json!({"apiVersion": "v1", "kind": kind, "name": args.bound_object_name, "uid": args.bound_object_uid});
    }

    let request = rpc::CreateRequest {
        json: json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec})
            .to_string()
            .into(),
        subresource: "token".to_owned(),
        key: Some((&Key::new(service_account::RESOURCE, &session.namespace, &args.name)).into()),
        ..rpc::CreateRequest::default()
    };
    let answer = session.evaluate(request).await?;
    print(args.output.as_ref(), &answer, || {
        format!("{}\n", TokenRequest::new(&answer).status().token())
    })
}
