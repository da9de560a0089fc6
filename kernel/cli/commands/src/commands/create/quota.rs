//! `create quota`.
use super::WriteArgs;
use anyhow::{Context, Result};
use clap::Args;
use sampan_api::views::ResourceQuotaSpec;
use serde_json::{Value, json};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan create quota team --hard=pods=10,requests.memory=4Gi")]
pub struct QuotaArgs {
    /// Name of the quota
    name: String,
    /// The limits, separated by commas
    #[arg(long, value_name = "NAME=QUANTITY", value_delimiter = ',')]
    hard: Vec<String>,
    /// Count only the pods that are in all of these scopes, such as BestEffort
    #[arg(long, value_delimiter = ',')]
    scopes: Vec<String>,
    #[command(flatten)]
    pub write_flags: WriteArgs,
}

pub fn quota(args: &QuotaArgs) -> Result<Value> {
    let mut spec = json!({});
    for limit in &args.hard {
        let (name, quantity) = limit
            .split_once('=')
            .with_context(|| format!("--hard: \"{limit}\" is not NAME=QUANTITY"))?;
        spec[ResourceQuotaSpec::HARD][name] = json!(quantity);
    }
    if !args.scopes.is_empty() {
        spec[ResourceQuotaSpec::SCOPES] = json!(args.scopes);
    }
    Ok(json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": args.name}, "spec": spec}))
}
