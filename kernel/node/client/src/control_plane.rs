//! Connection to the control plane, made on demand and again after it was lost.
use crate::{WatchCounts, backoff::BackoffPool, switches::Switches};
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key, Object, Plan, Reason, Revision, SERVERS_HOST,
    rpc::{
        self, certificates_client::CertificatesClient, image_sources_client::ImageSourcesClient,
        nodes_client::NodesClient, objects_client::ObjectsClient, plugins_client::PluginsClient,
        trust_client::TrustClient, tunnels_client::TunnelsClient,
    },
    service_account,
};
use sampan_tls::{
    Credentials, CredentialsError, Dialer, Tcp, grpc,
    servers::{Servers, endpoint},
};
use serde_json::json;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;
use tonic::{Response, Status, transport::Channel};

/// Size limit of a message, such as a list of many pods.
const MAX_MESSAGE: usize = 64 << 20;

/// Interval and timeout of a tunnel's pings, which also keep its mapping in a NAT router. They may wait behind data
/// on a slow link.
const TUNNEL_KEEP_ALIVE: Duration = Duration::from_secs(20);

/// Timeout of reading an object.
const GET_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of each chunk of a plugin's component.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout of a commit, which may wait for an election, and of other work whose repetition would load a slow server further:
/// a handshake, or a ping, whose failure ends all watches. TCP and the heartbeats notice a dead server earlier.
pub(crate) const PATIENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns whether a call has failed without a server's decision, so that a node may use what it has stored. A connection
/// that breaks during a call ends it with `Internal`.
pub fn is_unanswered(error: &ApiError) -> bool {
    matches!(error.reason, Reason::Unavailable | Reason::Timeout | Reason::Internal)
}

/// Client of the control plane. Clones share the connection.
///
/// After the node's certificate is replaced, new calls use a new connection; open streams keep the old one.
#[derive(Clone)]
pub struct ControlPlane {
    credentials: Arc<Credentials>,
    dialer: Dialer<Servers>,
    connection: Arc<Mutex<Connection>>,
    /// Number of the current connection. It increases with each switch.
    number: watch::Sender<u64>,
    /// False while the node's heartbeats fail.
    is_reachable: watch::Sender<bool>,
    servers: Servers,
    /// Paces the opening of watches: a node has dozens, and all nodes lose theirs at once.
    pub(crate) openings: Arc<BackoffPool>,
    watch_counts: Arc<WatchCounts>,
}

/// The current connection.
#[derive(Default)]
struct Connection {
    /// The channel, and the generation of the certificate that it uses.
    channel: Option<(u64, Channel)>,
    switches: Switches,
}

impl ControlPlane {
    /// Creates a client that connects with its first call. `servers` is a list in the format of contexts.
    pub fn new(servers: &str, credentials: Arc<Credentials>) -> Result<Self, CredentialsError> {
        let servers = Servers::parse(servers).shuffled().with_user_timeout();
        Ok(ControlPlane {
            dialer: credentials.dialer(servers.clone(), SERVERS_HOST)?,
            credentials,
            connection: Arc::default(),
            number: watch::Sender::new(0),
            is_reachable: watch::Sender::new(true),
            servers,
            openings: Arc::default(),
            watch_counts: Arc::default(),
        })
    }

    fn channel(&self) -> Channel {
        let generation = self.credentials.generation();
        let mut connection = self.connection.lock();
        match &connection.channel {
            Some((of, channel)) if *of == generation => channel.clone(),
            _ => connection.channel.insert(self.new_channel()).1.clone(),
        }
    }

    /// Returns a channel to the next server, with the generation of its certificate.
    pub(crate) fn new_channel(&self) -> (u64, Channel) {
        let endpoint = endpoint()
            .connect_timeout(PATIENT_TIMEOUT)
            .keep_alive_timeout(PATIENT_TIMEOUT);
        (
            self.credentials.generation(),
            grpc::Connector::new(self.dialer.clone()).connect_lazy(&endpoint),
        )
    }

    /// Drops the connection: the next call makes a new one.
    pub fn disconnect(&self) {
        self.replace_channel(None);
    }

    pub(crate) fn replace_channel(&self, channel: Option<(u64, Channel)>) {
        self.connection.lock().channel = channel;
        self.number.send_modify(|number| *number += 1);
    }

    /// Returns the number of the current connection.
    pub fn connection(&self) -> u64 {
        *self.number.borrow()
    }

    /// Like [`ControlPlane::connection`], but waits while the node's heartbeats fail. Loops that retry call it, so that only
    /// the heartbeats look for a server, and the loops go on as soon as one answers.
    pub async fn reachable_connection(&self) -> u64 {
        let mut is_reachable = self.is_reachable.subscribe();
        let _ = is_reachable.wait_for(|is| *is).await;
        self.connection()
    }

    /// Reports whether a server has answered the last heartbeat.
    pub fn set_reachable(&self, is: bool) {
        self.is_reachable.send_replace(is);
    }

