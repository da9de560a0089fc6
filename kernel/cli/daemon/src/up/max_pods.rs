//! Checks that the node's range of addresses holds the pods of `--max-pods`. A node keeps its range, so each refusal says
//! how it gets a larger one.
use super::{Settings, data_dir, saved_flags::SavedFlags};
use anyhow::{Result, bail};
use sampan_agent::AgentConfig;
use sampan_api::{
    dual_stack::{self, DualStackRange, prefix_for},
    ranges::Ipv4Net,
};
use sampan_server::{
    enroll::{Enrolled, enrolled},
    token::Role,
};
use std::path::Path;

/// Returns `--max-pods` of the last start in a data directory.
pub fn saved(data: &Path) -> Option<u32> {
    SavedFlags::load(data).ok()??.max_pods
}

/// Checks the range that the data directory shows, so that `install` writes no setting with which the service cannot start.
///
/// # Errors
/// If the range is too small, or the directory cannot be read.
pub fn check_before_start(settings: &Settings) -> Result<()> {
    if settings.addresses_needed() == 0 {
        return Ok(());
    }
    let enrolled = enrolled(&settings.data)?;
    let range = match &enrolled {
        _ if !settings.pod_cidr.is_empty() => settings.pod_cidr.clone(),
        Some(enrolled) => enrolled.pod_cidr.clone(),
        None => {
            let node = AgentConfig::new(settings.data.join("node"), &settings.name, "");
            sampan_agent::last_pod_range(&node).unwrap_or_default()
        }
    };
    if enrolled.is_none() {
        check_cluster(settings)?;
    }
    check_range(settings, &range, enrolled.as_ref())
}

/// Checks that the range of the cluster holds the pods, before a cluster is created with it.
pub fn check_cluster(settings: &Settings) -> Result<()> {
    let pods = settings.addresses_needed();
    let is_new = !data_dir::has_cluster(&settings.data);
    let all = settings.ranges.unwrap_or_default().pods;
    if is_new && all.room() < pods {
        bail!(
            "--max-pods {pods} needs a /{} of pod addresses, and the cluster CIDR {all} is smaller: choose a larger \
             --cluster-cidr, or lower --max-pods",
            prefix_for(pods)
        );
    }
    Ok(())
}

/// Checks that a range of this node holds the pods. An empty one is not assigned yet, and passes.
pub fn check_range(settings: &Settings, range: &str, enrolled: Option<&Enrolled>) -> Result<()> {
    let pods = settings.addresses_needed();
    let Some(range) = dual_stack::of_node(range).ok().filter(|range| range.room() < pods) else {
        return Ok(());
    };

    let larger = match enrolled {
        Some(Enrolled { role, name, .. }) => {
            let removal = if role == Role::Node.as_str() {
                "delete node"
            } else {
                "member remove"
            };
            format!(
                "run `sampan drain {name}` and `sampan {removal} {name}`, and here `sampan join HOST:PORT --token TOKEN \
                 --role {role} --rejoin --max-pods {pods}`, which keeps volumes and images"
            )
        }
        None => {
            let v4 = Ipv4Net::new_assert(range.v4.addr(), prefix_for(pods)).trunc();
            format!(
                "drain the node if it has pods, and give --pod-cidr a range that no other node has a part of, as in {}",
                DualStackRange { v4, ..range }
            )
        }
    };

    let room = range.room();
    bail!(
        "--max-pods {pods} needs a /{} of pod addresses, and this node's range {range} holds {room} pods: specify \
         --max-pods {room}, or {larger}",
        prefix_for(pods)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::up::{UpArgs, ranges};
    use clap::Parser;
    use serde_json::json;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: UpArgs,
    }

    fn settings(data: &Path, flags: &[&str]) -> Settings {
        let line = ["up", "--name", "n1", "--data-dir", data.to_str().unwrap()];
        let args = Line::try_parse_from(line.iter().chain(flags)).unwrap().args;
        Settings {
            rootless: false,
            ..args.settings().unwrap()
        }
    }

    fn refusal(settings: &Settings) -> String {
        check_before_start(settings).unwrap_err().to_string()
    }

    #[test]
    fn the_number_is_used_again_at_the_next_start() {
        let data = tempfile::tempdir().unwrap();
        settings(data.path(), &["--max-pods", "2000"]).save_flags();
        assert_eq!(saved(data.path()), Some(2000));
        assert_eq!(settings(data.path(), &[]).server_config(None).max_pods, 2000);
        assert_eq!(settings(data.path(), &["--max-pods", "10"]).max_pods, Some(10));
    }

    #[test]
    fn a_range_that_is_too_small_is_refused_with_the_way_to_a_larger_one() {
        let data = tempfile::tempdir().unwrap();
        let mut settings = settings(data.path(), &["--max-pods", "2000"]);
        check_before_start(&settings).unwrap();
        settings.ranges = ranges::parse("10.42.0.0/22", "").unwrap();
        assert!(refusal(&settings).contains("choose a larger --cluster-cidr"));
        settings.ranges = None;
        settings.pod_cidr = "10.42.9.0/24,fd42::/64".to_owned();
        assert!(refusal(&settings).ends_with("as in 10.42.8.0/21,fd42::/64"));
        settings.pod_cidr.clear();
        let joined = json!({"role": "node", "name": "n1", "cluster": "c", "clusterName": "c", "member": 0, "peers": [],
            "servers": [], "podCidr": "10.42.1.0/24"});
        let joined: Enrolled = serde_json::from_value(joined).unwrap();
        joined.save(data.path()).unwrap();
        let text = refusal(&settings);
        assert!(
            text.contains("--max-pods 253, or") && text.contains("delete node n1"),
            "{text}"
        );
        // Loopback addresses hold any number of pods.
        settings.rootless = true;
        check_before_start(&settings).unwrap();
    }
}
