//! Sends ended spans to the collector, in batches. Spans that it does not take are counted and dropped.
use crate::{config, otlp};
use http::uri::PathAndQuery;
use sampan_metrics::Counter;
use std::{error::Error, time::Duration};
use tokio::sync::mpsc;
use tonic::{Request, client::Grpc, transport::Channel};
use tonic_prost::ProstCodec;

const MAX_BATCH: usize = 512;
/// Time in which a batch fills up.
const BATCH_DELAY: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(10);

pub static SPANS: Counter<1> = Counter::new(
    "sampan_trace_spans_total",
    "Sampled spans: exported, or dropped",
    ["result"],
);

/// Runs until the tracer and all its spans are dropped.
pub async fn run(collector: String, resource: otlp::Resource, mut queue: mpsc::Receiver<otlp::Span>) {
    let Some(endpoint) = config::endpoint(&collector) else {
        return tracing::warn!(collector, "cannot export traces: the address is not valid");
    };
    let mut client = Grpc::new(endpoint.connect_timeout(TIMEOUT).connect_lazy());
    let mut batch = Vec::new();
    let mut is_failing = false;
    while let count @ 1.. = queue.recv_many(&mut batch, MAX_BATCH).await {
        let scope_spans = vec![otlp::ScopeSpans {
            spans: std::mem::take(&mut batch),
        }];
        let resource_spans = vec![otlp::ResourceSpans {
            resource: resource.clone(),
            scope_spans,
        }];
        let sent = tokio::time::timeout(TIMEOUT, send(&mut client, otlp::ExportRequest { resource_spans })).await;
        let sent = sent.unwrap_or_else(|elapsed| Err(elapsed.into()));
        if let (Err(error), false) = (&sent, is_failing) {
            tracing::warn!(collector, %error, "cannot export traces: they are dropped until the collector answers");
        }
        is_failing = sent.is_err();
        SPANS.add([if is_failing { "dropped" } else { "exported" }], count as u64);
        if count < MAX_BATCH {
            tokio::time::sleep(BATCH_DELAY).await;
        }
    }
}

async fn send(client: &mut Grpc<Channel>, request: otlp::ExportRequest) -> Result<(), Box<dyn Error + Send + Sync>> {
    client.ready().await?;
    let codec = ProstCodec::<otlp::ExportRequest, ()>::default();
    client
        .unary(Request::new(request), PathAndQuery::from_static(otlp::EXPORT), codec)
        .await?;
    Ok(())
}
