//! Sorts the pods of a node by what a drain does with them, and refuses those that need a flag.
use super::DrainArgs;
use crate::any_object::controller_of;
use anyhow::{Result, ensure};
use sampan_api::{
    pod_model::is_finished,
    views::{Pod, Volume},
};
use sampan_manifests::doc::Doc;

/// The pods of a node, by what happens to them.
#[derive(Default)]
pub struct Sorted {
    pub evict: Vec<Doc>,
    pub ignored: Vec<String>,
    daemons: Vec<String>,
    pub unmanaged: Vec<String>,
    with_data: Vec<String>,
}

impl DrainArgs {
    /// # Errors
    /// If there are pods that need another flag to be deleted; names the pods and the flags.
    pub(super) fn sort(&self, pods: Vec<Doc>) -> Result<Sorted> {
        let mut sorted = Sorted::default();
        for pod in pods {
            let view = Pod::new(&pod.value);
            if view
                .metadata()
                .annotations()
                .contains_key("kubernetes.io/config.mirror")
            {
                continue;
            }

            let path = pod.key().path();
            let owner = controller_of(&pod.value);
            if owner.is_some_and(|owner| owner.kind() == "DaemonSet") {
                let list = if self.ignore_daemonsets {
                    &mut sorted.ignored
                } else {
                    &mut sorted.daemons
                };
                list.push(path);
                continue;
            }

            let finished = is_finished(view.status().phase());
            if owner.is_none() && !finished {
                sorted.unmanaged.push(path.clone());
            }
            let is_empty_dir = |volume: Volume<'_>| volume.json().get(Volume::EMPTY_DIR.name).is_some();
            if !finished && !self.delete_emptydir_data && view.spec().volumes().iter().any(is_empty_dir) {
                sorted.with_data.push(path);
            }
            sorted.evict.push(pod);
        }

        self.check_flags(&sorted)?;
        Ok(sorted)
    }

    fn check_flags(&self, sorted: &Sorted) -> Result<()> {
        let remedy = |flag| if self.is_dashboard { "tick the box" } else { flag };
        let mut reasons = Vec::new();
        if !sorted.daemons.is_empty() {
            reasons.push(format!(
                "cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore): {}",
                sorted.daemons.join(", ")
            ));
        }
        if !sorted.with_data.is_empty() {
            reasons.push(format!(
                "cannot delete Pods with local storage ({} to override): {}",
                remedy("use --delete-emptydir-data"),
                sorted.with_data.join(", ")
            ));
        }
        if !sorted.unmanaged.is_empty() && !self.force {
            reasons.push(format!(
                "cannot delete Pods that declare no controller ({} to override): {}",
                remedy("use --force"),
                sorted.unmanaged.join(", ")
            ));
        }

        ensure!(reasons.is_empty(), "{}", reasons.join("\n"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use serde_json::json;
    use test_support::manifests::PodManifest;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: DrainArgs,
    }

    fn owned_pod(name: &str, owner: Option<&str>, spec: serde_json::Value) -> Doc {
        let owners = owner
            .map(|kind| json!([{"kind": kind, "name": "x", "controller": true}]))
            .unwrap_or_default();
        let pod = PodManifest::named(name).namespace("default").spec(spec);
        Doc::new(pod.metadata(json!({"ownerReferences": owners})).json()).unwrap()
    }

    #[test]
    fn pods_that_would_be_lost_need_a_flag() {
        let pods = || {
            vec![
                owned_pod("kept", Some("ReplicaSet"), json!({})),
                owned_pod("alone", None, json!({})),
                owned_pod("data", Some("Job"), json!({"volumes": [{"name": "v", "emptyDir": {}}]})),
                owned_pod("daemon", Some("DaemonSet"), json!({})),
            ]
        };
        let sort = |line: &[&str]| Line::parse_from(["drain", "n1"].iter().chain(line)).args.sort(pods());
        let Err(error) = sort(&[]) else {
            panic!("everything would be lost")
        };
        for word in [
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            "--force",
            "default/alone",
        ] {
            assert!(error.to_string().contains(word), "{error}");
        }
        let sorted = sort(&["--ignore-daemonsets", "--delete-emptydir-data", "--force"]).unwrap();
        assert_eq!(
            sorted.evict.iter().map(Doc::name).collect::<Vec<_>>(),
            ["kept", "alone", "data"]
        );
    }
}
