//! A fake control plane that keeps objects in a map, and serves the part of the protocol that agents use, over TLS.
use crate::certificates::Issuing;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType, IsCa, Issuer, KeyPair, SanType,
};
use sampan_api::{ApiError, Key, Object, Operation, Plan, Reason, kinds, rpc, time::Timestamp};
use sampan_tls::lifetimes::BACKDATED;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};
use tokio::{
    net::TcpListener,
    runtime::Runtime,
    sync::{RwLock, watch},
};
use tokio_stream::{Stream, StreamExt, wrappers::ReceiverStream};
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Certificate, Identity, Server, ServerTlsConfig},
};

/// The authority of a cluster for one test.
pub struct Authority {
    pub ca_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "test");
        let certificate = params.self_signed(&key).unwrap();
        Authority {
            ca_pem: certificate.pem(),
            issuer: Issuer::new(params, key),
        }
    }

    /// Issues a certificate with its key.
    pub fn issue(&self, name: &str, group: &str) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let params = Authority::params(name, group);
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        (certificate.pem(), key.serialize_pem())
    }

    /// Issues a certificate with this lifetime for a signing request.
    pub fn sign(&self, name: &str, group: &str, csr_pem: &str, life: Duration) -> String {
        let mut request = CertificateSigningRequestParams::from_pem(csr_pem).unwrap();
        request.params = Authority::params(name, group);
        let (now, epoch) = (
            SystemTime::UNIX_EPOCH.elapsed().unwrap(),
            rcgen::date_time_ymd(1970, 1, 1),
        );
        request.params.not_before = epoch + (now - BACKDATED);
        request.params.not_after = epoch + (now + life);
        request.signed_by(&self.issuer).unwrap().pem()
    }

    fn params(name: &str, group: &str) -> CertificateParams {
        let mut params = CertificateParams::new(vec!["localhost".into(), "servers.sampan".into()]).unwrap();
        params
            .subject_alt_names
            .push(SanType::IpAddress("127.0.0.1".parse().unwrap()));
        params.distinguished_name.push(DnType::CommonName, name);
        params.distinguished_name.push(DnType::OrganizationName, group);
        params
    }
}

#[derive(Default)]
struct State {
    revision: u64,
    objects: BTreeMap<Key, Object>,
    history: Vec<(u64, rpc::EventType, Key, Object)>,
    node_writes: usize,
    /// The record of a built image.
    loaded: Option<rpc::LoadedImage>,
    /// Times at which pods were first seen in a phase.
    phases: BTreeMap<(String, String), Instant>,
}

/// The control plane.
pub struct FakeControlPlane {
    state: Arc<Mutex<State>>,
    changed: watch::Sender<u64>,
    pub authority: Arc<Authority>,
    pub address: SocketAddr,
    /// Commits wait while a test holds this lock for writing.
    pub commits: Arc<RwLock<()>>,
    /// The number of heartbeats received.
    pub heartbeats: Arc<AtomicU64>,
    /// Heartbeats get no answer.
    pub withholds_answers: Arc<std::sync::atomic::AtomicBool>,
    /// A runtime of its own, so that connections end with the server.
    server: Option<Runtime>,
    identity: (String, String),
}

impl FakeControlPlane {
    pub async fn start() -> Self {
        let authority = Arc::new(Authority::new());
        let identity = authority.issue("server", "system:masters");
        let address = test_support::ports::reserve().unwrap();
        let (changed, _) = watch::channel(0);
        let mut plane = FakeControlPlane {
            state: Arc::default(),
            changed,
            authority,
            address,
            commits: Arc::default(),
            heartbeats: Arc::default(),
            withholds_answers: Arc::default(),
            server: None,
            identity,
        };
        plane.resume().await;
        plane
    }

    /// Starts to serve, again after a pause.
    pub async fn resume(&mut self) {
        let tls = ServerTlsConfig::new()
            .identity(Identity::from_pem(&self.identity.0, &self.identity.1))
            .client_ca_root(Certificate::from_pem(&self.authority.ca_pem));
        let service = Service {
            state: self.state.clone(),
            changed: self.changed.clone(),
            commits: self.commits.clone(),
            heartbeats: self.heartbeats.clone(),
            withholds_answers: self.withholds_answers.clone(),
        };
        let router = Server::builder()
            .tls_config(tls)
            .unwrap()
            .add_service(rpc::objects_server::ObjectsServer::new(service.clone()))
            .add_service(rpc::certificates_server::CertificatesServer::new(Issuing(
                self.authority.clone(),
            )))
            .add_service(rpc::image_sources_server::ImageSourcesServer::new(service.clone()))
            .add_service(rpc::nodes_server::NodesServer::new(service));
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let (address, (ready, bound)) = (self.address, tokio::sync::oneshot::channel());
        runtime.spawn(async move {
            let listener = TcpListener::bind(address).await.unwrap();
            ready.send(()).unwrap();
            router
                .serve_with_incoming(tonic::transport::server::TcpIncoming::from(listener).with_nodelay(Some(true)))
                .await
                .unwrap();
        });
        bound.await.unwrap();
        self.server = Some(runtime);
    }

