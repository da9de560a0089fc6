//! The flags `--as`, `--as-group` and `--as-uid`, which make all calls of a session those of another user.
use super::Session;
use crate::contexts::Access;
use anyhow::{Result, ensure};
use clap::Args;
use sampan_api::rpc;
use std::time::Duration;
use tonic::{Code, Request, Response, Status, metadata::AsciiMetadataValue, service::Interceptor};

#[derive(Clone, Debug, Default, Args)]
pub struct Impersonation {
    /// User to act as, such as anna or system:serviceaccount:NAMESPACE:NAME
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// Group to act as, with --as; repeat the flag for several
    #[arg(long, global = true, value_name = "GROUP")]
    as_group: Vec<String>,
    /// Uid to act as, with --as
    #[arg(long, global = true, value_name = "UID")]
    as_uid: Option<String>,
}

impl Impersonation {
    /// Returns whether one of the flags is given.
    pub fn is_set(&self) -> bool {
        self.as_user.is_some() || !self.as_group.is_empty() || self.as_uid.is_some()
    }

    /// Checks that the servers know impersonation, if a flag asks for it. An older server ignores the headers, and would make
    /// the calls with all the rights of the caller. Sessions are opened synchronously, so this waits for a thread with a runtime
    /// of its own.
    ///
    /// # Errors
    /// If a server is too old, or as [`Session::once`].
    pub fn check_servers(&self, access: &Access, timeout: Duration) -> Result<()> {
        if !self.is_set() {
            return Ok(());
        }
        let access = access.clone();
        let ask = move || -> Result<bool> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(ask_for_roles(&access, timeout))
        };
        let answer = std::thread::spawn(ask).join();
        let is_known = answer.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        ensure!(
            is_known,
            "a server of this cluster is too old for --as, and would act with your own rights: upgrade all servers"
        );
        Ok(())
    }
}

/// Returns whether the cluster serves roles. It does once all of its servers know them, and impersonation with them.
async fn ask_for_roles(access: &Access, timeout: Duration) -> Result<bool> {
    let session = Session::open(access, timeout)?;
    let request = rpc::DiscoverRequest {
        api_version: "rbac.authorization.k8s.io/v1".to_owned(),
        plural: "clusterroles".to_owned(),
        ..rpc::DiscoverRequest::default()
    };
    let discover = || async {
        let answer = session.objects().discover(request.clone()).await;
        has_roles(answer.map(Response::into_inner)).map(Response::new)
    };
    session.retry(discover).await
}

fn has_roles(answer: Result<rpc::DiscoverResponse, Status>) -> Result<bool, Status> {
    match answer {
        Ok(response) => Ok(!response.kinds.is_empty()),
        Err(status) if status.code() == Code::Unimplemented => Ok(false),
        // Only a server that implements the call can deny it.
        Err(status) if status.code() == Code::PermissionDenied => Ok(true),
        Err(status) => Err(status),
    }
}

impl Interceptor for Impersonation {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let headers = [
            ("impersonate-user", self.as_user.as_slice()),
            ("impersonate-group", self.as_group.as_slice()),
            ("impersonate-uid", self.as_uid.as_slice()),
        ];
        for (header, names) in headers {
            for name in names {
                let value = AsciiMetadataValue::try_from(name.as_bytes());
                let value = value.map_err(|_| Status::invalid_argument(format!("{name:?} has control characters")))?;
                request.metadata_mut().append(header, value);
            }
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_without_roles_cannot_impersonate() {
        assert!(!has_roles(Err(Status::unimplemented(""))).unwrap());
        let mut response = rpc::DiscoverResponse::default();
        assert!(!has_roles(Ok(response.clone())).unwrap());
        response.kinds.push(rpc::Kind::default());
        assert!(has_roles(Ok(response)).unwrap());
        assert!(has_roles(Err(Status::permission_denied(""))).unwrap());
        assert!(has_roles(Err(Status::unavailable(""))).is_err());
    }
}
