//! `certificate approve` and `certificate deny`: decide about CertificateSigningRequests.
use crate::{
    any_object::STATUS,
    commands::write_args::WriteArgs,
    targets::{self, kind},
};
use anyhow::Result;
use clap::Args;
use sampan_api::{
    rpc::{PatchRequest, PatchType, ReplaceRequest},
    views::{CertificateSigningRequest, CertificateSigningRequestStatus},
};
use sampan_manifests::doc::Doc;
use sampan_session::{
    Session,
    failure::{self, ErrorTracker},
};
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

    let known = CertificateSigningRequest::new(&doc.value).status().conditions();
    let mut conditions = known.as_slice().to_vec();
    if !known.iter().any(|one| one.type_() == condition) {
        conditions.push(json!({"type": condition, "status": "True", "reason": format!("Sampan{condition}")}));
    }

    let request = PatchRequest {
        r#type: PatchType::Merge.into(),
        patch: json!({"status": {"conditions": conditions}}).to_string().into(),
        expect: doc.revision(),
        subresource: "approval".to_owned(),
        ..PatchRequest::default()
    };
    let written = match write_flags.patch(&doc, request, session).await {
        // The roles that are written for kubectl allow `update`.
        Err(error) if failure::is_forbidden(&error) => {
            let mut value = doc.value.clone();
            value[STATUS][CertificateSigningRequestStatus::CONDITIONS] = conditions.into();
            let request = ReplaceRequest {
                key: Some((&doc.key()).into()),
                subresource: "approval".to_owned(),
                json: value.to_string().into(),
                dry_run: write_flags.on_server(),
                ..ReplaceRequest::default()
            };
            let response = session.once(session.objects().replace(request)).await?;
            response.object.as_ref().map(Doc::from_message).transpose()?
        }
        patched => patched?.object,
    };
    write_flags.print_result(written.as_ref().unwrap_or(&doc), &condition.to_lowercase())
}
