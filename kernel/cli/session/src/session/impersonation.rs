//! The flags `--as`, `--as-group` and `--as-uid`, which make all calls of a session those of another user.
use clap::Args;
use tonic::{Request, Status, metadata::AsciiMetadataValue, service::Interceptor};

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
