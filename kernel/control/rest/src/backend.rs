//! The gRPC services of the API server in this process, called with a client's credentials.
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderName, header};
use sampan_api::{
    ApiError, Reason,
    local_call::LocalCall,
    rest::RestRequest,
    rpc::{
        self, cluster_client::ClusterClient, extensions_client::ExtensionsClient, objects_client::ObjectsClient,
        write_request,
    },
    views::SubjectAccessReviewStatus,
};
use sampan_tls::ClientCertificate;
use sampan_traces::{SharedSpan, TRACEPARENT};
use serde_json::{Value, json};
use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{Status, body::Body};
use tower::Service;

type Call = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

/// The server's gRPC services, behind its authentication.
#[derive(Clone)]
pub struct Services(Arc<dyn Fn(http::Request<Body>) -> Call + Send + Sync>);

impl Services {
    pub fn new<S>(service: S) -> Self
    where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
        S: Clone + Send + Sync + 'static,
        S::Future: Send,
    {
        Services(Arc::new(move |request| {
            let mut service = service.clone();
            Box::pin(async move {
                std::future::poll_fn(|context| service.poll_ready(context)).await?;
                service.call(request).await
            })
        }))
    }
}

/// The services as the client of one request may use them.
#[derive(Clone)]
pub struct Backend {
    services: Services,
    certificate: Option<ClientCertificate>,
    metadata: Arc<HeaderMap>,
    /// The client's address, for the audit log.
    pub peer: Option<std::net::SocketAddr>,
    /// The request that the calls are made for, for flow control.
    pub request: Option<Arc<RestRequest>>,
    pub span: Option<SharedSpan>,
}

/// Returns whether the server gets a header of the request. It trusts none of them without a check.
fn is_passed_on(name: &HeaderName) -> bool {
    name == header::AUTHORIZATION
        || name == header::USER_AGENT
        || name == TRACEPARENT
        || name.as_str().starts_with("impersonate-")
}

impl Backend {
    pub fn new(services: Services, certificate: Option<ClientCertificate>, headers: &HeaderMap) -> Self {
        let passed_on = headers.iter().filter(|(name, _)| is_passed_on(name));
        Backend {
            services,
            certificate,
            peer: None,
            request: None,
            span: None,
            metadata: Arc::new(passed_on.map(|(name, value)| (name.clone(), value.clone())).collect()),
        }
    }

    pub fn has_certificate(&self) -> bool {
        self.certificate.is_some()
    }

    pub fn has_credentials(&self) -> bool {
        self.has_certificate() || self.metadata.contains_key(header::AUTHORIZATION)
    }

    pub fn objects(&self) -> ObjectsClient<Backend> {
        ObjectsClient::new(self.clone()).max_decoding_message_size(usize::MAX)
    }

    /// Makes a call that writes one object. Neither it nor its response is encoded.
    pub async fn write(&self, call: write_request::Call) -> Result<rpc::WriteResponse, Status> {
        self.call_local(LocalCall::Write(call)).await
    }

    /// Checks the right to a write.
    pub async fn authorize(&self, write: rpc::AuthorizeRequest) -> Result<(), Status> {
        self.call_local(LocalCall::Authorize(write)).await.map(drop)
    }

    async fn call_local(&self, call: LocalCall) -> Result<rpc::WriteResponse, Status> {
        let mut request = http::Request::new(Body::empty());
        *request.uri_mut() = http::Uri::from_static(call.path());
        request.extensions_mut().insert(call);
        let Ok(mut response) = self.send(request).await;
        let written = response.extensions_mut().remove();
        written.ok_or_else(|| {
            Status::from_header_map(response.headers()).unwrap_or_else(|| Status::internal("the call has no response"))
        })
    }

    /// Sends a request with the credentials of the client.
    fn send(&self, mut request: http::Request<Body>) -> Call {
        for (name, value) in self.metadata.iter() {
            request.headers_mut().append(name, value.clone());
        }
        if let Some(certificate) = &self.certificate {
            request.extensions_mut().insert(certificate.clone());
        }
        if let Some(peer) = self.peer {
            request.extensions_mut().insert(peer);
        }
        if let Some(rest) = &self.request {
            request.extensions_mut().insert(rest.clone());
        }
        if let Some(span) = &self.span {
            request.extensions_mut().insert(span.clone());
        }
        (self.services.0)(request)
    }

    pub fn extensions(&self) -> ExtensionsClient<Backend> {
        ExtensionsClient::new(self.clone())
    }

    pub fn cluster(&self) -> ClusterClient<Backend> {
        ClusterClient::new(self.clone()).max_decoding_message_size(usize::MAX)
    }

    /// Returns whether the client has a right that no call checks. `spec` is that of a SelfSubjectAccessReview.
    pub async fn allows(&self, spec: Value) -> Result<bool, ApiError> {
        let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "metadata": {}, "spec": spec});
        let request = rpc::CreateRequest {
            json: review.to_string().into(),
            ..Default::default()
        };
        let reviewed = self.objects().create(request).await?.into_inner();
        let status = reviewed.object.unwrap_or_default().object()?.field_value("status");
        Ok(SubjectAccessReviewStatus::new(&status).allowed())
    }

    /// Checks the right to a path that the gateway answers by itself.
    pub async fn authorize_path(&self, path: &str) -> Result<(), ApiError> {
        if !self.has_credentials() {
            // The server checks the path with each call of an anonymous request.
            return self.admit().await;
        }
        if self
            .allows(json!({"nonResourceAttributes": {"verb": "get", "path": path}}))
            .await?
        {
            return Ok(());
        }
        Err(ApiError::new(
            Reason::Forbidden,
            format!("forbidden: the user cannot get path {path:?}"),
        ))
    }

    /// Passes authentication and flow control, by a call that needs no right.
    pub async fn admit(&self) -> Result<(), ApiError> {
        self.cluster().version(rpc::VersionRequest::default()).await?;
        Ok(())
    }

    /// Returns the served kinds of a group version and a plural; an empty text stands for all. Those of a version that an
    /// extension server answers for are left out.
    pub async fn discover(&self, api_version: &str, plural: &str) -> Result<rpc::DiscoverResponse, ApiError> {
        let request = rpc::DiscoverRequest {
            api_version: api_version.to_owned(),
            plural: plural.to_owned(),
            schemas: false,
        };
        let mut served = self.objects().discover(request).await?.into_inner();
        for service in served.api_services.iter().filter(|service| service.is_extension) {
            served.kinds.retain(|kind| kind.api_version != service.api_version);
        }
        Ok(served)
    }
}

impl Service<http::Request<Body>> for Backend {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Call;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Call {
        self.send(request)
    }
}
