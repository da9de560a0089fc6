//! PodMetrics and NodeMetrics. They are not stored: the server measures them for each request.
use crate::Strategy;
use sampan_api::{
    quantity,
    views::{NodeMetrics, PodMetrics},
};
use sampan_printers::columns::{NAME, standard};
use serde_json::Value;

pub(crate) const METRICS: Strategy = Strategy {
    kinds: &["PodMetrics", "NodeMetrics"],
    columns: &[
        NAME,
        standard("CPU", |o, _| format!("{}m", usage(o, "cpu"))),
        standard("MEMORY", |o, _| format!("{}Mi", (usage(o, "memory") / 1000) >> 20)),
        standard("WINDOW", |o, _| PodMetrics::new(o).window().to_owned()),
    ],
    ..Strategy::DEFAULT
};

/// Returns the amount of a node, or the sum over a pod's containers, in thousandths.
fn usage(metrics: &Value, resource: &str) -> i64 {
    let of_containers = PodMetrics::new(metrics)
        .containers()
        .iter()
        .map(|container| container.usage());
    let usages = of_containers.chain([NodeMetrics::new(metrics).usage()]);

    let amounts = usages.filter_map(|usage| quantity::millis(usage.get(resource)?.as_str()?).ok());
    amounts.fold(0, i64::saturating_add)
}
