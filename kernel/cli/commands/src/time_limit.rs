//! The flag `--timeout` of commands that wait.
use std::time::Duration;
use tokio::time::error::Elapsed;

/// Runs a future for at most `limit`. As in kubectl, zero is no limit.
pub async fn within<T>(limit: Duration, future: impl Future<Output = T>) -> Result<T, Elapsed> {
    if limit.is_zero() {
        return Ok(future.await);
    }
    tokio::time::timeout(limit, future).await
}