    /// Stops serving and closes all connections until it is resumed.
    pub fn pause(&mut self) {
        if let Some(server) = self.server.take() {
            // A runtime cannot be dropped within another one.
            std::thread::spawn(move || drop(server)).join().unwrap();
        }
    }

    pub fn create(&self, json: &Value) -> Object {
        let mut object = Object::from_value(json).unwrap();
        if object.metadata.namespace.is_empty() {
            object.metadata.namespace = "default".into();
        }
        let mut state = self.state.lock().unwrap();
        let key = object.key().unwrap();
        state.create(key.clone(), object).unwrap();
        let object = state.objects[&key].clone();
        drop(state);
        self.notify_watches();
        object
    }

    /// Adds a condition to a pod as another writer would. Watches deliver it only with the next change.
    pub fn add_condition(&self, pod: &str, kind: &str) {
        let key = Key::new("pods", "default", pod);
        let mut state = self.state.lock().unwrap();
        let mut object = state.objects[&key].clone();
        let mut status = object.field_value("status");
        let added = serde_json::json!({"type": kind, "status": "True"});
        status["conditions"] = sampan_api::pod_model::conditions::with_last(&status, added).into();
        object.set_field("status", &status);
        state.put(key, object, rpc::EventType::Modified);
    }

    /// Deletes an object as a user would: pods get a grace period.
    pub fn delete(&self, resource: &str, name: &str, grace: i64) {
        let namespace = if resource == "nodes" { "" } else { "default" };
        let key = Key::new(resource, namespace, name);
        let mut state = self.state.lock().unwrap();
        let mut object = state.objects[&key].clone();
        if resource == "pods" && grace > 0 {
            object.metadata.deletion_timestamp = Some(Timestamp::from_millis(now() + 1000 * grace as u64));
            object.metadata.deletion_grace_period_seconds = Some(grace);
            state.put(key, object, rpc::EventType::Modified);
        } else {
            state.remove(&key);
        }
        drop(state);
        self.notify_watches();
    }

    pub fn get(&self, resource: &str, name: &str) -> Option<Value> {
        let namespace = if resource == "nodes" { "" } else { "default" };
        let key = Key::new(resource, namespace, name);
        self.state.lock().unwrap().objects.get(&key).map(Object::to_value)
    }

    /// Returns `Reason: message` of each event about a pod.
    pub fn events(&self, pod: &str) -> Vec<String> {
        let state = self.state.lock().unwrap();
        let events = state.objects.iter().filter(|(key, _)| &*key.resource == "events");
        let all = events
            .map(|(_, object)| object.to_value())
            .filter(|event| event["involvedObject"]["name"] == pod);
        all.map(|event| {
            format!(
                "{}: {}",
                event["reason"].as_str().unwrap(),
                event["message"].as_str().unwrap()
            )
        })
        .collect()
    }

    /// Waits until an object (`null` if it does not exist) meets a condition.
    pub async fn until(&self, resource: &str, name: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let mut changed = self.changed.subscribe();
        let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
        loop {
            let object = self.get(resource, name).unwrap_or(Value::Null);
            if wanted(&object) {
                return object;
            }
            if tokio::time::timeout_at(deadline, changed.changed()).await.is_err() {
                panic!(
                    "{resource} {name} is not as it should be: {object:#}\nevents: {:#?}",
                    self.events(name)
                );
            }
        }
    }

    pub async fn until_phase(&self, pod: &str, phase: &str) -> Value {
        self.until("pods", pod, |object| object["status"]["phase"] == phase)
            .await
    }

    pub async fn until_gone(&self, pod: &str) {
        self.until("pods", pod, Value::is_null).await;
    }

    /// Returns when a pod was first seen in a phase.
    pub fn phase_time(&self, pod: &str, phase: &str) -> Option<Instant> {
        self.state
            .lock()
            .unwrap()
            .phases
            .get(&(pod.to_owned(), phase.to_owned()))
            .copied()
    }

