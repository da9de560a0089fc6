//! Requests the metrics of a pod through its node's port forwarding, since a server may have no route to pods.
use super::{ReadError, TIMEOUT, exposition::SeriesSum};
use crate::node_clients::NodeClients;
use http_body_util::BodyExt;
use sampan_api::{
    ApiError, Object, dormant,
    views::{Container, PodSpec},
};
use sampan_http::redirect::{Get, GetError, Policy};
use std::fmt::Display;
use tokio::io::DuplexStream;
use url::Url;

/// Size of the buffer between the HTTP client and the stream to the node.
const BUFFER_BYTES: usize = 32 << 10;

const MAX_REDIRECTS: usize = 10;

const HEADERS: [(&str, &str); 2] = [("accept", "text/plain;version=0.0.4"), ("connection", "close")];

/// A probe does not keep a dormant pod awake.
const AS_PROBE: [(&str, &str); 3] = [HEADERS[0], HEADERS[1], ("user-agent", "kube-probe/autoscaler")];

/// Passes the pod's metrics to `sum`.
pub(super) async fn scrape(nodes: &NodeClients, pod: &Object, sum: &mut SeriesSum<'_>) -> Result<(), ReadError> {
    let annotation = |name: &str| pod.metadata.annotations.get(name).map(String::as_str);
    if annotation("prometheus.io/scheme").is_some_and(|scheme| scheme != "http") {
        return Err(ReadError::Scheme);
    }
    let port = annotation("prometheus.io/port").map_or_else(|| declared_port(pod), |port| port.parse().ok());
    let port = port.ok_or(ReadError::NoPort)?;
    let path = annotation("prometheus.io/path").unwrap_or("/metrics");
    let is_dormant = dormant::has_handler(&pod.metadata);
    let headers: &[_] = if is_dormant { &AS_PROBE } else { &HEADERS };
    let read = follow(|pipe| nodes.forward_to_pod(pod, port, pipe), port, path, headers, sum);
    let read = tokio::time::timeout(TIMEOUT, read).await;
    read.map_err(|_| ReadError::Timeout(format!("port {port}")))?
}

/// Requests a path, and follows redirects within the port. `forward` connects a pipe to the port.
async fn follow<F: Future<Output = Result<(), ApiError>>>(
    forward: impl Fn(DuplexStream) -> Result<F, ApiError>,
    port: u16,
    path: &str,
    headers: &[(&str, &str)],
    sum: &mut SeriesSum<'_>,
) -> Result<(), ReadError> {
    let url = Url::parse(&format!("http://localhost:{port}/{}", path.trim_start_matches('/'))).map_err(failed)?;
    let mut get = Get::new(url, headers, Policy::SameOrigin, MAX_REDIRECTS);
    loop {
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let forwarding = forward(far)?;
        let is_read = tokio::select! {
            biased;
            Err(error) = forwarding => return Err(error.into()),
            result = read(&mut get, near, port, sum) => result?,
        };
        if is_read {
            return Ok(());
        }
    }
}

/// Returns the port with the name `metrics`, or else the first TCP port.
fn declared_port(pod: &Object) -> Option<u16> {
    let spec = pod.field_value("spec");
    let spec = PodSpec::new(&spec);

    let containers = spec.containers().iter().chain(spec.init_containers());
    let tcp = containers
        .flat_map(Container::ports)
        .filter(|port| port.protocol() == "TCP");
    let port = tcp.min_by_key(|port| port.name() != "metrics")?;
    port.container_port().try_into().ok()
}

/// Passes the response to `sum`. Returns false if it is a redirect that must be followed.
async fn read(get: &mut Get<'_>, pipe: DuplexStream, port: u16, sum: &mut SeriesSum<'_>) -> Result<bool, ReadError> {
    let mut response = match get.send(Box::new(pipe)).await {
        Ok(Some(response)) => response,
        Ok(None) => return Ok(false),
        Err(GetError::Redirects(_)) => {
            return Err(failed(format!("port {port} redirects more than {MAX_REDIRECTS} times")));
        }
        Err(error) => return Err(failed(error)),
    };
    if response.status().is_redirection() && response.headers().contains_key("location") {
        return Err(failed(format!("port {port} redirects to another host, port or scheme")));
    }
    if !response.status().is_success() {
        return Err(failed(format!("{} from port {port}", response.status())));
    }
    while let Some(frame) = response.frame().await {
        sum.feed(&frame.map_err(failed)?.into_data().unwrap_or_default())?;
    }
    Ok(true)
}

fn failed(error: impl Display) -> ReadError {
    ReadError::Http(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::LabelSelector;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

    async fn serve(pipe: DuplexStream) -> Result<(), ApiError> {
        let (mut pipe, mut head) = (BufReader::new(pipe), String::new());
        while pipe.read_line(&mut head).await.unwrap() > 2 {}
        let status = match head.split(' ').nth(1).unwrap() {
            "/metrics" => "307 Temporary Redirect\r\nlocation: http://localhost:8080/metrics/",
            "/away" => "302 Found\r\nlocation: http://localhost:8081/metrics/",
            "/loop" => "302 Found\r\nlocation: loop",
            _ => "200 OK",
        };
        let response = format!("HTTP/1.1 {status}\r\ncontent-length: 7\r\n\r\njobs 3\n");
        pipe.write_all(response.as_bytes()).await.unwrap();
        Ok(())
    }

    #[tokio::test]
    async fn redirects_within_the_port_are_followed() {
        for (path, is_read) in [("/metrics", true), ("/away", false), ("/loop", false)] {
            let mut sum = SeriesSum::new("jobs", LabelSelector::default());
            let read = follow(|pipe| Ok(serve(pipe)), 8080, path, &HEADERS, &mut sum).await;
            assert_eq!(
                (read.is_ok(), sum.finish(0).is_ok()),
                (is_read, is_read),
                "{path}: {read:?}"
            );
        }
    }
}
