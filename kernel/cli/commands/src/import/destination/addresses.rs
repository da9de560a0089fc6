//! Lets Services keep their addresses in a cluster with another range.
use crate::import::{item::Mode, plan::ImportPlan, rules};
use anyhow::Result;
use sampan_api::{pod_model::cidr, rpc::Selection, views::ServiceCIDR};
use sampan_session::Session;
use serde_json::json;

/// Adds a ServiceCIDR if the cluster was installed with another range than the source.
pub async fn keep(plan: &mut ImportPlan, session: &Session) -> Result<()> {
    let known = session.list(&Selection::of("servicecidrs.networking.k8s.io")).await?;
    let known = known
        .objects
        .iter()
        .flat_map(|range| ServiceCIDR::new(&range.value).spec().cidrs());
    let known = Vec::from_iter(known.filter_map(cidr::parse));

    let addresses = rules::service_addresses(plan);
    let outside = Vec::from_iter(
        addresses
            .iter()
            .filter(|address| !known.iter().any(|range| range.contains(*address))),
    );
    let needed = plan
        .service_ranges
        .iter()
        .filter(|range| outside.iter().any(|address| range.contains(*address)));
    let needed = Vec::from_iter(needed.map(ToString::to_string));

    if !needed.is_empty() {
        let range = json!({"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR", "metadata": {"name": "imported"}, "spec": {"cidrs": needed}});
        let at = plan.add(range, Mode::Create);
        let message = "The cluster has another range for Services. It gets the old one too, so that the Services keep their addresses.";
        plan.translated(
            at,
            message,
            "The Services `kubernetes` and `kube-dns` have new addresses: correct settings that name the old ones.",
        );
    }
    Ok(())
}
