//! Refuses a server that is too old for this client. It would ignore parts of requests, such as the user to act as.
use super::Session;
use sampan_api::{
    rpc::{VersionRequest, cluster_client::ClusterClient},
    version::OLDEST_PEER,
};
use tonic::{Code, Status};

impl Session {
    /// Returns the refusal of the server, if it is too old. Only the first call of a session asks it.
    pub(super) async fn version_refusal(&self) -> Result<Option<&str>, Status> {
        let ask = || async {
            // Without impersonation, which the caller may be denied.
            let answer = ClusterClient::new(self.channel.clone())
                .version(VersionRequest {})
                .await;
            let version = match answer {
                Ok(answer) => Some(answer.into_inner().version),
                Err(status) if status.code() == Code::Unimplemented => None,
                Err(status) => return Err(status),
            };
            Ok(refusal(&self.server, version.as_deref()))
        };
        Ok(self.version_refusal.get_or_try_init(ask).await?.as_deref())
    }
}

/// The first versions cannot tell theirs.
fn refusal(server: &str, version: Option<&str>) -> Option<String> {
    let (major, minor) = OLDEST_PEER;
    version.is_none_or(is_too_old).then(|| {
        format!(
            "the server {server} has {}, and this sampan needs {major}.{minor} or later: use the sampan of that server, or \
             upgrade the cluster",
            version.map_or("an early version".to_owned(), |version| format!("the version {version}"))
        )
    })
}

fn is_too_old(version: &str) -> bool {
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
    let release = numbers.next().flatten().zip(numbers.next().flatten());
    release.is_none_or(|release| release < OLDEST_PEER)
}
