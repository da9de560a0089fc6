//! `auth`: shows who the user is, and asks the servers what the user may do.
use crate::{
    commands::version::print,
    failure,
    print::{Format, Table},
    session::{Session, commit_request},
    targets,
};
use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use sampan_api::{
    Key, KindInfo, Reason,
    rpc::{self, write::Operation},
};
use serde_json::json;
use std::process::ExitCode;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  sampan auth whoami\n  sampan auth can-i delete pods")]
pub struct AuthArgs {
    #[command(subcommand)]
    what: AuthCommand,
}

#[derive(Debug, Subcommand)]
enum AuthCommand {
    /// Show the user and the groups of the context's certificate
    #[command(after_help = "Example:\n  sampan auth whoami -o json")]
    Whoami {
        /// Output format: yaml, json, jsonpath=…
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
    /// Check whether an action is allowed; ends with 1 if it is not
    CanI(CanIArgs),
}

/// Verbs that `*` stands for.
const VERBS: [&str; 7] = ["get", "list", "watch", "create", "update", "patch", "delete"];

/// Name in the requests of checks that are about no particular object.
const ANY: &str = "can-i";

const CAN_I_EXAMPLES: &str = "Examples:
  sampan auth can-i create deployments
  sampan auth can-i delete pod/web-0 -n team-a
  sampan auth can-i '*' '*' --quiet && echo an administrator";

#[derive(Debug, Args)]
#[command(after_help = CAN_I_EXAMPLES)]
struct CanIArgs {
    /// Action to check; * stands for all
    #[arg(value_parser = ["get", "list", "watch", "create", "update", "patch", "delete", "*"])]
    verb: String,
    /// Type of the resource, or one resource; * stands for all
    #[arg(value_name = "TYPE[/NAME]")]
    resource: String,
    /// Check the action in all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Print nothing: the exit code is the answer
    #[arg(short = 'q', long)]
    quiet: bool,
}

pub async fn run(args: AuthArgs, session: &Session) -> Result<ExitCode> {
    match args.what {
        AuthCommand::Whoami { output } => {
            whoami(output.as_ref(), session)?;
            Ok(ExitCode::SUCCESS)
        }
        AuthCommand::CanI(args) => can_i(&args, session).await,
    }
}

/// Prints the identity in the client certificate, which is the one that servers see.
fn whoami(output: Option<&Format>, session: &Session) -> Result<()> {
    let certificate = &session.certificate().certificate;
    let (user, groups) = (&certificate.user, &certificate.groups);
    let value = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview",
        "status": {"userInfo": {"username": user, "groups": groups}}});
    print(output, &value, || {
        let mut table = Table::new(["ATTRIBUTE", "VALUE"]);
        table.row(["Username", user]);
        table.row(["Groups", &format!("[{}]", groups.join(" "))]);
        table.to_text(true)
    })
}

