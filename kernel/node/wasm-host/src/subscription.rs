//! The subscription of Spin's Redis trigger. The next message is read when the last one is handled, so a backlog stays with
//! Redis, which limits it. The client of the crate `redis` would queue it here without a limit.
use crate::{
    allowlist::{Access, Allowlist},
    error::WorkloadError,
    redis_connection::RedisServer,
};
use redis::{RedisResult, Value, cmd};
use sampan_tasks::backoff::Backoff;
use serde::{Deserialize, Serialize};
use std::{convert::Infallible, io, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::watch,
    time::timeout,
};

/// A connection on which not even the answer to a `PING` arrives is replaced.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(15);

const RETRY_DELAYS: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

const MAX_MESSAGE_BYTES: u64 = 16 << 20;

/// A channel of Redis whose messages a component handles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The server's URL.
    pub address: String,
    pub channel: String,
}

pub(crate) struct Subscriber {
    server: RedisServer,
    channel: String,
    retries: Backoff,
}

impl Subscriber {
    /// `allowed_hosts` are those of the pod. They apply because the image chooses the address.
    ///
    /// # Errors
    /// If the address is invalid or not allowed. The message leaves out the URL, which may have a password.
    pub fn new(subscription: &Subscription, allowed_hosts: Option<&[String]>) -> Result<Self, WorkloadError> {
        let refused = |why: &str| WorkloadError::Setting(format!("the address of its Redis trigger {why}"));
        let server = RedisServer::new(subscription.address.trim());
        let server =
            server.ok_or_else(|| refused("is invalid: write redis://[USER:PASSWORD@]HOST[:PORT], or rediss://"))?;
        if Allowlist::parse(allowed_hosts, None)?.is_some_and(|list| !server.is_allowed(&Access::new(list))) {
            return Err(refused("is not among the pod's allowed hosts"));
        }
        Ok(Subscriber {
            server,
            channel: subscription.channel.clone(),
            retries: RETRY_DELAYS,
        })
    }

    /// Handles messages until the sender of `stopped` is dropped, and then those that Redis had accepted before.
    pub async fn run<F: Future<Output = ()>>(
        mut self,
        handle: impl Fn(Vec<u8>) -> F,
        mut stopped: watch::Receiver<()>,
    ) {
        while let Err(error) = self.subscribe(&handle, stopped.clone()).await {
            eprintln!(
                "not subscribed to {:?} at {}, so its messages are missed: {error}",
                self.channel, self.server
            );
            if timeout(self.retries.failed(), stopped.changed()).await.is_ok() {
                return;
            }
        }
    }

    async fn subscribe<F: Future<Output = ()>>(
        &mut self,
        handle: &impl Fn(Vec<u8>) -> F,
        stopped: watch::Receiver<()>,
    ) -> RedisResult<()> {
        let (reader, writer) = tokio::io::split(self.server.open_stream().await?);
        let mut first = self.server.authentication();
        first.extend(cmd("SUBSCRIBE").arg(&self.channel).get_packed_command());
        tokio::select! {
            ended = self.read(reader, handle) => ended,
            never = write(writer, first, stopped) => match never {},
        }
    }

    async fn read<F: Future<Output = ()>>(
        &mut self,
        mut reader: impl AsyncRead + Unpin,
        handle: &impl Fn(Vec<u8>) -> F,
    ) -> RedisResult<()> {
        let mut decoder = Default::default();
        loop {
            let mut limited = (&mut reader).take(MAX_MESSAGE_BYTES);
            let value = timeout(READ_TIMEOUT, redis::parse_redis_value_async(&mut decoder, &mut limited)).await;
            if limited.limit() == 0 {
                return Err(
                    io::Error::other(format!("a message exceeds the limit of {MAX_MESSAGE_BYTES} bytes")).into(),
                );
            }
            let value = value.map_err(io::Error::from)??.extract_error()?;
            match value.as_sequence() {
                Some([Value::BulkString(kind), ..]) if kind == b"subscribe" => {
                    eprintln!("subscribed to {:?} at {}", self.channel, self.server);
                    self.retries.reset();
                }
                Some([Value::BulkString(kind), ..]) if kind == b"unsubscribe" => return Ok(()),
                Some([Value::BulkString(kind), _, Value::BulkString(payload)]) if kind == b"message" => {
                    handle(payload.clone()).await;
                }
                _ => {}
            }
        }
    }
}

/// Sends the commands of a connection. It never returns, which would stop a handler: the reader notices a failure too.
async fn write(mut writer: impl AsyncWrite + Unpin, first: Vec<u8>, mut stopped: watch::Receiver<()>) -> Infallible {
    let mut command = first;
    let mut is_last = false;
    while writer.write_all(&command).await.is_ok() && writer.flush().await.is_ok() && !is_last {
        is_last = timeout(PING_INTERVAL, stopped.changed()).await.is_ok();
        command = cmd(if is_last { "UNSUBSCRIBE" } else { "PING" }).get_packed_command();
    }
    std::future::pending().await
}
