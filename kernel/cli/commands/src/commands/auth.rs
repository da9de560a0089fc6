//! `auth`: asks the servers who the user is, and what the user may do.
use crate::{commands::version::print, targets};
use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use sampan_api::{
    Key,
    rbac::{ALL, ResourceAction},
    rpc,
    views::{
        List, SelfSubjectAccessReview, SelfSubjectReview, SelfSubjectRulesReview, SubjectRulesReviewStatus, UserInfo,
    },
};
use sampan_output::{
    Table,
    describe::{RULE_HEADERS, bracketed, rule_rows},
    formats::Format,
    terminal,
};
use sampan_session::Session;
use serde_json::{Value, json};
use std::process::ExitCode;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  sampan auth whoami\n  sampan auth can-i delete pods")]
pub struct AuthArgs {
    #[command(subcommand)]
    what: AuthCommand,
}

#[derive(Debug, Subcommand)]
enum AuthCommand {
    /// Show the user and the groups that the servers see
    #[command(after_help = "Example:\n  sampan auth whoami -o json")]
    Whoami {
        /// Output format: yaml, json, jsonpath=…
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
    /// Check whether an action is allowed; the exit code is 1 if it is not
    CanI(CanIArgs),
}

const CAN_I_EXAMPLES: &str = "Examples:
  sampan auth can-i create deployments
  sampan auth can-i delete pod/web-0 -n team-a --as anna
  sampan auth can-i get pods --subresource log
  sampan auth can-i get /metrics
  sampan auth can-i --list --as system:serviceaccount:team-a:builder
  sampan auth can-i '*' '*' --quiet && echo an administrator";

#[derive(Debug, Args)]
#[command(after_help = CAN_I_EXAMPLES)]
struct CanIArgs {
    /// Action to check, such as get, list, create, patch or delete; * stands for all
    #[arg(required_unless_present = "list")]
    verb: Option<String>,
    /// Type of the resource, one resource, or the path of a URL; * stands for all
    #[arg(value_name = "TYPE[/NAME]", required_unless_present = "list")]
    resource: Option<String>,
    /// Subresource, such as log or scale
    #[arg(long, value_name = "NAME")]
    subresource: Option<String>,
    /// List all that is allowed in the namespace
    #[arg(long, conflicts_with_all = ["verb", "subresource", "all_namespaces", "quiet"])]
    list: bool,
    /// Check the action in all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Print nothing: the exit code is the answer
    #[arg(short = 'q', long)]
    quiet: bool,
}

pub async fn run(args: AuthArgs, session: &Session) -> Result<ExitCode> {
    match args.what {
        AuthCommand::Whoami { output } => whoami(output.as_ref(), session).await?,
        AuthCommand::CanI(args) if args.list => list_rules(session).await?,
        AuthCommand::CanI(args) => return can_i(&args, session).await,
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns a review with its status.
async fn review(review: &Value, session: &Session) -> Result<Value> {
    let request = rpc::CreateRequest {
        json: review.to_string().into(),
        ..rpc::CreateRequest::default()
    };
    session.evaluate(request).await
}

async fn whoami(output: Option<&Format>, session: &Session) -> Result<()> {
    let question = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
    let value = review(&question, session).await?;
    print(output, &value, || {
        let user = SelfSubjectReview::new(&value).status().user_info();
        let shown = |texts: List<'_, &str>| bracketed(texts.iter().map(str::to_owned));

        let mut table = Table::new(["ATTRIBUTE", "VALUE"]);
        table.row(["Username", user.username()]);
        if user.has(UserInfo::UID) {
            table.row(["UID", user.uid()]);
        }
        table.row(["Groups".to_owned(), shown(user.groups())]);
        for (key, values) in user.extra().iter() {
            table.row([format!("Extra: {key}"), shown(values)]);
        }
        table.to_text(true)
    })
}

/// Returns the full name of a resource, and whether it has namespaces. Roles may name resources that the cluster lacks, such as
/// `users`, or those of a CustomResourceDefinition to come; the latter need their group.
///
/// # Errors
/// For an unknown name without a group.
pub fn resource_named(name: &str) -> Result<(String, bool)> {
    match targets::kind(name) {
        Ok(kind) => Ok((kind.resource.to_owned(), kind.namespaced)),
        Err(_) if name == ALL || name.contains('.') => Ok((name.to_owned(), true)),
        Err(_) if matches!(name, "users" | "groups") => Ok((name.to_owned(), false)),
        Err(error) => Err(error),
    }
}

async fn can_i(args: &CanIArgs, session: &Session) -> Result<ExitCode> {
    let verb = args.verb.as_deref().unwrap_or_default();
    let target = args.resource.as_deref().unwrap_or_default();
    let spec = if target.starts_with('/') {
        if args.subresource.is_some() {
            bail!("a URL has no subresources: leave out --subresource");
        }
        json!({"nonResourceAttributes": {"verb": verb, "path": target}})
    } else {
        let (resource, name) = target.split_once('/').unwrap_or((target, ""));
        let (resource, namespaced) = resource_named(resource)?;
        let namespace = match resource.as_str() {
            "namespaces" if !matches!(verb, "create" | "list" | "watch") => name,
            _ if namespaced && !args.all_namespaces => &session.namespace,
            _ => "",
        };
        let key = Key::new(&resource, namespace, name);
        let on = ResourceAction::on(verb, &key);
        json!({"resourceAttributes": {"verb": verb, "group": on.group, "resource": on.resource,
            "subresource": args.subresource, "namespace": namespace, "name": name}})
    };

    let asked = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": spec});
    let answer = review(&asked, session).await?;
    let status = SelfSubjectAccessReview::new(&answer).status();

    let is_allowed = status.allowed();
    match status.reason() {
        _ if args.quiet => {}
        _ if is_allowed => println!("yes"),
        "" => println!("no"),
        reason => println!("no - {reason}"),
    }
    Ok(if is_allowed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

async fn list_rules(session: &Session) -> Result<()> {
    let spec = json!({"namespace": session.namespace});
    let asked = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectRulesReview", "spec": spec});
    let answer = review(&asked, session).await?;
    let status = SelfSubjectRulesReview::new(&answer).status();
    if status.has(SubjectRulesReviewStatus::EVALUATION_ERROR) {
        terminal::warn(&format!("the list is incomplete: {}", status.evaluation_error()));
    }

    let rules = status
        .resource_rules()
        .as_slice()
        .iter()
        .chain(status.non_resource_rules().as_slice());
    let mut table = Table::new(RULE_HEADERS);
    for row in rule_rows(rules) {
        table.row(row);
    }
    print!("{}", table.to_text(true));
    Ok(())
}
