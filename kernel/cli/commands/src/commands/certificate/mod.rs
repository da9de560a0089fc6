//! `certificate`: lists, issues, renews and revokes certificates, and decides about requests for them.
mod decide;
mod issue;
mod renew;
mod revoke;
mod rotate_authority;
mod rows;

use crate::{Binary, commands::version};
use anyhow::Result;
use clap::{Args, Subcommand};
use decide::DecideArgs;
use jiff::Timestamp;
use renew::RenewArgs;
use rows::Row;
use sampan_api::{Reason, rpc};
use sampan_output::{formats::Format, terminal};
use sampan_session::{ContextCertificate, Global, Session, failure};
use serde_json::json;

const EXAMPLES: &str = "Examples:
  sampan certificate list
  sampan certificate show
  sampan certificate issue anna -o anna.yaml
  sampan certificate revoke anna
  sampan certificate renew                # the certificate of the current context
  sampan certificate renew node/n1        # now, and not when it is due";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CertificateArgs {
    #[command(subcommand)]
    what: CertificateCommand,
}

#[derive(Debug, Subcommand)]
enum CertificateCommand {
    /// List the certificates of the cluster and of the current context
    #[command(visible_alias = "ls", after_help = "Example:\n  sampan certificate list -o wide")]
    List(OutputArgs),
    /// Show the certificate of the context
    #[command(after_help = "Example:\n  sampan certificate show --context lab -o json")]
    Show(OutputArgs),
    /// Issue a certificate for an administrator with a name
    Issue(issue::IssueArgs),
    /// Revoke the certificates of a user, or one certificate with its renewals
    Revoke(revoke::RevokeArgs),
    /// Renew the certificate of the context, of a server or of a node
    Renew(RenewArgs),
    /// Replace the cluster's certificate authority and the key of tokens, while pods run on
    RotateAuthority(rotate_authority::RotateAuthorityArgs),
    /// Approve certificate signing requests
    #[command(after_help = "Example:\n  sampan certificate approve anna")]
    Approve(DecideArgs),
    /// Deny certificate signing requests
    #[command(after_help = "Example:\n  sampan certificate deny anna")]
    Deny(DecideArgs),
}

#[derive(Debug, Args)]
struct OutputArgs {
    /// Output format: wide, yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

/// # Errors
/// If the server refuses the request, or the context's certificate is invalid.
pub async fn run(args: CertificateArgs, global: &Global, binary: &dyn Binary) -> Result<()> {
    match args.what {
        CertificateCommand::List(args) => list(args.output, &global.session()?).await,
        CertificateCommand::Show(args) => show(args.output.as_ref(), &ContextCertificate::of(&global.access()?)?),
        CertificateCommand::Issue(args) => issue::run(args, global).await,
        CertificateCommand::Revoke(args) => revoke::run(args, &global.session()?).await,
        CertificateCommand::Renew(args) => renew::run(args, global, binary).await,
        CertificateCommand::RotateAuthority(args) => rotate_authority::run(args, global).await,
        CertificateCommand::Approve(args) => decide::run(args, "Approved", &global.session()?).await,
        CertificateCommand::Deny(args) => decide::run(args, "Denied", &global.session()?).await,
    }
}

async fn list(output: Option<Format>, session: &Session) -> Result<()> {
    let request = rpc::ListCertificatesRequest {};
    let found = session
        .retry(|| async { session.certificates().list(request).await })
        .await;
    let mut rows = match found {
        Ok(found) => found.certificates.into_iter().map(Row::of).collect(),
        // Users without the permission to list all certificates still see their own.
        Err(error) if failure::reason(&error) == Some(Reason::Forbidden) => {
            terminal::warn(&failure::words(&error));
            Vec::new()
        }
        Err(error) => return Err(error),
    };
    rows.push(Row::of_context(session.certificate()));

    let now = Timestamp::now();
    match &output {
        None | Some(Format::Wide) => {
            print!("{}", rows::table(&rows, output.is_some(), now));
            for row in rows.iter().filter(|row| !row.problem.is_empty()) {
                terminal::warn(&row.problem);
            }
            Ok(())
        }
        other => {
            let all: Vec<_> = rows.iter().map(Row::value).collect();
            version::print(other.as_ref(), &json!({"certificates": all}), String::new)
        }
    }
}

fn show(output: Option<&Format>, shown: &ContextCertificate) -> Result<()> {
    let row = Row::of_context(shown);
    let wide = Some(&Format::Wide);
    let output = output.filter(|_| output != wide);
    version::print(output, &row.value(), || rows::page(&row, Timestamp::now()))
}
