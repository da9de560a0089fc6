//! Finds the objects that a rule relates to one object, without a scan of its namespace.
use super::{
    facts::{Detail, Facts, Labels},
    inventory::{CRON_JOBS, Inventory},
};
use std::collections::HashMap;

/// The lists in which rules find objects by name.
const NAMED: [&str; 2] = ["services", CRON_JOBS];

type Label<'a> = (&'a String, &'a String);

#[derive(Default)]
pub struct Index<'a> {
    /// By list, namespace and name.
    named: HashMap<[&'a str; 3], &'a Facts>,
    /// The workloads and the pods with a problem, by namespace and each label of their pods. `None` has all of a namespace.
    labelled: HashMap<(&'a str, Option<Label<'a>>), Vec<&'a Facts>>,
    /// A pod that uses a claim, by the claim's namespace and name.
    users: HashMap<[&'a str; 2], &'a Facts>,
}

impl<'a> Index<'a> {
    pub fn new(inventory: &'a Inventory) -> Self {
        let mut index = Index::default();
        for list in NAMED {
            let entry = |facts: &'a Facts| ([list, &facts.object.namespace, &facts.object.name], facts);
            index.named.extend(inventory.all(list).map(entry));
        }

        for facts in inventory.lists.values().flat_map(|list| list.objects.values()) {
            let namespace = facts.object.namespace.as_str();
            for claim in &facts.claims {
                index.users.entry([namespace, claim]).or_insert(facts);
            }
            let Some(labels) = labels_of_pods(facts) else { continue };
            for label in labels.iter().map(Some).chain([None]) {
                index.labelled.entry((namespace, label)).or_default().push(facts);
            }
        }
        index
    }

    pub fn named(&self, list: &str, namespace: &str, name: &str) -> Option<&'a Facts> {
        self.named.get(&[list, namespace, name]).copied()
    }

    pub fn user_of(&self, namespace: &str, claim: &str) -> Option<&'a Facts> {
        self.users.get(&[namespace, claim]).copied()
    }

    /// Returns the workloads and the pods with a problem that have the rarest of these labels. The caller checks the others.
    pub fn candidates<'b>(
        &'b self,
        namespace: &'b str,
        labels: impl IntoIterator<Item = Label<'b>>,
    ) -> &'b [&'b Facts] {
        let with = |label| self.labelled.get(&(namespace, label)).map_or(&[][..], Vec::as_slice);
        let lists = labels.into_iter().map(Some).chain([None]).map(with);
        lists.min_by_key(|list| list.len()).unwrap_or_default()
    }
}

fn labels_of_pods(facts: &Facts) -> Option<&Labels> {
    match &facts.detail {
        Detail::Pod { labels, .. } | Detail::Workload { labels, .. } | Detail::CronJob { labels, .. } => Some(labels),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_manifests::doc::Doc;
    use serde_json::json;

    #[test]
    fn a_selector_is_compared_only_with_the_workloads_of_its_rarest_label() {
        let mut inventory = Inventory::default();
        for number in 0..100 {
            let name = format!("web-{number}");
            let template = json!({"metadata": {"labels": {"app": name, "area": "shop"}}});
            let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment",
                "metadata": {"name": name, "namespace": "shop", "uid": name}, "spec": {"template": template}});
            let list = inventory.lists.entry("deployments.apps").or_default();
            list.insert(Facts::of(&Doc::new(deployment).unwrap()));
        }
        let index = Index::new(&inventory);
        let count = |namespace: &str, labels: &[(&str, &str)]| {
            let labels = Labels::from_iter(labels.iter().map(|(key, value)| ((*key).into(), (*value).into())));
            index.candidates(namespace, &labels).len()
        };

        assert_eq!(count("shop", &[("area", "shop"), ("app", "web-7")]), 1);
        assert_eq!(count("shop", &[("area", "shop"), ("app", "db")]), 0);
        assert_eq!(count("shop", &[]), 100);
        assert_eq!(count("blog", &[("area", "shop")]), 0);
    }
}
