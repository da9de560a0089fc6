//! Runs the lifecycle hooks of containers: a command, an HTTP request or a pause.
use super::{ProbeError, http, no_port, run_command};
use crate::{reconcile::port_number, runtime::ShimClient};
use k8s_openapi::api::core::v1::{Container, LifecycleHandler};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Longest time that a hook may take. Its container may end before, and the hook with it.
const HOOK_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// Why a hook failed.
#[derive(Debug, thiserror::Error)]
pub enum HookError {
    #[error("missing handler: expected exec, httpGet or sleep")]
    NoHandler,
    #[error("the command exited with {}: {}", .0.exit_code, .0.output)]
    Exited(sampan_shim::ExecResult),
    #[error("no answer")]
    Timeout,
    #[error(transparent)]
    Action(#[from] ProbeError),
}

/// Runs a hook. `address` is the pod's; `shim` runs commands in its containers.
pub async fn run(
    handler: &LifecycleHandler,
    container: &Container,
    address: &str,
    shim: Option<&ShimClient>,
) -> Result<(), HookError> {
    if let Some(action) = &handler.exec {
        let args = action.command.clone().unwrap_or_default();
        let result = run_command(&container.name, args, shim, HOOK_TIMEOUT).await?;
        return match result.exit_code {
            0 => Ok(()),
            _ => Err(HookError::Exited(result)),
        };
    }
    if let Some(action) = &handler.http_get {
        let port = port_number(&action.port, container).ok_or_else(|| no_port(&action.port))?;
        // As in Kubernetes, any answer is a success.
        let answered = timeout(HOOK_TIMEOUT, http::request(action, port, address)).await;
        answered.map_err(|_| HookError::Timeout)??;
        return Ok(());
    }
    let Some(action) = &handler.sleep else {
        return Err(HookError::NoHandler);
    };
    sleep(Duration::from_secs(u64::try_from(action.seconds).unwrap_or(0))).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::time::Instant;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    async fn hook(handler: Value) -> Result<(), String> {
        let container = serde_json::from_value(json!({"name": "c"})).unwrap();
        run(&serde_json::from_value(handler).unwrap(), &container, "127.0.0.1", None)
            .await
            .map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_hook_pauses_or_asks_over_http() {
        let begun = Instant::now();
        assert_eq!(hook(json!({"sleep": {"seconds": 1}})).await, Ok(()));
        assert_eq!(hook(json!({"sleep": {"seconds": 0}})).await, Ok(()));
        assert!(begun.elapsed() >= Duration::from_secs(1));

        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = vec![0; 1024];
            let length = stream.read(&mut request).await.unwrap();
            let answer = "HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n";
            stream.write_all(answer.as_bytes()).await.unwrap();
            String::from_utf8_lossy(&request[..length]).into_owned()
        });
        assert_eq!(hook(json!({"httpGet": {"path": "/drain", "port": port}})).await, Ok(()));
        assert!(server.await.unwrap().starts_with("GET /drain HTTP/1.1"));
    }

    #[tokio::test]
    async fn a_hook_that_cannot_run_fails() {
        let error = hook(json!({"exec": {"command": ["true"]}})).await.unwrap_err();
        assert_eq!(error, "the pod's shim is not connected");
        assert!(hook(json!({})).await.unwrap_err().contains("expected exec"));
    }
}