    /// Sets the longest time for which the client stays with a server that cannot serve.
    pub fn set_heartbeat_interval(&self, interval: Duration) {
        self.connection.lock().switches.heartbeat_interval = interval;
    }

    /// Awaits a call that was made on the connection with that number. Returns `Unavailable` as soon as there is
    /// another connection, since the old one may never answer.
    ///
    /// # Errors
    /// Those of the call, and `Unavailable`.
    pub async fn on_connection<T>(
        &self,
        connection: u64,
        call: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let mut number = self.number.subscribe();
        tokio::select! {
            biased;
            answer = call => answer,
            _ = number.wait_for(|number| *number != connection) => {
                Err(ApiError::unavailable("disconnected from the server: it does not answer, or has no leader"))
            }
        }
    }

    /// Reports a failed call on that connection. If its server cannot serve, for example because there is no leader,
    /// later calls go to the next server.
    pub fn failed(&self, connection: u64, error: &ApiError) {
        let mut current = self.connection.lock();
        let is_reason = self.connection() == connection && switches(error, self.servers.all().len());
        if is_reason && current.switches.admit(Instant::now()) {
            drop(current);
            self.disconnect();
        }
    }

    /// Returns the servers, whose list can be replaced.
    pub fn servers(&self) -> &Servers {
        &self.servers
    }

    pub fn watch_counts(&self) -> &WatchCounts {
        &self.watch_counts
    }

