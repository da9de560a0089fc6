//! `token rotate-key`: replaces the key that signs the tokens of ServiceAccounts.
use anyhow::Result;
use sampan_api::rpc;
use sampan_output::{progress, terminal};
use sampan_session::Session;
use std::time::Duration;

/// Agents of every version replace the tokens of pods within a day.
pub const DEFAULT_GRACE: &str = "24h";

/// Longer than the server waits for the other servers.
const TIMEOUT: Duration = Duration::from_secs(45);

/// Rotates the key. Tokens of all earlier keys are refused after `grace`.
pub async fn rotate(session: &Session, grace: Duration) -> Result<()> {
    let grace_seconds = u32::try_from(grace.as_secs()).unwrap_or(u32::MAX);
    let session = session.with_min_timeout(TIMEOUT);
    let request = rpc::RotateTokenKeyRequest { grace_seconds };
    let spinner = progress::spinner("giving the new key to the servers");
    let rotated = session.once(session.keys().rotate_token_key(request)).await;
    spinner.finish_and_clear();
    let rpc::RotateTokenKeyResponse { key_id, until, secrets } = rotated?;
    println!("key {key_id} signs the tokens of ServiceAccounts; earlier tokens are refused from {until} on");
    if !secrets.is_empty() {
        let secrets = secrets.join(", ");
        terminal::warn(&format!(
            "these Secrets get new tokens, so replace the copies of their old ones: {secrets}"
        ));
    }
    Ok(())
}
