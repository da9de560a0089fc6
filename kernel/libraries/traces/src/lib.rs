//! Spans of OpenTelemetry, and their export by OTLP over gRPC. A span that is not sampled is a `None`: it reads no clock and
//! allocates nothing. No work waits for the collector.
mod config;
mod export;
mod otlp;
#[cfg(test)]
mod tests;

pub use config::{Config, ConfigError};

use otlp::KeyValue;
use std::{
    fmt::Display,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};
use tokio::sync::mpsc;

/// The header that names the parent of a span (<https://www.w3.org/TR/trace-context/>).
pub const TRACEPARENT: &str = "traceparent";

/// Limit of the spans that wait for their export.
const MAX_QUEUED: usize = 2048;
/// Limit of a name or a value, which a client may have chosen.
const MAX_CHARS: usize = 256;

tokio::task_local! {
    static CURRENT: Option<Context>;
}

/// The span of a request that takes several calls. The first call begins it.
pub type SharedSpan = Arc<parking_lot::Mutex<Option<Span>>>;

/// Begins traces. The default one samples nothing.
#[derive(Clone, Debug, Default)]
pub struct Tracer {
    queue: Option<mpsc::Sender<otlp::Span>>,
    rate_per_million: u32,
}

impl Tracer {
    /// Starts the export, on the current runtime.
    pub fn start(config: &Config, service: &str, instance: &str) -> Self {
        let (queue, ended) = mpsc::channel(MAX_QUEUED);
        let names = [
            ("service.name", service),
            ("service.instance.id", instance),
            ("host.name", instance),
        ];
        let attributes = names
            .map(|(key, name)| KeyValue::new(key, Some(name.to_owned()), None))
            .into();
        tokio::spawn(export::run(
            config.endpoint.clone(),
            otlp::Resource { attributes },
            ended,
        ));
        Tracer {
            queue: Some(queue),
            rate_per_million: config.sampling_rate_per_million,
        }
    }

    pub fn is_on(&self) -> bool {
        self.queue.is_some()
    }

    /// Begins a trace, which is sampled at the configured rate.
    pub fn span(&self, name: &str) -> Span {
        Span::begin(self.parent(None), name, otlp::KIND_INTERNAL)
    }

    /// Begins the span of a request. A valid `traceparent` decides whether it is sampled, so pass only that of a trusted caller.
    pub fn request(&self, name: &str, traceparent: Option<&str>) -> Span {
        Span::begin(self.parent(traceparent), name, otlp::KIND_SERVER)
    }

    fn parent(&self, traceparent: Option<&str>) -> Option<Context> {
        let queue = self.queue.as_ref()?;
        let root = || {
            (
                rand::random(),
                0,
                rand::random_range(0..config::MILLION) < self.rate_per_million,
            )
        };
        let (trace, span, is_sampled) = traceparent.and_then(parse_traceparent).unwrap_or_else(root);
        is_sampled.then(|| Context {
            queue: queue.clone(),
            trace,
            span,
        })
    }
}

/// Returns the ids of the trace and the span, and whether they are sampled. Later versions may have more parts.
fn parse_traceparent(text: &str) -> Option<(u128, u64, bool)> {
    let mut parts = text.split('-');
    let mut number = |digits: usize| {
        let is_hex =
            |part: &&str| part.len() == digits && part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        u128::from_str_radix(parts.next().filter(is_hex)?, 16).ok()
    };
    let version = number(2)?;
    let trace = number(32)?;
    let span = number(16)?;
    let flags = number(2)?;
    let is_valid = version != 0xff && trace != 0 && span != 0 && (version > 0 || parts.next().is_none());
    is_valid.then_some((trace, span as u64, flags & 1 == 1))
}

/// A place in a sampled trace.
#[derive(Clone, Debug)]
struct Context {
    queue: mpsc::Sender<otlp::Span>,
    trace: u128,
    /// 0 above the root.
    span: u64,
}

/// A span, which ends when it is dropped.
#[derive(Debug, Default)]
pub struct Span(Option<Box<(Context, otlp::Span)>>);

impl Span {
    fn begin(parent: Option<Context>, name: &str, kind: i32) -> Self {
        let Some(parent) = parent else { return Span(None) };
        let span = rand::random::<u64>().max(1);
        let data = otlp::Span {
            trace_id: parent.trace.to_be_bytes().into(),
            span_id: span.to_be_bytes().into(),
            parent_span_id: if parent.span == 0 {
                Vec::new()
            } else {
                parent.span.to_be_bytes().into()
            },
            name: shortened(name),
            kind,
            start_time_unix_nano: now(),
            ..Default::default()
        };
        Span(Some(Box::new((Context { span, ..parent }, data))))
    }

    fn context(&self) -> Option<Context> {
        self.0.as_deref().map(|(context, _)| context.clone())
    }

    pub fn is_sampled(&self) -> bool {
        self.0.is_some()
    }

    pub fn child(&self, name: &str) -> Span {
        Span::begin(self.context(), name, otlp::KIND_INTERNAL)
    }

    /// Makes this span the parent for [`Span::in_scope`] within a future.
    pub fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.context(), work)
    }

    /// Begins a child of the span in whose scope the task is.
    pub fn in_scope(name: &str) -> Span {
        Span::begin(
            CURRENT.try_with(Option::clone).ok().flatten(),
            name,
            otlp::KIND_INTERNAL,
        )
    }

    pub fn set(&mut self, key: &'static str, value: impl Display) {
        if let Some((_, data)) = self.0.as_deref_mut() {
            data.attributes.push(KeyValue::new(key, Some(shortened(value)), None));
        }
    }

    pub fn set_number(&mut self, key: &'static str, value: i64) {
        if let Some((_, data)) = self.0.as_deref_mut() {
            data.attributes.push(KeyValue::new(key, None, Some(value)));
        }
    }

    pub fn fail(&mut self, error: impl Display) {
        if let Some((_, data)) = self.0.as_deref_mut() {
            data.status = Some(otlp::Status {
                message: shortened(error),
                code: otlp::STATUS_ERROR,
            });
        }
    }

    /// Returns the header by which another program continues the trace.
    pub fn traceparent(&self) -> Option<String> {
        let (Context { trace, span, .. }, _) = self.0.as_deref()?;
        Some(format!("00-{trace:032x}-{span:016x}-01"))
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        let Some(sampled) = self.0.take() else { return };
        let (context, mut data) = *sampled;
        data.end_time_unix_nano = now().max(data.start_time_unix_nano);
        if context.queue.try_send(data).is_err() {
            export::SPANS.add(["dropped"], 1);
        }
    }
}

fn shortened(text: impl Display) -> String {
    text.to_string().chars().take(MAX_CHARS).collect()
}

fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_nanos() as u64
}