    pub fn objects(&self) -> ObjectsClient<Channel> {
        ObjectsClient::new(self.channel())
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE)
    }

    pub fn certificates(&self) -> CertificatesClient<Channel> {
        CertificatesClient::new(self.channel())
    }

    pub fn image_sources(&self) -> ImageSourcesClient<Channel> {
        ImageSourcesClient::new(self.channel())
    }

    pub fn plugins(&self) -> PluginsClient<Channel> {
        PluginsClient::new(self.channel())
    }

    pub fn nodes(&self) -> NodesClient<Channel> {
        NodesClient::new(self.channel())
    }

    pub fn rollouts(&self) -> rpc::rollouts_client::RolloutsClient<Channel> {
        rpc::rollouts_client::RolloutsClient::new(self.channel())
    }

    pub fn trust(&self) -> TrustClient<Channel> {
        TrustClient::new(self.channel()).max_decoding_message_size(MAX_MESSAGE)
    }

    pub fn tunnels(&self) -> TunnelsClient<Channel> {
        TunnelsClient::new(self.channel())
    }

    /// Returns a channel for a tunnel to one server, `HOST:PORT`. It has a connection of its own, so that the tunnel's data
    /// delays no heartbeat.
    ///
    /// # Errors
    /// If the authority's certificate cannot be used.
    pub fn tunnel_channel(&self, server: &str) -> Result<Channel, CredentialsError> {
        let dialer = self.credentials.dialer(Tcp(server.to_owned()), SERVERS_HOST)?;
        let endpoint = endpoint()
            .max_frame_size(rpc::MAX_FRAME_SIZE)
            .http2_keep_alive_interval(TUNNEL_KEEP_ALIVE)
            .keep_alive_timeout(TUNNEL_KEEP_ALIVE);
        Ok(grpc::Connector::new(dialer).connect_lazy(&endpoint))
    }

    /// Returns an object, or `None` if it does not exist.
    ///
    /// # Errors
    /// Any other error of the control plane, or that it is unreachable.
    pub async fn get(&self, key: &Key) -> Result<Option<Object>, ApiError> {
        self.get_within(GET_TIMEOUT, key).await
    }

    /// Like [`ControlPlane::get`], with the timeout of a commit, for a caller that could only ask again.
    ///
    /// # Errors
    /// As [`ControlPlane::get`].
    pub async fn get_patiently(&self, key: &Key) -> Result<Option<Object>, ApiError> {
        self.get_within(PATIENT_TIMEOUT, key).await
    }

    async fn get_within(&self, timeout: Duration, key: &Key) -> Result<Option<Object>, ApiError> {
        let request = rpc::GetRequest::of(key);
        match in_time(timeout, self.objects().get(request)).await {
            Ok(found) => found.object().map(Some),
            Err(error) if error.reason == Reason::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Creates an object, such as a review, and returns it.
    ///
    /// # Errors
    /// If the control plane refuses, or is unreachable.
    pub async fn create(&self, object: &serde_json::Value) -> Result<Object, ApiError> {
        let request = rpc::CreateRequest {
            json: object.to_string().into_bytes().into(),
            ..rpc::CreateRequest::default()
        };
        let created = in_time(GET_TIMEOUT, self.objects().create(request)).await?.object;
        let created = created.ok_or_else(|| ApiError::internal("the server has returned no object"))?;
        created.object()
    }

    /// Requests a token of a ServiceAccount that ends with a pod, given by namespace, name and uid. An empty audience stands
    /// for the servers. Returns the status of the TokenRequest.
    ///
    /// # Errors
    /// If the control plane refuses, or is unreachable.
    pub async fn pod_token(
        &self,
        pod: [&str; 3],
        account: &str,
        audience: &str,
        seconds: Option<i64>,
    ) -> Result<serde_json::Value, ApiError> {
        let [namespace, name, uid] = pod;
        let audiences = Vec::from_iter((!audience.is_empty()).then_some(audience));
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid});
        let spec = json!({"audiences": audiences, "expirationSeconds": seconds, "boundObjectRef": pod});
        let object = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec});
        let request = rpc::CreateRequest {
            json: object.to_string().into(),
            subresource: "token".to_owned(),
            key: Some((&Key::new(service_account::RESOURCE, namespace, account)).into()),
            ..rpc::CreateRequest::default()
        };
        let created = in_time(GET_TIMEOUT, self.objects().create(request)).await?.object;
        Ok(created.unwrap_or_default().object()?.field_value("status"))
    }

    /// Returns the objects of a selection, which are read in pages.
    ///
    /// # Errors
    /// If the control plane refuses, or is unreachable.
    pub async fn list(&self, selection: rpc::Selection) -> Result<Vec<Object>, ApiError> {
        let mut request = rpc::ListRequest {
            selection: Some(selection),
            limit: 500,
            ..rpc::ListRequest::default()
        };
        let mut objects = Vec::new();
        loop {
            let page = in_time(GET_TIMEOUT, self.objects().list(request.clone())).await?;
            for object in &page.objects {
                objects.push(object.object()?);
            }
            request.continue_token = page.continue_token;
            if request.continue_token.is_empty() {
                return Ok(objects);
            }
        }
    }

    /// Returns the component of a plugin. The caller checks its digest.
    ///
    /// # Errors
    /// If it has more than `most` bytes, or the control plane refuses or is unreachable.
    pub async fn fetch_plugin(&self, digest: &str, most: usize) -> Result<Vec<u8>, ApiError> {
        let request = rpc::FetchPluginRequest {
            digest: digest.to_owned(),
        };
        let mut pieces = in_time(CHUNK_TIMEOUT, self.plugins().fetch(request)).await?;
        let mut bytes = Vec::new();
        while let Some(piece) = in_time(CHUNK_TIMEOUT, async { pieces.message().await.map(Response::new) }).await? {
            bytes.extend_from_slice(&piece.data);
            if bytes.len() > most {
                return Err(ApiError::bad_request(format!("it has more than {most} bytes")));
            }
        }
        Ok(bytes)
    }

    /// Commits one plan.
    ///
    /// # Errors
    /// If the control plane refuses, or is unreachable.
    pub async fn commit(&self, plan: impl Into<Plan>) -> Result<(), ApiError> {
        let results = self.commit_revisions(&[plan.into()]).await?;
        results.into_iter().try_for_each(|result| result.map(drop))
    }

    /// Commits each plan on its own, and returns its revision or its error. Fails if the whole request has failed.
    pub(crate) async fn commit_revisions(&self, plans: &[Plan]) -> Result<Vec<Result<Revision, ApiError>>, ApiError> {
        let plans = plans.iter().map(rpc::Plan::from).collect();
        let request = rpc::CommitRequest {
            plans,
            idempotency_key: String::new(),
        };
        let response = in_time(PATIENT_TIMEOUT, self.objects().commit(request)).await?;
        let result = |result: rpc::PlanResult| match result.result {
            Some(rpc::plan_result::Result::Failure(failure)) => Err(ApiError::from(&failure)),
            Some(rpc::plan_result::Result::Committed(committed)) => Ok(committed.revision),
            None => Ok(0),
        };
        Ok(response.results.into_iter().map(result).collect())
    }
}

/// Awaits a call with a timeout. Tonic's own timeout is not used: it ends a call with `Cancelled`, which is no reason
/// to switch to another server.
async fn in_time<T>(timeout: Duration, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, ApiError> {
    match tokio::time::timeout(timeout, call).await {
        Ok(response) => Ok(response?.into_inner()),
        Err(_) => {
            let message = format!("the server has not answered within {timeout:?}");
            Err(ApiError::new(Reason::Timeout, message))
        }
    }
}

/// Returns whether a failed call is a reason to switch to another of this many servers.
fn switches(error: &ApiError, servers: usize) -> bool {
    matches!(error.reason, Reason::Unavailable | Reason::Timeout) && servers > 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_leaves_a_server_that_cannot_serve() {
        let no_leader = ApiError::unavailable("no leader");
        assert!(switches(&no_leader, 3));
        assert!(!switches(&no_leader, 1), "there is no other server");
        let forbidden = ApiError::new(Reason::Forbidden, "not yours");
        assert!(!switches(&forbidden, 3), "another server would answer the same");
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_leaves_a_server_that_does_not_answer() {
        let error = in_time::<()>(Duration::from_millis(1), std::future::pending()).await;
        assert!(switches(&error.unwrap_err(), 3));
    }
}
