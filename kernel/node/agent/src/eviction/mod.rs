//! Keeps the node from running out of memory, disk and process ids: measures them, sets the node's conditions, frees what
//! no pod needs, and then evicts pods, one at a time.
mod largest;
mod reclaim;
mod victim;

use crate::{
    node::Node,
    pressure::{Conditions, Shortage, Signal},
    reconcile::{Desired, Millis, Report, Sandbox},
};
use reclaim::ImageCollector;
use sampan_client::FailureSource;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Interval at which the largest user of a full disk is determined.
const LARGEST_INTERVAL: Duration = Duration::from_secs(15);

/// Interval at which images are collected without pressure.
const IMAGE_INTERVAL: Duration = Duration::from_secs(60);

/// Time that an unused image is kept without pressure.
const MIN_IMAGE_AGE: Millis = 120_000;

/// Longest wait for the end of an evicted pod before the next one is chosen, and the interval at which it is checked.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(30);
const EVICTION_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The disk does not count while deleted volumes are giving their space back.
fn shortages(node: &Node) -> Vec<Shortage> {
    let data = &node.config.data;
    let is_freeing = node.storage.is_freeing_space(data);
    let measure = |signal: Signal| signal.measure(data).filter(|_| !(is_freeing && signal.is_of_disk()));
    node.config.pressure.thresholds.shortages(measure)
}

/// Returns whether the disk is so full that images are collected. The space of deleted volumes counts as free.
fn collects_images(node: &Node) -> bool {
    Signal::Space.measure(&node.config.data).is_some_and(|mut space| {
        space.available += node.storage.deleted_bytes(&node.config.data);
        node.config.pressure.collects_images(space)
    })
}

/// Updates the node's conditions, and returns the current shortages.
pub(crate) fn measure(node: &Node) -> Vec<Shortage> {
    let shortages = shortages(node);
    let transition = node
        .config
        .pressure
        .transition_period
        .as_millis()
        .try_into()
        .unwrap_or(Millis::MAX);
    let update = |conditions: &mut Conditions| conditions.update(&shortages, transition, node.clock.now());
    node.identity.pressure.send_if_modified(update);
    shortages
}

/// Watches the node's resources, forever.
pub(crate) async fn monitor(node: Arc<Node>) {
    let mut images = ImageCollector::default();
    let mut collected = Instant::now();
    let mut named = None::<Instant>;
    let is_of_disk = |shortage: &Shortage| shortage.signal.is_of_disk();
    let lacks_disk = || shortages(&node).iter().any(is_of_disk);

    loop {
        sleep(CHECK_INTERVAL).await;
        let mut found = measure(&node);
        if found.iter().any(is_of_disk) {
            images.collect(&node, 0, lacks_disk).await;
            if lacks_disk() {
                reclaim::logs(&node).await;
            }
            found = measure(&node);
        } else if collected.elapsed() >= IMAGE_INTERVAL {
            images.collect(&node, MIN_IMAGE_AGE, || collects_images(&node)).await;
            collected = Instant::now();
        }

        if !found.iter().any(|shortage| shortage.signal == Signal::Space) {
            named = None;
            node.writer.failures.set(FailureSource::Disk, Vec::new());
        } else if named.is_none_or(|at| at.elapsed() >= LARGEST_INTERVAL) {
            named = Some(Instant::now());
            let largest = largest::user(&node, with_sandbox(&node).await).await;
            node.writer.failures.set(FailureSource::Disk, Vec::from_iter(largest));
        }

        if !found.is_empty() {
            evict_one(&node, found).await;
        }
    }
}

/// Evicts a pod if there is one whose end helps, and waits until its resources are free.
async fn evict_one(node: &Arc<Node>, shortages: Vec<Shortage>) {
    let pods = with_sandbox(node).await;
    let choosing = node.clone();
    let choose = move || {
        shortages
            .into_iter()
            .find_map(|shortage| Some((shortage.signal, victim::choose(&choosing, &pods, shortage)?)))
    };
    let Ok(Some((signal, (pod, message)))) = sampan_tasks::spawn_blocking(choose).await else {
        return;
    };
    let uid = &pod.uid;
    pod.span().in_scope(|| tracing::warn!(uid, "evicting a pod: {message}"));
    *node.counters.evictions.lock().entry(signal.name()).or_default() += 1;
    node.report(uid, Report::Evicted { message });
    let deadline = Instant::now() + EVICTION_TIMEOUT;
    while Instant::now() < deadline && with_sandbox(node).await.iter().any(|desired| desired.uid == *uid) {
        sleep(EVICTION_POLL_INTERVAL).await;
    }
}

async fn with_sandbox(node: &Node) -> Vec<Desired> {
    let mut pods = node.pods().await.unwrap_or_default();
    pods.retain(|(_, actual)| matches!(actual.sandbox, Sandbox::Ready | Sandbox::Removing));
    pods.into_iter().map(|(desired, _)| desired).collect()
}
