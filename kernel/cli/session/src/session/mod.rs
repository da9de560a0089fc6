//! The client side of the gRPC protocol, with timeouts, retries of idempotent calls, and errors that name the next
//! step.
mod certificate_warnings;
mod connect;
mod current_channel;
mod impersonation;
mod log_stream;
mod pages;
mod polling;
mod retry;
mod server_version;
mod watch_event;
mod watcher;
mod writer;

pub use certificate_warnings::ContextCertificate;
pub use connect::{channel, credentials};
pub use impersonation::Impersonation;
pub use log_stream::LogStream;
pub use pages::Pages;
pub use watch_event::WatchEvent;
pub use watcher::Watcher;
pub use writer::Writer;

use crate::{contexts::Access, failure};
use anyhow::Result;
use current_channel::CurrentChannel;
use parking_lot::Mutex;
use sampan_api::{
    Key, Reason, kinds,
    rpc::{
        self, WriteResponse, certificates_client::CertificatesClient, cluster_client::ClusterClient,
        history_client::HistoryClient, keys_client::KeysClient, membership_client::MembershipClient,
        objects_client::ObjectsClient, planning_client::PlanningClient, plugins_client::PluginsClient,
        runtime_client::RuntimeClient, trust_client::TrustClient, undo_client::UndoClient,
        volumes_client::VolumesClient, write_response::Outcome,
    },
};
use sampan_manifests::doc::{AnyObject, Doc};
use sampan_tls::servers::Servers;
use serde_json::Value;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};
use tonic::{Status, service::interceptor::InterceptedService};

/// A connection whose calls name the user to act as, if there is one.
pub type Connection = InterceptedService<CurrentChannel, Impersonation>;

/// Maximum size of a response: a page of the largest objects. Bytes.
const MAX_RESPONSE: usize = 1 << 30;

/// Objects per page of a list, as in kubectl.
pub const PAGE: u32 = 500;

/// A session with a cluster.
#[derive(Clone)]
pub struct Session {
    access: Arc<Access>,
    servers: Servers,
    /// Connection to one of the servers.
    channel: CurrentChannel,
    certificate: Arc<ContextCertificate>,
    /// `https://127.0.0.1:7443`, or several with commas between them.
    pub server: String,
    /// Namespace of requests and of objects without one.
    pub namespace: String,
    /// Whether the namespace is from the command line.
    pub namespace_given: bool,
    pub impersonation: Impersonation,
    timeout: Duration,
    /// When the current server was last seen to have a leader.
    leader_seen: Arc<Mutex<Option<Instant>>>,
    /// Set once a server has told its version.
    version_refusal: Arc<tokio::sync::OnceCell<Option<String>>>,
}

/// Objects, and the revision of the list.
#[derive(Default)]
pub struct Listing {
    pub objects: Vec<Doc>,
    pub revision: u64,
}

/// Options of write requests.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteOptions {
    /// Server-side dry run.
    pub dry_run: bool,
    /// Handling of unknown fields.
    pub unknown: rpc::FieldValidation,
}

/// Result of a write.
#[derive(Clone, Debug)]
pub struct Written {
    pub object: Option<Doc>,
    pub outcome: Outcome,
    pub warnings: Vec<String>,
}

impl Session {
    /// Opens a session. The first call connects to the server.
    ///
    /// # Errors
    /// If the address or the certificates are malformed.
    pub fn open(access: &Access, timeout: Duration) -> Result<Self> {
        let servers = Servers::parse(&access.server);
        Ok(Session {
            channel: CurrentChannel::new(connect::channel_to(access, servers.clone())?),
            access: Arc::new(access.clone()),
            servers,
            certificate: Arc::new(ContextCertificate::of(access)?),
            server: access.server.clone(),
            namespace: access.namespace.clone(),
            namespace_given: false,
            impersonation: Impersonation::default(),
            timeout,
            leader_seen: Arc::default(),
            version_refusal: Arc::default(),
        })
    }

    /// Returns a session whose requests have at least this timeout, for those that take the server long.
    #[must_use]
    pub fn with_min_timeout(&self, timeout: Duration) -> Self {
        Session {
            timeout: self.timeout.max(timeout),
            ..self.clone()
        }
    }

    /// Returns the connection, for the calls of `sampan_relay`.
    pub fn channel(&self) -> Connection {
        InterceptedService::new(self.channel.clone(), self.impersonation.clone())
    }

    /// Returns the name of the context.
    pub fn context(&self) -> &str {
        &self.access.context
    }

    /// Returns the client certificate.
    pub fn certificate(&self) -> &ContextCertificate {
        &self.certificate
    }

    pub fn certificates(&self) -> CertificatesClient<Connection> {
        CertificatesClient::new(self.channel())
    }

