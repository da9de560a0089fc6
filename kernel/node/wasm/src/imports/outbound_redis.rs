//! Spin's Redis client in its three versions. A connection is neither shared nor replaced, since commands such as `SELECT`
//! and `MULTI` change its state.
use super::resources::{add_connection, define_method, define_resource};
use redis::{FromRedisValue, ToRedisArgs, Value};
use sampan_wasm_host::{
    Access, Host,
    redis_connection::{self, RedisServer},
    redis_error::{Error, FirstError},
};
use std::sync::Arc;
use wasmtime::component::{ComponentType, Lift, Linker, Lower, Resource};

#[derive(ComponentType, Lift)]
#[component(variant)]
enum Parameter {
    #[component(name = "int64")]
    Integer(i64),
    #[component(name = "binary")]
    Binary(Vec<u8>),
}

#[derive(ComponentType, Lower)]
#[component(variant)]
enum Reply {
    #[component(name = "nil")]
    Nil,
    #[component(name = "status")]
    Status(String),
    #[component(name = "int64")]
    Integer(i64),
    #[component(name = "binary")]
    Binary(Vec<u8>),
}

#[derive(Clone)]
struct Connection(Arc<redis_connection::Connection>);

impl Connection {
    async fn open(access: Option<Arc<Access>>, url: String) -> Result<Self, Error> {
        let server = RedisServer::new(&url).filter(|server| access.is_none_or(|access| server.is_allowed(&access)));
        // The request's timeout limits a command, which may block on purpose.
        let connection = server.ok_or(Error::InvalidAddress)?.connect(None).await?;
        Ok(Connection(Arc::new(connection)))
    }

    async fn query<T: FromRedisValue>(&self, command: &str, arguments: impl ToRedisArgs) -> Result<T, Error> {
        let mut commands = self.0.commands.clone();
        Ok(redis::cmd(command).arg(arguments).query_async(&mut commands).await?)
    }

    async fn execute(&self, command: String, parameters: Vec<Parameter>) -> Result<Vec<Reply>, Error> {
        let bytes = |parameter| match parameter {
            Parameter::Integer(number) => number.to_string().into_bytes(),
            Parameter::Binary(bytes) => bytes,
        };
        let arguments: Vec<Vec<u8>> = parameters.into_iter().map(bytes).collect();
        let mut replies = Vec::new();
        flatten(self.query(&command, arguments).await?, &mut replies)?;
        Ok(replies)
    }
}

/// The interface has no nested lists. The parser limits their depth.
fn flatten(value: Value, replies: &mut Vec<Reply>) -> Result<(), Error> {
    let reply = match value {
        Value::Array(items) | Value::Set(items) => {
            return items.into_iter().try_for_each(|item| flatten(item, replies));
        }
        Value::Nil => Reply::Nil,
        Value::Int(number) => Reply::Integer(number),
        Value::BulkString(bytes) => Reply::Binary(bytes),
        Value::SimpleString(text) => Reply::Status(text),
        Value::Okay => Reply::Status("OK".to_owned()),
        _ => return Err(Error::WrongType),
    };
    replies.push(reply);
    Ok(())
}

fn add(host: &mut Host, opened: Result<Connection, Error>) -> Result<Resource<Connection>, Error> {
    add_connection(host, opened?).ok_or(Error::TooManyConnections)
}

/// Logs the cause, for which the first version has no place.
fn logged(error: Error) -> FirstError {
    eprintln!("a call of Redis failed: {error:?}");
    FirstError::Failure
}

/// Defines a command. In the `first` version it is a function that takes the server's URL.
macro_rules! define {
    (first $interface:expr, $name:literal, |$own:ident $(, $argument:ident: $type:ty)*| $body:expr) => {
        $interface.func_wrap_async($name, |store, (url, $($argument,)*): (String, $($type,)*)| {
            let opening = Connection::open(store.data().access(), url);
            let result = async move {
                let $own = opening.await?;
                $body.await
            };
            Box::new(async move { Ok((result.await.map_err(logged),)) })
        })?
    };
    ($how:ident $interface:expr, $name:literal, |$own:ident $(, $argument:ident: $type:ty)*| $body:expr) => {
        define_method!($how $interface, concat!("[method]connection.", $name), |$own: Connection $(, $argument: $type)*| {
            $body.await
        })
    };
}

/// Defines all commands. The versions differ in the types of a value that may be missing, and of a count.
macro_rules! define_commands {
    ($how:ident $interface:expr, $value:ty, $count:ty) => {
        define!($how $interface, "publish", |own, to: String, value: Vec<u8>| own.query::<()>("PUBLISH", (to, value)));
        define!($how $interface, "get", |own, key: String| own.query::<$value>("GET", key));
        define!($how $interface, "set", |own, key: String, value: Vec<u8>| own.query::<()>("SET", (key, value)));
        define!($how $interface, "incr", |own, key: String| own.query::<i64>("INCR", key));
        define!($how $interface, "del", |own, keys: Vec<String>| own.query::<$count>("DEL", keys));
        define!($how $interface, "sadd", |own, key: String, all: Vec<String>| own.query::<$count>("SADD", (key, all)));
        define!($how $interface, "smembers", |own, key: String| own.query::<Vec<String>>("SMEMBERS", key));
        define!($how $interface, "srem", |own, key: String, all: Vec<String>| own.query::<$count>("SREM", (key, all)));
        define!($how $interface, "execute", |own, command: String, all: Vec<Parameter>| own.execute(command, all));
    };
}

pub(super) fn link(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let first = &mut linker.instance("fermyon:spin/redis")?;
    define_commands!(first first, Vec<u8>, i64);

    let second = &mut linker.instance("fermyon:spin/redis@2.0.0")?;
    define_resource::<Connection>(second, "connection")?;
    define_commands!(blocking second, Option<Vec<u8>>, u32);
    second.func_wrap_async("[static]connection.open", |mut store, (url,): (String,)| {
        let opening = Connection::open(store.data().access(), url);
        Box::new(async move { Ok((add(store.data_mut(), opening.await),)) })
    })?;

    let third = &mut linker.instance("spin:redis/redis@3.0.0")?;
    define_resource::<Connection>(third, "connection")?;
    define_commands!(concurrent third, Option<Vec<u8>>, u32);
    third.func_wrap_concurrent("[static]connection.open", |store, (url,): (String,)| {
        Box::pin(async move {
            let opened = Connection::open(store.with(|mut store| store.data_mut().access()), url).await;
            Ok((store.with(|mut store| add(store.data_mut(), opened)),))
        })
    })
}
