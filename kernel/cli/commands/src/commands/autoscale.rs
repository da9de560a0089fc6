//! `autoscale`: creates a HorizontalPodAutoscaler for a workload.
use super::{create, write_args::WriteArgs};
use anyhow::{Result, bail};
use clap::{Args, value_parser};
use sampan_api::{quantity, views::HorizontalPodAutoscalerSpec};
use sampan_kinds::horizontal_pod_autoscaler::SCALABLE;
use sampan_manifests::{doc::Doc, manifest::Files};
use sampan_session::Session;
use serde_json::{Value, json};

const EXAMPLES: &str = "Examples:
  sampan autoscale deployment web --min=2 --max=10
  sampan autoscale deploy/web --max=5 --cpu=60% --memory=200Mi
  sampan autoscale -f web.yaml --max=5 --cpu=500m --dry-run=client -o yaml";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct AutoscaleArgs {
    /// A deployment, replica set, stateful set or replication controller, as TYPE NAME or TYPE/NAME
    #[arg(value_name = "TYPE[/NAME]")]
    args: Vec<String>,
    #[command(flatten)]
    files: Files,
    #[command(flatten)]
    autoscaler: AutoscalerFlags,
    #[command(flatten)]
    write_flags: WriteArgs,
}

/// Fields of the new autoscaler.
#[derive(Debug, Args)]
struct AutoscalerFlags {
    /// Fewest replicas [default: 1]
    #[arg(long, value_name = "NUMBER")]
    min: Option<i32>,
    /// Most replicas
    #[arg(long, value_name = "NUMBER", value_parser = value_parser!(i32).range(1..))]
    max: i32,
    /// Target average CPU usage per pod: a percentage of its request (60%) or a quantity (500m; a plain number means
    /// millicores) [default: 80%, unless --memory is given]
    #[arg(long, value_name = "TARGET", value_parser = |text: &str| target(text, "m"))]
    cpu: Option<Value>,
    /// The same as --cpu=NUMBER%
    #[arg(long, value_name = "NUMBER", conflicts_with = "cpu", value_parser = utilization)]
    cpu_percent: Option<Value>,
    /// Target average memory usage per pod: a percentage of its request (60%) or a quantity (1Gi; a plain number means Mi)
    #[arg(long, value_name = "TARGET", value_parser = |text: &str| target(text, "Mi"))]
    memory: Option<Value>,
    /// Name of the autoscaler [default: the name of the resource]
    #[arg(long)]
    name: Option<String>,
}

pub async fn run(args: AutoscaleArgs, session: &Session) -> Result<()> {
    let flags = &args.autoscaler;
    if let Some(min) = flags.min.filter(|min| *min > flags.max) {
        bail!("--max={} is less than --min={min}", flags.max);
    }
    let derive = |doc: &Doc| autoscaler(doc, flags);
    create::derived(args.args, args.files, &args.write_flags, "autoscaled", session, derive).await
}

/// Returns the manifest of the autoscaler.
fn autoscaler(doc: &Doc, flags: &AutoscalerFlags) -> Result<Value> {
    if !SCALABLE.contains(&doc.kind.kind) {
        bail!(
            "cannot autoscale {}: expected one of {}",
            doc.full_name(),
            SCALABLE.join(", ")
        );
    }

    let reference = json!({"apiVersion": doc.kind.api_version, "kind": doc.kind.kind, "name": doc.name()});
    let mut spec = json!({"scaleTargetRef": reference, "maxReplicas": flags.max});
    // To kubectl, a negative number stands for the default.
    if let Some(min) = flags.min.filter(|min| *min >= 0) {
        spec[HorizontalPodAutoscalerSpec::MIN_REPLICAS] = min.into();
    }

    let targets = [
        ("cpu", &flags.cpu),
        ("cpu", &flags.cpu_percent),
        ("memory", &flags.memory),
    ];
    let given = targets.into_iter().filter(|(_, target)| target.is_some());
    let metrics: Vec<Value> = given
        .map(|(name, target)| json!({"type": "Resource", "resource": {"name": name, "target": target}}))
        .collect();
    if !metrics.is_empty() {
        spec[HorizontalPodAutoscalerSpec::METRICS] = metrics.into();
    }
    Ok(
        json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": flags.name.as_deref().unwrap_or(doc.name())}, "spec": spec}),
    )
}

/// Parses the target of a metric. `unit` is that of a plain number.
fn target(text: &str, unit: &str) -> Result<Value, String> {
    if let Some(percent) = text.strip_suffix('%') {
        return utilization(percent);
    }
    let unit = if text.parse::<f64>().is_ok() { unit } else { "" };
    match quantity::canonical(&format!("{text}{unit}")) {
        Ok(amount) if amount != "0" && !amount.starts_with('-') => {
            Ok(json!({"type": "AverageValue", "averageValue": amount}))
        }
        _ => Err("expected a percentage such as 60%, or a positive amount such as 500m or 200Mi".to_owned()),
    }
}

fn utilization(percent: &str) -> Result<Value, String> {
    match percent.parse::<i32>() {
        Ok(percent @ 1..) => Ok(json!({"type": "Utilization", "averageUtilization": percent})),
        _ => Err("expected a whole percentage above 0".to_owned()),
    }
}