async fn can_i(args: &CanIArgs, session: &Session) -> Result<ExitCode> {
    let refusal = refusal(args, session).await?;
    match &refusal {
        _ if args.quiet => {}
        None => println!("yes"),
        Some(reason) => println!("no - {reason}"),
    }
    Ok(if refusal.is_none() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Returns why a server refuses the action, or None if it allows it.
async fn refusal(args: &CanIArgs, session: &Session) -> Result<Option<String>> {
    if args.resource == "*" {
        return refused(list("*", "", session).await);
    }
    let named = targets::parse(std::slice::from_ref(&args.resource))?;
    let [target] = named.as_slice() else {
        bail!(
            "cannot check several types at once: specify one of \"{}\"",
            args.resource
        );
    };
    let is_everywhere = args.all_namespaces || !target.kind.namespaced;
    let namespace = if is_everywhere { "" } else { session.namespace.as_str() };
    let key = Key::new(target.kind.resource, namespace, target.name.as_deref().unwrap_or(ANY));
    for verb in VERBS {
        if (args.verb == verb || args.verb == "*")
            && let Some(reason) = refused(attempt(verb, target.kind, &key, session).await)?
        {
            return Ok(Some(reason));
        }
    }
    Ok(None)
}

/// Sends a request that needs the right to an action, and changes nothing. Servers check the rights before anything
/// else that such a request can fail for.
async fn attempt(verb: &str, kind: &KindInfo, key: &Key, session: &Session) -> Result<()> {
    match verb {
        "get" => session.get(key).await.map(drop),
        "list" | "watch" => list(kind.resource, &key.namespace, session).await,
        "patch" => {
            let request = rpc::PatchRequest {
                key: Some(key.into()),
                r#type: rpc::PatchType::Merge.into(),
                patch: "{}".into(),
                dry_run: true,
                ..rpc::PatchRequest::default()
            };
            session.patch(request).await.map(drop)
        }
        "delete" => {
            let request = rpc::DeleteRequest {
                key: Some(key.into()),
                dry_run: true,
                ..rpc::DeleteRequest::default()
            };
            session.delete(request).await.map(drop)
        }
        // Both have a dry run, too, but that checks the whole object first.
        _ => {
            let write = invalid_write(verb, kind, key);
            // It has an idempotency key, with which the error of the plan is that of the call.
            let request = commit_request(vec![rpc::Plan { writes: vec![write] }]);
            session
                .once(async { session.objects().commit(request).await })
                .await
                .map(drop)
        }
    }
}

/// Returns a write that servers always refuse, because of its label.
fn invalid_write(verb: &str, kind: &KindInfo, key: &Key) -> rpc::Write {
    let metadata = json!({"labels": {"?": "?"}});
    let object = json!({"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata});
    let object = object.to_string().into();
    let operation = if verb == "create" {
        Operation::Create(object)
    } else {
        Operation::Replace(object)
    };
    rpc::Write {
        key: Some(key.into()),
        operation: Some(operation),
        expect: 0,
    }
}

async fn list(resource: &str, namespace: &str, session: &Session) -> Result<()> {
    let selection = rpc::Selection {
        resource: resource.to_owned(),
        namespace: namespace.to_owned(),
        ..rpc::Selection::default()
    };
    let request = rpc::ListRequest {
        selection: Some(selection),
        limit: 1,
        ..rpc::ListRequest::default()
    };
    session
        .retry(|| async { session.objects().list(request.clone()).await })
        .await
        .map(drop)
}

/// Returns the reason if a server has refused a request because of the user's rights.
fn refused(result: Result<()>) -> Result<Option<String>> {
    let Err(error) = result else { return Ok(None) };
    match failure::reason(&error) {
        Some(Reason::Forbidden) => Ok(Some(error.to_string())),
        Some(Reason::NotFound | Reason::Invalid | Reason::BadRequest) => Ok(None),
        _ => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{ApiError, kinds};

    #[test]
    fn only_a_lack_of_rights_is_an_answer() {
        let of = |reason: Reason| refused(Err(ApiError::new(reason, "why").into()));
        assert_eq!(of(Reason::Forbidden).unwrap().as_deref(), Some("why"));
        assert_eq!(of(Reason::Invalid).unwrap(), None);
        assert!(of(Reason::Unavailable).is_err());
        assert_eq!(refused(Ok(())).unwrap(), None);
    }

    /// If a server accepted such an object, `can-i create` would create it.
    #[test]
    fn no_kind_accepts_the_write_that_checks_the_rights() {
        for kind in kinds::all() {
            for verb in ["create", "update"] {
                let write = invalid_write(verb, kind, &Key::new(kind.resource, "default", ANY));
                let Some(Operation::Create(json) | Operation::Replace(json)) = write.operation else {
                    panic!("{verb}");
                };
                let mut object: serde_json::Value = serde_json::from_slice(&json).unwrap();
                object["metadata"]["name"] = ANY.into();
                let error = sampan_api::validate::manifest(object.to_string().as_bytes()).unwrap_err();
                assert_eq!(error.reason, Reason::Invalid, "{}: {error}", kind.kind);
            }
        }
    }
}
