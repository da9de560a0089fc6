//! Buckets in Redis or Valkey. A key is stored as `BUCKET:KEY`. All instances share one connection.
use super::{Change, Error, PAGE_KEYS, Page};
use crate::redis_connection::{Access, RedisServer};
use redis::{Cmd, FromRedisValue, RedisError, aio::MultiplexedConnection, cmd};

/// Sets a key to the first argument if its value is the second, or if there is neither a value nor a second argument.
const SWAP: &str = "if redis.call('GET', KEYS[1]) ~= (ARGV[2] or false) then return 0 end redis.call('SET', KEYS[1], ARGV[1]) return 1";

pub(crate) struct Redis {
    server: RedisServer,
}

impl From<RedisError> for Error {
    fn from(error: RedisError) -> Self {
        Error::Other(format!("Redis: {error}"))
    }
}

fn stored(bucket: &str, key: &str) -> String {
    format!("{bucket}:{key}")
}

impl Redis {
    pub fn new(url: &str) -> Result<Self, Error> {
        // The message leaves out the URL, which may have a password.
        let invalid = "the URL of the key-value store is invalid: write redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE], \
                       or rediss:// for TLS";
        Ok(Redis {
            server: RedisServer::new(url.trim()).ok_or_else(|| Error::Other(invalid.to_owned()))?,
        })
    }

    async fn query<T: FromRedisValue>(&self, access: Access, command: &Cmd) -> Result<T, Error> {
        let send = |mut connection: MultiplexedConnection| async move { command.query_async(&mut connection).await };
        Ok(self.server.run(access, send).await?)
    }

    pub async fn get(&self, bucket: &str, key: String) -> Result<Option<Vec<u8>>, Error> {
        self.query(Access::Read, cmd("GET").arg(stored(bucket, &key))).await
    }

    pub async fn exists(&self, bucket: &str, key: String) -> Result<bool, Error> {
        self.query(Access::Read, cmd("EXISTS").arg(stored(bucket, &key))).await
    }

    pub async fn keys(&self, bucket: &str, cursor: u64) -> Result<Page, Error> {
        let mut scan = cmd("SCAN");
        scan.arg(cursor)
            .arg("MATCH")
            .arg(stored(bucket, "*"))
            .arg("COUNT")
            .arg(PAGE_KEYS);
        let (next, keys): (u64, Vec<String>) = self.query(Access::Read, &scan).await?;
        let prefix = stored(bucket, "");
        let keys = keys.iter().filter_map(|key| key.strip_prefix(&prefix));
        Ok((keys.map(str::to_owned).collect(), Some(next).filter(|next| *next != 0)))
    }

    pub async fn write(&self, bucket: &str, changes: Vec<Change>) -> Result<(), Error> {
        if changes.is_empty() {
            return Ok(());
        }
        let mut transaction = redis::pipe();
        transaction.atomic();
        for (key, value) in changes {
            match value {
                Some(value) => transaction.cmd("SET").arg(stored(bucket, &key)).arg(value),
                None => transaction.cmd("DEL").arg(stored(bucket, &key)),
            };
        }
        let transaction = &transaction;
        let send = |mut connection: MultiplexedConnection| async move { transaction.exec_async(&mut connection).await };
        Ok(self.server.run(Access::Write, send).await?)
    }

    pub async fn increment(&self, bucket: &str, key: String, delta: i64) -> Result<i64, Error> {
        let mut command = cmd("INCRBY");
        command.arg(stored(bucket, &key)).arg(delta);
        self.query(Access::Write, &command).await
    }

    pub async fn swap(
        &self,
        bucket: &str,
        key: String,
        expected: Option<Vec<u8>>,
        value: Vec<u8>,
    ) -> Result<bool, Error> {
        let mut command = cmd("EVAL");
        command
            .arg(SWAP)
            .arg(1)
            .arg(stored(bucket, &key))
            .arg(value)
            .arg(expected);
        self.query(Access::Write, &command).await
    }
}
