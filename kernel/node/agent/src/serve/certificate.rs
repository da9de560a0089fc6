//! Shows the node's certificate, and renews it on request.
use super::authorization;
use crate::node::Node;
use sampan_api::{ApiError, rpc};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub struct OwnCertificateService {
    pub node: Arc<Node>,
}

impl OwnCertificateService {
    fn shown(&self) -> rpc::Certificate {
        rpc::Certificate {
            role: "node".to_owned(),
            name: self.node.config.name.clone(),
            der: self.node.credentials.certificate().der().to_vec().into(),
            problem: String::new(),
        }
    }
}

#[tonic::async_trait]
impl rpc::own_certificate_server::OwnCertificate for OwnCertificateService {
    async fn show(&self, request: Request<rpc::ShowOwnRequest>) -> Result<Response<rpc::Certificate>, Status> {
        authorization::check(&request)?;
        Ok(Response::new(self.shown()))
    }

    async fn rotate(&self, request: Request<rpc::RotateOwnRequest>) -> Result<Response<rpc::Certificate>, Status> {
        authorization::check(&request)?;
        let renewed = self.node.renewer.now().await;
        renewed.map_err(|why| {
            let name = &self.node.config.name;
            ApiError::unavailable(format!("node \"{name}\" cannot renew its certificate: {why}"))
        })?;
        Ok(Response::new(self.shown()))
    }
}
