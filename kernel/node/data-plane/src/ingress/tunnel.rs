//! Upgraded connections: bytes are copied in both directions until one side ends, nothing is sent for too long, or the
//! node stops.
use super::{activity::ActivityTimer, metrics::IngressCounter, proxy::Proxy};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::sync::Arc;
use tokio::io::copy_bidirectional;

/// Joins both sides, once the HTTP connections have released them.
pub fn spawn(proxy: &Arc<Proxy>, client: OnUpgrade, backend: OnUpgrade, activity: Arc<ActivityTimer>) {
    proxy.metrics.count(IngressCounter::Upgraded);
    let (stopping, idle) = (proxy.stopping.clone(), proxy.timeouts.idle);
    proxy.tunnels.spawn(async move {
        let joined = async {
            let sides = tokio::try_join!(client, backend).map_err(|error| error.to_string())?;
            let (mut client, mut backend) = (TokioIo::new(sides.0), TokioIo::new(sides.1));
            let copied = copy_bidirectional(&mut client, &mut backend).await;
            copied.map_err(|error| error.to_string())
        };
        tokio::select! {
            result = joined => match result {
                Ok((sent, received)) => tracing::debug!(sent, received, "an upgraded connection ended"),
                Err(error) => tracing::debug!(%error, "an upgraded connection failed"),
            },
            () = activity.idle_for(idle) => tracing::debug!("an upgraded connection was idle for too long"),
            () = stopping.cancelled() => {}
        }
    });
}
