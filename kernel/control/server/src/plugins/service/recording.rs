//! Streams recordings of policies to clients.
use super::Plugins;
use futures::{Stream, StreamExt, stream};
use sampan_api::{
    ApiError,
    rpc::{RecordRequest, RecordingPiece},
};
use sampan_objects::ResponseStream;
use sampan_scheduling::Recorded;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;

/// Size of a chunk; a line may be larger than a message.
const CHUNK_BYTES: usize = 256 << 10;

impl Plugins {
    /// Records the inputs and outputs of a slot from now on.
    pub(super) async fn record_slot(
        &self,
        request: &RecordRequest,
    ) -> Result<ResponseStream<RecordingPiece>, ApiError> {
        let recorded = self
            .policies
            .record(&request.slot, &self.cluster_name, request.decisions);
        let chunks = UnboundedReceiverStream::new(recorded.await?).flat_map(|recorded| stream::iter(chunks(recorded)));
        Ok(self.until_closing(chunks.map(Ok)))
    }

    /// Ends a stream when the server stops serving.
    pub(super) fn until_closing<T: 'static>(
        &self,
        chunks: impl Stream<Item = Result<T, Status>> + Send + 'static,
    ) -> ResponseStream<T> {
        Box::pin(chunks.take_until(self.serving.clone().cancelled_owned()))
    }
}

fn chunks(recorded: Recorded) -> Vec<RecordingPiece> {
    match recorded {
        Recorded::Line(line) => {
            let chunk = |data: &[u8]| RecordingPiece {
                data: data.to_vec().into(),
                why: String::new(),
            };
            line.chunks(CHUNK_BYTES).map(chunk).collect()
        }
        Recorded::End(why) => vec![RecordingPiece {
            data: Default::default(),
            why,
        }],
    }
}