    pub fn trust(&self) -> TrustClient<Connection> {
        TrustClient::new(self.channel())
    }

    pub fn objects(&self) -> ObjectsClient<Connection> {
        ObjectsClient::new(self.channel()).max_decoding_message_size(MAX_RESPONSE)
    }

    pub fn cluster(&self) -> ClusterClient<Connection> {
        ClusterClient::new(self.channel()).max_decoding_message_size(MAX_RESPONSE)
    }

    pub fn history(&self) -> HistoryClient<Connection> {
        HistoryClient::new(self.channel()).max_decoding_message_size(MAX_RESPONSE)
    }

    pub fn undo(&self) -> UndoClient<Connection> {
        UndoClient::new(self.channel()).max_decoding_message_size(MAX_RESPONSE)
    }

    pub fn rollouts(&self) -> rpc::rollouts_client::RolloutsClient<Connection> {
        rpc::rollouts_client::RolloutsClient::new(self.channel())
    }

    pub fn planning(&self) -> PlanningClient<Connection> {
        PlanningClient::new(self.channel()).max_decoding_message_size(MAX_RESPONSE)
    }

    pub fn keys(&self) -> KeysClient<Connection> {
        KeysClient::new(self.channel())
    }

    pub fn membership(&self) -> MembershipClient<Connection> {
        MembershipClient::new(self.channel())
    }

    pub fn plugins(&self) -> PluginsClient<Connection> {
        PluginsClient::new(self.channel()).max_decoding_message_size(MAX_RESPONSE)
    }

    pub fn runtime(&self) -> RuntimeClient<Connection> {
        RuntimeClient::new(self.channel()).max_decoding_message_size(MAX_RESPONSE)
    }

    pub fn volumes(&self) -> VolumesClient<Connection> {
        VolumesClient::new(self.channel()).max_decoding_message_size(MAX_RESPONSE)
    }

    /// Converts the error of a call to one for the user.
    pub fn error(&self, status: Status) -> anyhow::Error {
        connect::explain(status, &self.server, &self.certificate)
    }

    /// # Errors
    /// `NotFound`, or as [`Session::once`].
    pub async fn get(&self, key: &Key) -> Result<Doc> {
        let request = rpc::GetRequest::of(key);
        let get = || async { self.objects().get(request.clone()).await };
        let object = self.retry(get).await?;
        Ok(Doc::from_message(&object)?)
    }

