//! Decides the fate of each object. Each module has the rules of one subject, and `plan` has their order.
mod advice;
mod allow_list;
mod balancers;
mod charts;
mod check;
mod cilium_kinds;
mod clean;
mod components;
mod dns;
mod gitops;
mod ingress;
mod k3s;
mod nodes;
mod policies;
mod programs;
mod ranges;
mod sharing;
mod storage;
mod system;
mod versions;

pub use check::{not_copied, note_warning};
pub use nodes::check_nodes;
pub use ranges::service_addresses;
pub use storage::ClaimUsers;

use super::plan::{ImportPlan, Options};
use anyhow::{Result, bail};
use serde_json::Value;

/// # Errors
/// If the options accept something that holds nothing back.
pub fn plan(mut objects: Vec<Value>, options: Options) -> Result<ImportPlan> {
    clean::add_namespaces(&mut objects);
    let mut plan = ImportPlan::new(objects, options);

    // What is left out comes first, and what is held back after what it may protect has been added.
    for rules in [
        system::leave_out,
        components::leave_out,
        clean::apply,
        versions::keep,
        nodes::apply,
        ranges::find,
        ingress::apply,
        balancers::apply,
        sharing::apply,
        dns::apply,
        policies::apply,
        storage::apply,
        k3s::apply,
        gitops::hold,
        charts::advise,
        advice::give,
        check::apply,
    ] {
        rules(&mut plan);
    }

    // The cluster's answers can hold objects back later, so any object of the source may be accepted.
    let is_unknown = |cause: &&String| !plan.has_cause(cause) && !plan.options.guarded.contains(*cause);
    if let Some(unknown) = plan.options.accepted.iter().find(is_unknown) {
        let holds = plan
            .findings
            .iter()
            .filter(|(finding, _)| finding.section.needs_acceptance());
        let nearest = sampan_api::kinds::nearest(unknown, holds.flat_map(|(_, ids)| ids).map(String::as_str));
        let hint = nearest.map_or("the report prints the names".to_owned(), |id| {
            format!("did you mean {id}?")
        });
        bail!("--accept {unknown}: the source has no such object or cause: {hint}");
    }
    Ok(plan)
}
