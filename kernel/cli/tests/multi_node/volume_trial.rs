//! Creates, mounts and deletes many claims at once while the agent and the leader are killed at random, and then looks for
//! leaked objects, files, mounts and loop devices.
//!
//! `SAMPAN_CLAIMS`, `SAMPAN_ROUNDS` and `SAMPAN_SEED` set the size of the trial and its random choices.
use crate::multi_node::{
    group::{Group, NODES, SERVERS, with_group_grace},
    nodes::{join_all, pods, until},
    volume_moves::{apply, claim, have_images, stored},
};
use harness::leftovers;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};
use std::{collections::BTreeSet, fs, path::Path, time::Duration};

const NODE: usize = NODES[0];

/// The longest delay of a kill, for each claim. It is about the time in which a claim is made or deleted.
const DELAY_PER_CLAIM: Duration = Duration::from_millis(40);

pub fn setting(name: &str, default: u32) -> u32 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

/// Returns claims of all classes, each with a pod that ends unless it can write to the volume. Some are ephemeral.
fn manifest(claims: u32) -> String {
    let mut items = Vec::new();
    for number in 0..claims as usize {
        let name = format!("trial-{number}");
        let claim = claim(&name, ["image", "local", "memory"][number % 3]);
        let volume = if number % 4 == 0 {
            json!({"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": claim["spec"]}}})
        } else {
            items.push(claim);
            json!({"name": "v", "persistentVolumeClaim": {"claimName": name}})
        };
        let script = "echo > /data/file || exit; trap 'exit 0' TERM; sleep 600 & wait";
        let container = json!({"name": "c", "image": "busybox:1", "command": ["sh", "-c", script],
            "volumeMounts": [{"name": "v", "mountPath": "/data"}]});
        items.push(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
            "spec": {"terminationGracePeriodSeconds": 1, "volumes": [volume], "containers": [container]}}));
    }
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}

async fn kill_and_restart(group: &mut Group, claims: u32, random: &mut StdRng) {
    let host = if random.random_ratio(2, 3) {
        NODE
    } else {
        group.leader().await
    };
    tokio::time::sleep((DELAY_PER_CLAIM * claims).mul_f64(random.random())).await;
    group.kill(host);
    if host < SERVERS {
        group.start(host).await;
    } else {
        group.start_node(host).await;
    }
}

/// Erases the deleted volumes, and returns what is left of claims and their pods.
fn leaks(group: &Group) -> Vec<String> {
    group.run(0, "volume erase --all");
    let (data, objects) = (group.data(NODE), group.run(0, "get pods,pvc,pv --no-headers"));
    let mut found: Vec<String> = objects
        .out
        .lines()
        .filter(|line| !line.is_empty())
        .map(str::to_owned)
        .collect();
    found.extend((objects.code != Some(0)).then_some(objects.err));
    found.extend(stored(group, NODE).into_iter().chain(leftovers::pods(&data)));
    found.extend(
        leftovers::traces(&data, &BTreeSet::new())
            .into_iter()
            .filter(|trace| trace.starts_with("mount")),
    );
    let devices = fs::read_dir("/sys/block").unwrap().flatten();
    let files = devices.filter_map(|device| fs::read_to_string(device.path().join("loop/backing_file")).ok());
    found.extend(files.filter(|file| Path::new(file).starts_with(&data)));
    found
}

#[test]
fn claims_leak_nothing_under_random_kills() {
    if !have_images() {
        return;
    }
    let (claims, rounds, seed) = (
        setting("SAMPAN_CLAIMS", 12),
        setting("SAMPAN_ROUNDS", 2),
        setting("SAMPAN_SEED", 1),
    );
    with_group_grace(None, Duration::from_secs(40), async |group| {
        let _wipe = join_all(group, &[NODE]).await;
        let mut random = StdRng::seed_from_u64(seed.into());
        for round in 0..rounds {
            let began = std::time::Instant::now();
            apply(group, &manifest(claims));
            kill_and_restart(group, claims, &mut random).await;
            // In each third round, claims are deleted whether or not they are complete.
            if round % 3 != 1 {
                let is_ready = |pod: &&Value| pod["status"]["containerStatuses"][0]["ready"] == true;
                until(group, "all pods run", || {
                    pods(group, 0, None).iter().filter(is_ready).count() == claims as usize
                })
                .await;
            }
            until(group, "the deletion is accepted", || {
                group.run(0, "delete pods,pvc --all --wait=false").code == Some(0)
            })
            .await;
            kill_and_restart(group, claims, &mut random).await;
            test_support::until_async!(let left = leaks(group); left.is_empty(),
                within crate::multi_node::group::TIMEOUT, every 100 ms, "seed {seed}, round {round}: {left:#?}");
            println!("round {round} took {:?}", began.elapsed());
        }
    });
}
