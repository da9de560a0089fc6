//! Connections to Redis. The one that all instances share for buckets is replaced when it closes, times out or leads to a
//! replica, since the URL may name another server by then.
use crate::{abort_on_drop::AbortOnDrop, allowlist, egress};
use parking_lot::Mutex;
use redis::{
    AsyncConnectionConfig, ConnectionAddr, ConnectionInfo, RedisConnectionInfo, RedisError, RedisResult,
    aio::MultiplexedConnection,
};
use std::{
    fmt, io,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::OnceCell, task::AbortHandle, time::timeout};
use wasmtime_wasi_http::Error;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Idle time after which a connection is tried with `PING` before a write. Servers and firewalls close idle ones, and
/// a write that gets no response cannot be repeated.
const MAX_IDLE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

pub struct Connection {
    pub commands: MultiplexedConnection,
    /// Ends when the server closes the connection.
    driver: AbortOnDrop,
    answered: Mutex<Instant>,
}

impl Connection {
    fn may_be_closed(&self) -> bool {
        self.answered.lock().elapsed() >= MAX_IDLE || self.driver.0.as_ref().is_some_and(AbortHandle::is_finished)
    }
}

pub struct RedisServer {
    host: String,
    port: u16,
    secure: bool,
    settings: RedisConnectionInfo,
    /// Callers share each attempt to connect, instead of waiting for one after the other.
    current: Mutex<Arc<OnceCell<RedisResult<Connection>>>>,
}

impl RedisServer {
    /// Returns None for an invalid URL, and for a Unix socket: its path would be one of the node, not of the pod.
    pub fn new(url: &str) -> Option<Self> {
        let info: ConnectionInfo = url.parse().ok()?;
        let (host, port, secure) = match info.addr().clone() {
            ConnectionAddr::Tcp(host, port) => (host, port, false),
            ConnectionAddr::TcpTls {
                host,
                port,
                insecure: false,
                ..
            } => (host, port, true),
            _ => return None,
        };
        Some(RedisServer {
            host,
            port,
            secure,
            settings: info.redis_settings().clone(),
            current: Mutex::default(),
        })
    }

    /// Sends a command. It is repeated once on a new connection, unless it may have changed something.
    pub(crate) async fn run<T, F>(&self, access: Access, send: impl Fn(MultiplexedConnection) -> F) -> RedisResult<T>
    where
        F: Future<Output = RedisResult<T>>,
    {
        let may_be_closed = || matches!(self.current.lock().get(), Some(Ok(known)) if known.may_be_closed());
        if access == Access::Write && may_be_closed() {
            let ping =
                |mut commands: MultiplexedConnection| async move { redis::cmd("PING").exec_async(&mut commands).await };
            // A failure replaces the connection.
            let _ = self.attempt(ping).await;
        }
        match self.attempt(&send).await {
            Err(error) if is_of_replica(&error) || (access == Access::Read && is_broken(&error)) => {}
            result => return result,
        }
        self.attempt(&send).await
    }

    async fn attempt<T, F>(&self, send: impl Fn(MultiplexedConnection) -> F) -> RedisResult<T>
    where
        F: Future<Output = RedisResult<T>>,
    {
        let used = self.current.lock().clone();
        let discard = || {
            let mut current = self.current.lock();
            if Arc::ptr_eq(&current, &used) {
                *current = Arc::default();
            }
        };

        let connected = used
            .get_or_init(|| Box::pin(self.connect(Some(RESPONSE_TIMEOUT))))
            .await;
        let connection = connected
            .as_ref()
            .inspect_err(|_| discard())
            .map_err(RedisError::clone)?;

        // A request's timeout can be shorter than that of the response, and then ends this call before it fails.
        let mut unanswered = OnDrop(Some(discard));
        let result = send(connection.commands.clone()).await;
        if !result
            .as_ref()
            .is_err_and(|error| is_broken(error) || is_of_replica(error))
        {
            unanswered.0 = None;
            *connection.answered.lock() = Instant::now();
        }
        result
    }

    pub fn is_allowed(&self, access: &allowlist::Access) -> bool {
        access.may_request(if self.secure { "rediss" } else { "redis" }, &self.host, self.port)
    }

    /// Connects, and sends no command.
    pub async fn open_stream(&self) -> io::Result<sampan_http::Connection> {
        let stream = timeout(
            CONNECT_TIMEOUT,
            egress::connect(self.host.clone(), self.port, self.secure),
        )
        .await?;
        stream.map_err(|error| match error {
            Error::Connect(cause) => cause,
            _ => io::Error::other("TLS failed: the container's log has the cause"),
        })
    }

    /// Returns the command with the URL's credentials, or nothing.
    pub fn authentication(&self) -> Vec<u8> {
        let command = |password| {
            redis::cmd("AUTH")
                .arg(self.settings.username())
                .arg(password)
                .get_packed_command()
        };
        self.settings.password().map(command).unwrap_or_default()
    }

    /// Opens a connection that is not shared.
    pub async fn connect(&self, response_timeout: Option<Duration>) -> RedisResult<Connection> {
        let connecting = async {
            let stream = self.open_stream().await?;
            let config = AsyncConnectionConfig::new().set_response_timeout(response_timeout);
            MultiplexedConnection::new_with_config(&self.settings, stream, config).await
        };
        let (commands, driver) = timeout(CONNECT_TIMEOUT, connecting).await.map_err(io::Error::from)??;
        Ok(Connection {
            commands,
            driver: AbortOnDrop(Some(tokio::spawn(driver).abort_handle())),
            answered: Mutex::new(Instant::now()),
        })
    }
}

impl fmt::Display for RedisServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

struct OnDrop<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        if let Some(action) = self.0.take() {
            action();
        }
    }
}

fn is_broken(error: &RedisError) -> bool {
    error.is_io_error() || error.is_unrecoverable_error()
}

/// A replica refuses a command before it has any effect. For a script, Redis 6 has the code within the message.
fn is_of_replica(error: &RedisError) -> bool {
    let errors = error.clone().into_server_errors().unwrap_or_default();
    errors.iter().any(|(_, error)| {
        matches!(error.code(), "READONLY" | "MASTERDOWN")
            || error.details().is_some_and(|text| text.contains("-READONLY"))
    })
}
