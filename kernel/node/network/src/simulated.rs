//! The network of a simulated node: the watches of a real one with the built-in plugins, and no tables.
use crate::{
    dns::config_map,
    objects::endpoints::{self, ReadyPods, ReadyUids},
    subscriptions::{OF_BUILTIN_INGRESS, Subscriptions, Update},
};
use sampan_client::{ControlPlane, watch_revisions};
use sampan_tasks::supervision::spawn_loop;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// Watches as long as the current runtime runs. Returns the same as [`crate::Network::ready_pods`].
pub fn simulate(plane: &ControlPlane, node: &str) -> watch::Receiver<ReadyUids> {
    let ready_pods = ReadyPods::new(node);
    let ready = ready_pods.subscribe();
    let subscriber = Arc::new(move |update: Update| {
        if let Update::Revision { resource, events } = update
            && resource == endpoints::RESOURCE
        {
            events.iter().for_each(|change| ready_pods.take(change));
        }
    });
    let mut subscriptions = Subscriptions::start(plane.clone(), node, subscriber);
    for resource in OF_BUILTIN_INGRESS {
        subscriptions.want(resource);
    }
    let (revisions, mut dns_settings) = mpsc::channel(1);
    for selection in config_map::selections() {
        spawn_loop(watch_revisions(plane.clone(), selection, revisions.clone()));
    }
    spawn_loop(async move {
        while dns_settings.recv().await.is_some() {}
        drop(subscriptions);
    });
    ready
}
