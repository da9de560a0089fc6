//! Tells the control plane of the node's drivers and volumes: in its CSINode, and in labels, annotations and status of its Node.
//!
//! Keeps the invariant X3 of `docs/internals/storage.md`.
use crate::csi::{Csi, CsiError, driver::Driver};
use sampan_api::{
    ApiError, Key, Object, Operation, Reason, Write, storage,
    views::{CSINodeDriver, NodeStatus, VolumeNodeResources},
};
use sampan_client::Backoff;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Annotation of a node: a JSON object with each driver's name for it.
const NODE_IDS: &str = "csi.volume.kubernetes.io/nodeid";

/// Time after a start of the agent in which running drivers register again, before they are taken off the CSINode.
const SETTLING_TIME: Duration = Duration::from_secs(2);

impl Csi {
    async fn node(&self) -> Result<Object, ApiError> {
        let key = self.node_key();
        let node = self.plane.get(&key).await?;
        node.ok_or_else(|| ApiError::not_found(&key))
    }

    /// Gives the node the labels of a driver's topology.
    pub(crate) async fn label_node(&self, driver: &Driver) -> Result<(), CsiError> {
        let topology = driver.topology();
        if topology.is_empty() {
            return Ok(());
        }
        let node = self.node().await?;
        for (key, value) in &topology {
            if let Some(other) = node.metadata.labels.get(key).filter(|other| *other != value) {
                return Err(driver.fault(format!("needs the label {key}={value}, but the node has {key}={other}")));
            }
        }
        let labels = Operation::Merge(json!({"metadata": {"labels": topology}}));
        match self.plane.commit(Write::new(self.node_key(), labels)).await {
            Err(error) if matches!(error.reason, Reason::Invalid | Reason::Forbidden) => {
                Err(driver.fault(format!("has a bad topology: {error}")))
            }
            result => Ok(result?),
        }
    }

    pub(crate) async fn keep_reporting_drivers(&self) {
        let mut drivers = self.drivers.subscribe();
        if drivers.borrow().is_empty() {
            let _ = tokio::time::timeout(SETTLING_TIME, drivers.changed()).await;
        }
        loop {
            drivers.mark_unchanged();
            let mut backoff = Backoff::default();
            while let Err(error) = self.report_drivers().await {
                tracing::debug!(%error, "cannot write the CSINode");
                backoff.wait().await;
            }
            if drivers.changed().await.is_err() {
                return;
            }
        }
    }

    async fn report_drivers(&self) -> Result<(), ApiError> {
        let drivers = self.drivers.borrow().clone();
        let entries: BTreeMap<&str, Value> = drivers.iter().map(|one| (one.name.as_str(), entry(one))).collect();
        let node = self.node().await?;
        let known = node.metadata.annotations.get(NODE_IDS);
        if entries.is_empty() && known.is_none() {
            return Ok(());
        }

        let ids = Value::from_iter(
            entries
                .iter()
                .map(|(name, entry)| (*name, entry[CSINodeDriver::NODE_ID].clone())),
        )
        .to_string();
        if known != Some(&ids) {
            let annotation = Operation::Merge(json!({"metadata": {"annotations": {NODE_IDS: ids}}}));
            self.plane.commit(Write::new(self.node_key(), annotation)).await?;
        }

        let name = &self.config.node;
        let key = Key::new(storage::CSI_NODES, "", name);
        let owner = json!({"apiVersion": "v1", "kind": "Node", "name": name, "uid": node.metadata.uid});
        let object = json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSINode",
            "metadata": {"name": name, "ownerReferences": [owner]}, "spec": {"drivers": Vec::from_iter(entries.values())}});
        let operation = match self.plane.get(&key).await? {
            Some(_) => Operation::Merge(object),
            None => Operation::Create(Object::from_value(&object)?),
        };
        self.plane.commit(Write::new(key, operation)).await
    }

    pub(crate) async fn keep_reporting_volumes(&self) {
        loop {
            let mut backoff = Backoff::default();
            while let Err(error) = self.report_volumes().await {
                tracing::debug!(%error, "cannot report the volumes in use");
                backoff.wait().await;
            }
            self.released.notified().await;
        }
    }

    /// Writes `status.volumesInUse`, whose volumes the control plane does not detach.
    pub(crate) async fn report_volumes(&self) -> Result<(), ApiError> {
        let _alone = self.reporting.lock().await;
        let node = self.node().await?;
        let mut records = self.records();
        records.retain(|record| record.needs_attachment());
        let names: BTreeSet<String> = records.iter().map(|record| record.unique_name()).collect();
        let status = node.field_value("status");
        if NodeStatus::new(&status)
            .volumes_in_use()
            .iter()
            .eq(names.iter().map(String::as_str))
        {
            return Ok(());
        }

        let in_use = (!names.is_empty()).then(|| Vec::from_iter(names));
        let status = json!({"status": NodeStatus::builder().volumes_in_use(in_use).build()});
        // A write that has timed out may still arrive, and must not undo a later one.
        let write = Write::new(self.node_key(), Operation::MergeStatus(status));
        self.plane.commit(write.expecting(node.metadata.resource_version)).await
    }
}

fn entry(driver: &Driver) -> Value {
    let keys = Vec::from_iter(driver.topology().into_keys());
    let mut entry = json!({
        CSINodeDriver::NAME: driver.name,
        CSINodeDriver::NODE_ID: driver.info.node_id,
        CSINodeDriver::TOPOLOGY_KEYS: keys,
    });
    if driver.info.max_volumes_per_node > 0 {
        let count = driver.info.max_volumes_per_node.min(i32::MAX.into());
        entry[CSINodeDriver::ALLOCATABLE] = json!({VolumeNodeResources::COUNT: count});
    }
    entry
}
