//! Names the command of Helm that takes the place of each HelmChart of k3s.
use crate::import::{
    item::{Fate, Item},
    plan::{ImportPlan, Section},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::views::Secret;
use serde::Deserialize;
use std::io::Read;

/// The limit of a release's record, unpacked.
const MAX_RECORD_BYTES: u64 = 64 << 20;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec<'a> {
    chart: &'a str,
    chart_content: &'a str,
    repo: &'a str,
    version: &'a str,
    target_namespace: &'a str,
}

#[derive(Deserialize)]
struct Record {
    chart: Chart,
}

#[derive(Deserialize)]
struct Chart {
    metadata: Metadata,
}

#[derive(Deserialize)]
struct Metadata {
    version: String,
}

pub fn advise(plan: &mut ImportPlan) {
    let is_bundled =
        |item: &Item| item.namespace() == "kube-system" && ["traefik", "traefik-crd"].contains(&item.name());
    for at in plan.select(|item| item.is("helm.cattle.io", "HelmChart") && !is_bundled(item)) {
        let next = upgrade(plan, &plan.items[at]);
        plan.revive(at);
        plan.items[at].fate = Fate::Replaced(super::components::K3S);
        let message = "Sampan has no controller of HelmCharts. The release moves, and Helm upgrades it.";
        plan.note(Section::Replaced, at, message, &next);
    }
}

/// Returns the version of the chart that a release has installed.
fn installed_version(plan: &ImportPlan, namespace: &str, name: &str) -> Option<String> {
    let is_record = |item: &&Item| item.label("status") == "deployed" && item.release() == Some((namespace, name));
    let records = plan.items.iter().filter(is_record);
    let newest = records.max_by_key(|record| record.label("version").parse::<u64>().ok())?;

    // Helm encodes the packed record, and the Secret encodes that again.
    let encoded = Secret::new(&newest.object).data().get("release")?;
    let packed = STANDARD.decode(STANDARD.decode(encoded).ok()?).ok()?;
    let unpacked = flate2::read::GzDecoder::new(packed.as_slice()).take(MAX_RECORD_BYTES);
    let record: Record = serde_json::from_reader(std::io::BufReader::new(unpacked)).ok()?;
    Some(record.chart.metadata.version)
}

/// Returns the command that keeps a release as it is, or why there is none.
fn upgrade(plan: &ImportPlan, chart: &Item) -> String {
    let spec = json_view::read::<Spec<'_>>(chart.spec()).unwrap_or_default();
    if !spec.chart_content.is_empty() || spec.chart.is_empty() {
        return "Only the HelmChart has the chart, in spec.chartContent. Decode that from base64 into a file for `helm upgrade`.".to_owned();
    }
    if spec.chart.contains("%{") {
        return "k3s serves the chart from /var/lib/rancher/k3s/server/static. Keep that file for `helm upgrade`."
            .to_owned();
    }

    let namespace = Some(spec.target_namespace).filter(|name| !name.is_empty());
    let namespace = namespace.unwrap_or(chart.namespace());
    let version = installed_version(plan, namespace, chart.name()).unwrap_or_else(|| spec.version.to_owned());
    let is_archive = spec.chart.starts_with("http");
    if version.is_empty() && !is_archive {
        return "The source does not tell the chart's version. Export the Secrets of the release too.".to_owned();
    }

    let mut words = vec!["helm", "upgrade", chart.name(), spec.chart, "--namespace", namespace];
    for (flag, value) in [("--repo", spec.repo), ("--version", &version)] {
        words.extend([flag, value].into_iter().filter(|_| !value.is_empty() && !is_archive));
    }
    words.push("--reset-then-reuse-values");
    shlex::try_join(words).unwrap_or_default()
}