    /// As [`Self::get`], but returns `None` if the object does not exist.
    pub async fn find(&self, key: &Key) -> Result<Option<Doc>> {
        match self.get(key).await {
            Err(error) if failure::is_not_found(&error) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Lists all selected objects, page by page.
    pub async fn list(&self, selection: &rpc::Selection) -> Result<Listing> {
        match self.list_by(selection, PAGE).await {
            // The revision of the pages has been compacted meanwhile. This cannot happen to a single page with all
            // objects.
            Err(error) if failure::reason(&error) == Some(Reason::Expired) => self.list_by(selection, 0).await,
            // A server of the last release may lack the kind, so it has no such objects. `get all` and `--prune` list it anyway.
            Err(error) if failure::is_not_found(&error) && kinds::of_resource(&selection.resource).is_some() => {
                Ok(Listing::default())
            }
            other => other,
        }
    }

    async fn list_by(&self, selection: &rpc::Selection, limit: u32) -> Result<Listing> {
        let mut listing = Listing::default();
        let request = rpc::ListRequest {
            selection: Some(selection.clone()),
            limit,
            ..rpc::ListRequest::default()
        };
        let mut pages = self.pages(request).await?;
        while let Some(page) = pages.next().await? {
            for object in &page.objects {
                listing.objects.push(Doc::from_message(object)?);
            }
            listing.revision = page.revision;
        }
        Ok(listing)
    }

    /// Watches changes after `revision`; with 0, the watch begins with the existing objects.
    pub fn watch(&self, selection: rpc::Selection, revision: u64) -> Watcher {
        Watcher::new(self.clone(), selection, revision)
    }

    /// As [`Session::watch`], for one object. It is polled if the user may not watch it.
    pub fn watch_object(&self, key: &Key, revision: u64) -> Watcher {
        self.watch(rpc::Selection::named(key), revision).or_polling(key)
    }

    /// Requests the status of the cluster.
    ///
    /// # Errors
    /// If no server responds.
    pub async fn status(&self) -> Result<rpc::StatusResponse> {
        let status = || async { self.cluster().status(rpc::StatusRequest::default()).await };
        self.retry(status).await
    }

    /// Sends a creation that stores nothing and can be repeated, such as a review, and returns the server's object.
    pub async fn evaluate(&self, request: rpc::CreateRequest) -> Result<Value> {
        let create = || async { self.objects().create(request.clone()).await };
        let object = self.retry(create).await?.object.unwrap_or_default();
        Ok(serde_json::from_slice(&object.json)?)
    }

    /// Returns a writer that batches the plans of concurrent tasks.
    pub fn writer(&self) -> Writer {
        Writer::new(self.clone())
    }

    /// # Errors
    /// As [`Session::once`].
    pub async fn create(&self, value: &Value, options: WriteOptions) -> Result<Written> {
        self.create_as("", value, options).await
    }

    /// Creates an object with a record of its field managers, unless the manager's name is empty.
    ///
    /// # Errors
    /// As [`Session::once`].
    pub async fn create_as(&self, manager: &str, value: &Value, options: WriteOptions) -> Result<Written> {
        let default_namespace = self.namespace.clone();
        let request = rpc::CreateRequest {
            field_manager: manager.to_owned(),
            json: value.to_string().into(),
            default_namespace,
            dry_run: options.dry_run,
            field_validation: options.unknown.into(),
            ..rpc::CreateRequest::default()
        };
        let create = || async { self.objects().create(request.clone()).await };
        Written::of(self.write(options.dry_run, create).await?)
    }

    /// # Errors
    /// As [`Session::once`].
    pub async fn replace(&self, value: &Value, options: WriteOptions) -> Result<Written> {
        let default_namespace = self.namespace.clone();
        let json = value.to_string().into();
        let request = rpc::ReplaceRequest {
            json,
            default_namespace,
            status: false,
            dry_run: options.dry_run,
            field_validation: options.unknown.into(),
            ..rpc::ReplaceRequest::default()
        };
        let revision = AnyObject::new(value).metadata().resource_version();
        let is_guarded = options.dry_run || !matches!(revision, "" | "0");
        let replace = || async { self.objects().replace(request.clone()).await };
        Written::of(self.write(is_guarded, replace).await?)
    }

    /// # Errors
    /// As [`Session::once`].
    pub async fn apply(&self, value: &Value, options: WriteOptions) -> Result<Written> {
        let request = self.apply_request(value, options);
        let apply = || async { self.objects().apply(request.clone()).await };
        Written::of(self.retry(apply).await?)
    }

    pub fn apply_request(&self, value: &Value, options: WriteOptions) -> rpc::ApplyRequest {
        rpc::ApplyRequest {
            json: value.to_string().into(),
            default_namespace: self.namespace.clone(),
            dry_run: options.dry_run,
            field_validation: options.unknown.into(),
        }
    }

    /// # Errors
    /// As [`Session::once`].
    pub async fn server_side_apply(&self, request: &rpc::ServerSideApplyRequest) -> Result<Written> {
        let apply = || async { self.objects().server_side_apply(request.clone()).await };
        Written::of(self.retry(apply).await?)
    }

    /// # Errors
    /// As [`Session::once`].
    pub async fn patch(&self, request: rpc::PatchRequest) -> Result<Written> {
        let patch = || async { self.objects().patch(request.clone()).await };
        Written::of(self.write(request.dry_run || request.expect != 0, patch).await?)
    }

    /// Applies a merge patch to everything but the status.
    pub async fn merge(&self, key: &Key, patch: &Value, expect: u64) -> Result<Written> {
        let patch = patch.to_string().into();
        let r#type = rpc::PatchType::Merge.into();
        let key = Some(key.into());
        self.patch(rpc::PatchRequest {
            key,
            r#type,
            patch,
            expect,
            ..rpc::PatchRequest::default()
        })
        .await
    }

    /// # Errors
    /// As [`Session::once`].
    pub async fn delete(&self, request: rpc::DeleteRequest) -> Result<Written> {
        let is_guarded = request.dry_run || request.expect != 0 || !request.uid.is_empty();
        let attempts = AtomicU32::new(0);
        let delete = || async {
            attempts.fetch_add(1, Ordering::Relaxed);
            self.objects().delete(request.clone()).await
        };
        match self.write(is_guarded, delete).await {
            // An earlier attempt, whose response was lost, has deleted it.
            Err(error) if attempts.load(Ordering::Relaxed) > 1 && failure::is_not_found(&error) => Ok(Written {
                object: None,
                outcome: Outcome::Deleted,
                warnings: Vec::new(),
            }),
            response => Written::of(response?),
        }
    }
}

impl Written {
    fn of(response: WriteResponse) -> Result<Self> {
        let object = response.object.as_ref().filter(|object| !object.json.is_empty());
        let object = object.map(Doc::from_message).transpose()?;
        Ok(Written {
            object,
            outcome: response.outcome(),
            warnings: response.warnings,
        })
    }

    /// Prints the server's warnings.
    pub fn warn(&self) {
        self.warnings
            .iter()
            .for_each(|warning| sampan_output::terminal::warn(warning));
    }
}
