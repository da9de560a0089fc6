//! Shows the node's certificate, and renews it on request.
use super::authorization;
use crate::{control::has_same_authority, node::Node};
use sampan_api::{ApiError, rpc};
use std::{
    io::{self, Write},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tonic::{Request, Response, Status};

/// Time for which a renewal waits for the overlay's certificate, which follows the node's.
const OVERLAY_TIMEOUT: Duration = Duration::from_secs(3);

pub struct OwnCertificateService {
    pub node: Arc<Node>,
}

impl OwnCertificateService {
    async fn shown(&self) -> rpc::Certificate {
        let ca_pem = self.node.credentials.authority_pem();
        rpc::Certificate {
            role: "node".to_owned(),
            name: self.node.config.name.clone(),
            der: self.node.credentials.certificate().der().to_vec().into(),
            problem: self.lag(&ca_pem).await.unwrap_or_default(),
            ca_pem,
            clients: Vec::new(),
        }
    }

    /// Says which part of the node does not have the authorities that the agent trusts.
    async fn lag(&self, ca_pem: &str) -> Option<String> {
        let config = &self.node.config;
        let name = &self.node.config.name;
        if let Some(path) = &config.authority_file
            && !tokio::fs::read_to_string(path)
                .await
                .is_ok_and(|stored| stored == ca_pem)
        {
            let cause = write_error(path, ca_pem).await.map(|error| format!(": {error}"));
            return Some(format!(
                "node \"{name}\" has not stored its authorities in {}{}",
                path.display(),
                cause.unwrap_or_default()
            ));
        }
        let network = self.node.network.as_ref()?;
        if !has_same_authority(&self.node.credentials) {
            return Some(format!(
                "node \"{name}\" has no certificate of its authority for the overlay yet"
            ));
        }
        let is_behind = !network.overlay_trusts(ca_pem).await;
        is_behind
            .then(|| format!("the data plane of node \"{name}\" is of an earlier version, or has other authorities"))
    }
}

/// Returns the error with which a write beside a file fails, such as a full disk.
async fn write_error(beside: &Path, text: &str) -> Option<io::Error> {
    // The error names the path, and must be the same each time, or the command would print it again.
    let probe = beside.with_extension("probe");
    let text = text.to_owned();
    let write = move || sampan_atomic_file::create(&probe)?.write_all(text.as_bytes());
    sampan_tasks::spawn_blocking(write).await.ok()?.err()
}

impl rpc::own_certificate_server::OwnCertificate for OwnCertificateService {
    async fn show(&self, request: Request<rpc::ShowOwnRequest>) -> Result<Response<rpc::Certificate>, Status> {
        authorization::check(&request)?;
        Ok(Response::new(self.shown().await))
    }

    async fn rotate(&self, request: Request<rpc::RotateOwnRequest>) -> Result<Response<rpc::Certificate>, Status> {
        authorization::check(&request)?;
        let mut for_overlay = self.node.credentials.overlay_pair.subscribe();
        let renewed = self.node.renewer.now().await;
        renewed.map_err(|why| {
            let name = &self.node.config.name;
            ApiError::unavailable(format!("node \"{name}\" cannot renew its certificate: {why}"))
        })?;
        if self.node.network.is_some() {
            let _ = tokio::time::timeout(OVERLAY_TIMEOUT, for_overlay.changed()).await;
        }
        Ok(Response::new(self.shown().await))
    }
}
