//! The HTTP server: it listens on loopback, checks each request, and serves files and calls.
use crate::{
    Commands,
    cluster::Cluster,
    files, guard,
    response::{self, Response, refusal},
    routing,
};
use bytes::Bytes;
use http::{Method, Request, StatusCode};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use sampan_http::{listen, server::http1};
use sampan_session::Global;
use std::{convert::Infallible, io, net::Ipv4Addr, rc::Rc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    task::{LocalSet, spawn_local},
};

/// Maximum size of a call. An edit has the YAML of its object twice. Bytes.
const MAX_CALL: usize = 16 << 20;

/// Time in which the headers of a request must arrive.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// The server of the page.
pub struct PageServer {
    listener: TcpListener,
    port: u16,
    token: String,
    clusters: Vec<Cluster>,
}

impl PageServer {
    /// Listens on a port of 127.0.0.1; 0 is any free one. The page can use the contexts that these flags name.
    ///
    /// # Errors
    /// If the port is not available, or a thread cannot be started.
    pub async fn bind<C: Commands>(port: u16, contexts: Vec<Global>) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        Ok(PageServer {
            port: listener.local_addr()?.port(),
            listener,
            token: format!("{:032x}", rand::random::<u128>()),
            clusters: contexts
                .into_iter()
                .map(Cluster::start::<C>)
                .collect::<io::Result<_>>()?,
        })
    }

    /// Returns the page's URL. The token is in the fragment, which browsers do not send.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}/#token={}", self.port, self.token)
    }

    /// Serves the page until the future is dropped.
    pub async fn serve(self) {
        LocalSet::new().run_until(Rc::new(self).accept()).await;
    }

    async fn accept(self: Rc<Self>) {
        loop {
            let (stream, _) = listen::accept(&self.listener).await;
            spawn_local(Rc::clone(&self).connection(stream));
        }
    }

    async fn connection(self: Rc<Self>, stream: TcpStream) {
        let service = service_fn(move |request: Request<Incoming>| {
            let server = Rc::clone(&self);
            async move { Ok::<_, Infallible>(server.respond(request).await) }
        });
        let connection = http1(HEADER_TIMEOUT).serve_connection(TokioIo::new(stream), service);
        if let Err(error) = connection.await {
            tracing::debug!(%error, "a connection of the page failed");
        }
    }

    async fn respond(&self, request: Request<Incoming>) -> Response {
        let (head, body) = request.into_parts();
        if !guard::is_same_origin(&head.headers) {
            return refusal(StatusCode::FORBIDDEN, "the request has a foreign Host or Origin");
        }
        // The files have nothing of the cluster, so they need no token.
        if head.method == Method::GET
            && let Some((media_type, text)) = files::at(head.uri.path())
        {
            return response::whole(media_type, Bytes::from_static(text.as_bytes()));
        }
        if head.method != Method::POST || head.uri.path() != "/api" {
            return refusal(StatusCode::NOT_FOUND, "there is no such page");
        }
        if !guard::has_token(&head.headers, &self.token) {
            let message = "The token is missing or outdated. Open the URL that `sampan dashboard` has printed.";
            return refusal(StatusCode::UNAUTHORIZED, message);
        }
        let Ok(body) = sampan_http::body::read(body, MAX_CALL).await else {
            return refusal(StatusCode::BAD_REQUEST, "the call is too large or incomplete");
        };
        let result = routing::route(&body, &self.clusters).await;
        result.unwrap_or_else(|error| response::of_error(&error))
    }
}
