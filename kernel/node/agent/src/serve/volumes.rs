//! The node's gRPC services for the data of volumes.
use super::{ResponseStream, authorization};
use sampan_api::rpc;
use sampan_storage::Storage;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

pub struct Service(pub Arc<Storage>);

impl rpc::volumes_server::Volumes for Service {
    type BrowseStream = ResponseStream<rpc::BrowseVolumeResponse>;
    type ExportStream = ResponseStream<rpc::VolumeChunk>;

    async fn measure(
        &self,
        request: Request<rpc::MeasureVolumesRequest>,
    ) -> Result<Response<rpc::MeasureVolumesResponse>, Status> {
        authorization::check(&request)?;
        let volumes = if request.get_ref().only_deleted {
            Vec::new()
        } else {
            self.0.usage().await?
        };
        Ok(Response::new(rpc::MeasureVolumesResponse {
            volumes,
            problems: Vec::new(),
            deleted: self.0.deleted(),
        }))
    }

    async fn erase(
        &self,
        request: Request<rpc::EraseVolumeRequest>,
    ) -> Result<Response<rpc::VolumeStepResponse>, Status> {
        authorization::check(&request)?;
        self.0.erase_deleted(&request.get_ref().uid).await?;
        Ok(Response::new(rpc::VolumeStepResponse {}))
    }

    async fn browse(&self, request: Request<rpc::BrowseVolumeRequest>) -> Result<Response<Self::BrowseStream>, Status> {
        authorization::check(&request)?;
        Ok(Response::new(Box::pin(self.0.browse(request.into_inner()))))
    }

    async fn export(&self, request: Request<rpc::VolumeClaim>) -> Result<Response<Self::ExportStream>, Status> {
        authorization::check(&request)?;
        Ok(Response::new(Box::pin(self.0.export(request.into_inner()))))
    }

    async fn import(
        &self,
        request: Request<Streaming<rpc::ImportVolumeRequest>>,
    ) -> Result<Response<rpc::ImportVolumeResponse>, Status> {
        authorization::check(&request)?;
        Ok(Response::new(self.0.import(request.into_inner()).await?))
    }
}

impl rpc::volume_moves_server::VolumeMoves for Service {
    type SendStream = ResponseStream<rpc::VolumeChunk>;

    async fn send(&self, request: Request<rpc::VolumeRevision>) -> Result<Response<Self::SendStream>, Status> {
        authorization::check(&request)?;
        Ok(Response::new(Box::pin(self.0.send(request.into_inner()))))
    }

    async fn receive(
        &self,
        request: Request<Streaming<rpc::ReceiveVolumeRequest>>,
    ) -> Result<Response<rpc::VolumeStepResponse>, Status> {
        authorization::check(&request)?;
        self.0.receive(request.into_inner()).await?;
        Ok(Response::new(rpc::VolumeStepResponse {}))
    }

    async fn discard(
        &self,
        request: Request<rpc::VolumeRevision>,
    ) -> Result<Response<rpc::VolumeStepResponse>, Status> {
        authorization::check(&request)?;
        self.0.discard(request.into_inner()).await?;
        Ok(Response::new(rpc::VolumeStepResponse {}))
    }
}
