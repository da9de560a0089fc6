//! `certificate approve` and `certificate deny`: decide about CertificateSigningRequests.
use crate::{
    commands::write_args::WriteArgs,
    targets::{self, kind},
};
use anyhow::Result;
use clap::Args;
use sampan_api::rpc::{PatchRequest, PatchType};
use sampan_session::{Session, failure::ErrorTracker};
use serde_json::json;

#[derive(Debug, Args)]
pub struct DecideArgs {
    /// Names of the CertificateSigningRequests
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    #[command(flatten)]
    write_flags: WriteArgs,
}

/// Adds the condition `Approved` or `Denied` to each request.
pub async fn run(args: DecideArgs, condition: &str, session: &Session) -> Result<()> {
    let mut errors = ErrorTracker::default();
    for name in &args.names {
        errors.note(decide(name, condition, &args.write_flags, session).await);
    }
    errors.finish()
}

async fn decide(name: &str, condition: &str, write_flags: &WriteArgs, session: &Session) -> Result<()> {
    let name = name.rsplit('/').next().unwrap_or(name);
    let doc = session.get(&targets::key(kind("csr")?, "", name)).await?;
    let mut conditions = doc.at("/status/conditions").as_array().cloned().unwrap_or_default();
    if !conditions.iter().any(|known| known["type"] == condition) {
        conditions.push(json!({"type": condition, "status": "True", "reason": format!("Sampan{condition}")}));
    }
    let request = PatchRequest {
        r#type: PatchType::Merge.into(),
        patch: json!({"status": {"conditions": conditions}}).to_string().into(),
        expect: doc.revision(),
        subresource: "approval".to_owned(),
        ..PatchRequest::default()
    };
    let written = write_flags.patch(&doc, request, session).await?;
    write_flags.print_result(written.object.as_ref().unwrap_or(&doc), &condition.to_lowercase())
}