    /// Records an image as built, on no node that can be reached.
    pub fn record_image(&self, loaded: rpc::LoadedImage) {
        self.state.lock().unwrap().loaded = Some(loaded);
    }

    /// Returns the number of writes to Nodes, also of those that changed nothing.
    pub fn node_writes(&self) -> usize {
        self.state.lock().unwrap().node_writes
    }

    fn notify_watches(&self) {
        let revision = self.state.lock().unwrap().revision;
        self.changed.send_replace(revision);
    }
}

impl Drop for FakeControlPlane {
    fn drop(&mut self) {
        self.pause();
    }
}

fn now() -> u64 {
    u64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap()
}

impl State {
    fn create(&mut self, key: Key, mut object: Object) -> Result<(), ApiError> {
        if self.objects.contains_key(&key) {
            return Err(ApiError::already_exists(&key));
        }
        object.metadata.uid = format!("00000000-0000-4000-8000-{:012x}", self.revision + 1);
        object.metadata.creation_timestamp = Some(Timestamp::from_millis(now()));
        object.metadata.generation = 1;
        self.put(key, object, rpc::EventType::Added);
        Ok(())
    }

    fn put(&mut self, key: Key, mut object: Object, event: rpc::EventType) {
        if self.objects.get(&key).is_some_and(|old| *old == object) {
            return;
        }
        self.revision += 1;
        object.metadata.resource_version = self.revision;
        if let Some(phase) = object.field_value("status")["phase"].as_str() {
            let seen = (key.name.to_string(), phase.to_owned());
            self.phases.entry(seen).or_insert_with(Instant::now);
        }
        self.objects.insert(key.clone(), object.clone());
        self.history.push((self.revision, event, key, object));
    }

    fn remove(&mut self, key: &Key) {
        if let Some(object) = self.objects.remove(key) {
            self.revision += 1;
            self.history
                .push((self.revision, rpc::EventType::Deleted, key.clone(), object));
        }
    }

    fn commit(&mut self, plan: &Plan) -> Result<(), ApiError> {
        for write in &plan.writes {
            let key = &write.key;
            self.node_writes += usize::from(&*key.resource == "nodes");
            if let Operation::Create(object) = &write.operation {
                self.create(key.clone(), object.clone())?;
                continue;
            }
            let mut object = self.objects.get(key).cloned().ok_or_else(|| ApiError::not_found(key))?;
            match &write.operation {
                Operation::ReplaceStatus(new) => {
                    if !new.metadata.uid.is_empty() && new.metadata.uid != object.metadata.uid {
                        return Err(ApiError::new(Reason::Conflict, "another uid"));
                    }
                    if ![0, object.metadata.resource_version].contains(&write.expect) {
                        return Err(ApiError::new(Reason::Conflict, "another revision"));
                    }
                    object.set_field("status", &new.field_value("status"));
                }
                Operation::Merge(patch) => {
                    let mut value = object.to_value();
                    merge(&mut value, patch);
                    object = Object::from_value(&value)?;
                }
                Operation::MergeStatus(patch) => {
                    let mut status = object.field_value("status");
                    merge(&mut status, &patch["status"]);
                    object.set_field("status", &status);
                }
                Operation::Delete(deletion) => {
                    assert!(deletion.final_ && deletion.uid == object.metadata.uid);
                    self.remove(key);
                    continue;
                }
                other => return Err(ApiError::bad_request(format!("not of this test: {other:?}"))),
            }
            self.put(key.clone(), object, rpc::EventType::Modified);
        }
        Ok(())
    }
}

fn merge(value: &mut Value, patch: &Value) {
    match (value, patch) {
        (Value::Object(value), Value::Object(patch)) => {
            for (name, patch) in patch {
                match patch {
                    Value::Null => drop(value.remove(name)),
                    patch => merge(value.entry(name.clone()).or_insert(Value::Null), patch),
                }
            }
        }
        (value, patch) => *value = patch.clone(),
    }
}

#[derive(Clone)]
struct Service {
    state: Arc<Mutex<State>>,
    changed: watch::Sender<u64>,
    commits: Arc<RwLock<()>>,
    heartbeats: Arc<AtomicU64>,
    withholds_answers: Arc<std::sync::atomic::AtomicBool>,
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn selected(selection: &rpc::Selection, key: &Key, object: &Object) -> bool {
    let field = match selection.field_selector.split_once('=') {
        None => true,
        Some(("metadata.name", name)) => &*key.name == name,
        Some(("spec.nodeName", node)) => object.field_value("spec")["nodeName"] == node,
        Some(other) => panic!("{other:?} is not of this test"),
    };
    *key.resource == *selection.resource && field
}

impl rpc::objects_server::Objects for Service {
    type ListPagesStream = ResponseStream<rpc::ListResponse>;
    type WatchStream = ResponseStream<rpc::WatchEvent>;

    async fn get(&self, request: Request<rpc::GetRequest>) -> Result<Response<rpc::Object>, Status> {
        let key = Key::from(&request.into_inner().key.unwrap());
        let state = self.state.lock().unwrap();
        let object = state.objects.get(&key).ok_or_else(|| ApiError::not_found(&key))?;
        Ok(Response::new(rpc::Object::new(&key, object)))
    }

    async fn watch(&self, request: Request<rpc::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let request = request.into_inner();
        let (selection, mut after) = (request.selection.unwrap(), request.revision);
        let (events, stream) = tokio::sync::mpsc::channel(64);
        let (state, mut changed) = (self.state.clone(), self.changed.subscribe());
        let event = |kind: rpc::EventType, key: &Key, object: &Object, revision| rpc::WatchEvent {
            batch: Default::default(),
            patch: Default::default(),
            r#type: kind.into(),
            object: Some(rpc::Object::new(key, object)),
            revision,
            continues: false,
        };
        tokio::spawn(async move {
            if after == 0 {
                let mut initial = Vec::new();
                {
                    let state = state.lock().unwrap();
                    after = state.revision;
                    let all = state
                        .objects
                        .iter()
                        .filter(|(key, object)| selected(&selection, key, object));
                    initial.extend(all.map(|(key, object)| event(rpc::EventType::Added, key, object, after)));
                    let bookmark = rpc::EventType::Bookmark.into();
                    initial.push(rpc::WatchEvent {
                        batch: Default::default(),
                        patch: Default::default(),
                        r#type: bookmark,
                        object: None,
                        revision: after,
                        continues: false,
                    });
                }
                for event in initial {
                    let _ = events.send(Ok(event)).await;
                }
            }
            loop {
                let new: Vec<_> = {
                    let state = state.lock().unwrap();
                    let new = state.history.iter().filter(|(revision, ..)| *revision > after);
                    let of_us = new.filter(|(_, _, key, object)| selected(&selection, key, object));
                    let new = of_us
                        .map(|(revision, kind, key, object)| event(*kind, key, object, *revision))
                        .collect();
                    after = state.revision;
                    new
                };
                for event in new {
                    if events.send(Ok(event)).await.is_err() {
                        return;
                    }
                }
                tokio::select! {
                    result = changed.changed() => if result.is_err() { return },
                    () = events.closed() => return,
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn discover(&self, _: Request<rpc::DiscoverRequest>) -> Result<Response<rpc::DiscoverResponse>, Status> {
        Err(Status::unimplemented("agents do not discover kinds"))
    }

    async fn authorize(&self, _: Request<rpc::AuthorizeRequest>) -> Result<Response<rpc::AuthorizeResponse>, Status> {
        Err(Status::unimplemented("agents do not ask for their rights"))
    }

    async fn commit(&self, request: Request<rpc::CommitRequest>) -> Result<Response<rpc::CommitResponse>, Status> {
        let _commits = self.commits.read().await;
        let mut results = Vec::new();
        {
            let mut state = self.state.lock().unwrap();
            for plan in request.into_inner().plans {
                let result = match Plan::try_from(&plan).and_then(|plan| state.commit(&plan)) {
                    Ok(()) => rpc::plan_result::Result::Committed(rpc::Committed {
                        revision: state.revision,
                        keys: Vec::new(),
                    }),
                    Err(error) => rpc::plan_result::Result::Failure(rpc::Failure::from(&error)),
                };
                results.push(rpc::PlanResult { result: Some(result) });
            }
            self.changed.send_replace(state.revision);
        }
        Ok(Response::new(rpc::CommitResponse { results }))
    }

    async fn list(&self, _: Request<rpc::ListRequest>) -> Result<Response<rpc::ListResponse>, Status> {
        Err(Status::unimplemented("not of this test"))
    }

    async fn list_pages(&self, _: Request<rpc::ListRequest>) -> Result<Response<Self::ListPagesStream>, Status> {
        Err(Status::unimplemented("not of this test"))
    }

    /// Only the ServiceAccount `reader` gets tokens.
    async fn create(&self, request: Request<rpc::CreateRequest>) -> Result<Response<rpc::WriteResponse>, Status> {
        let key = request.into_inner().key.as_ref().map(Key::from);
        let key = key.filter(|key| &*key.name == "reader");
        let key = key.ok_or_else(|| ApiError::bad_request("not of this test"))?;

        let claims = serde_json::json!({"iat": now() / 1000, "exp": now() / 1000 + 3600});
        let token = format!("e30.{}.{}", URL_SAFE_NO_PAD.encode(claims.to_string()), "A".repeat(86));
        let answer = serde_json::json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "metadata": {"name": "reader"}, "status": {"token": token}});
        Ok(Response::new(rpc::WriteResponse {
            object: Some(rpc::Object::new(&key, &Object::from_value(&answer)?)),
            ..Default::default()
        }))
    }

    async fn replace(&self, _: Request<rpc::ReplaceRequest>) -> Result<Response<rpc::WriteResponse>, Status> {
        Err(Status::unimplemented("not of this test"))
    }

    async fn apply(&self, _: Request<rpc::ApplyRequest>) -> Result<Response<rpc::WriteResponse>, Status> {
        Err(Status::unimplemented("not of this test"))
    }

    async fn delete_collection(
        &self,
        _: Request<rpc::DeleteCollectionRequest>,
    ) -> Result<Response<rpc::ListResponse>, Status> {
        Err(Status::unimplemented("not of this test"))
    }

    async fn server_side_apply(
        &self,
        _: Request<rpc::ServerSideApplyRequest>,
    ) -> Result<Response<rpc::WriteResponse>, Status> {
        Err(Status::unimplemented("not of this test"))
    }

    async fn patch(&self, _: Request<rpc::PatchRequest>) -> Result<Response<rpc::WriteResponse>, Status> {
        Err(Status::unimplemented("not of this test"))
    }

    async fn delete(&self, _: Request<rpc::DeleteRequest>) -> Result<Response<rpc::WriteResponse>, Status> {
        Err(Status::unimplemented("not of this test"))
    }
}

impl rpc::image_sources_server::ImageSources for Service {
    async fn find(&self, request: Request<rpc::FindImageRequest>) -> Result<Response<rpc::FindImageResponse>, Status> {
        let loaded = self.state.lock().unwrap().loaded.clone();
        Ok(Response::new(rpc::FindImageResponse {
            loaded: loaded.filter(|loaded| loaded.name == request.get_ref().loaded_name),
            peers: Vec::new(),
        }))
    }

    async fn find_copies(
        &self,
        _: Request<rpc::FindCopiesRequest>,
    ) -> Result<Response<rpc::FindCopiesResponse>, Status> {
        Ok(Response::new(rpc::FindCopiesResponse::default()))
    }

    async fn authorize(
        &self,
        _: Request<rpc::AuthorizeImageRequest>,
    ) -> Result<Response<rpc::AuthorizeImageResponse>, Status> {
        Err(Status::unimplemented("not of this test"))
    }
}

impl rpc::nodes_server::Nodes for Service {
    type HeartbeatStream = ResponseStream<rpc::HeartbeatResponse>;

    async fn wake(&self, _: Request<rpc::WakeRequest>) -> Result<Response<rpc::WakeResponse>, Status> {
        Ok(Response::new(rpc::WakeResponse {}))
    }

    async fn heartbeat(
        &self,
        request: Request<Streaming<rpc::HeartbeatRequest>>,
    ) -> Result<Response<Self::HeartbeatStream>, Status> {
        let (beats, heartbeats) = (request.into_inner(), self.heartbeats.clone());
        let answers = beats.map(move |beat| {
            heartbeats.fetch_add(1, Ordering::Relaxed);
            beat.map(|_| rpc::HeartbeatResponse {
                interval_ms: 200,
                servers: Vec::new(),
                clock_ms: None,
            })
        });
        let withholds = self.withholds_answers.clone();
        let answers =
            futures::StreamExt::filter(answers, move |_| std::future::ready(!withholds.load(Ordering::Relaxed)));
        Ok(Response::new(Box::pin(answers)))
    }
}

/// Returns a manifest of a kind.
pub fn manifest(kind: &str, name: &str, fields: Value) -> Value {
    let info = kinds::all().iter().find(|info| info.kind == kind).unwrap();
    let mut object = fields;
    object["apiVersion"] = info.api_version.into();
    object["kind"] = kind.into();
    object["metadata"] = serde_json::json!({"name": name});
    object
}
