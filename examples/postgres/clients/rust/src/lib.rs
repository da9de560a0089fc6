//! Counts the visits of each path in PostgreSQL, with the crate `postgres` over `wasi:sockets`.
use postgres::{Client, Config, NoTls};
use std::{cell::Cell, env};
use wstd::http::{Body, Request, Response, Result};

const COUNT: &str = "insert into visits values ($1, 1) \
                     on conflict (path) do update set count = visits.count + 1 returning count";

thread_local! {
    /// The connection of this instance, between its requests.
    static IDLE: Cell<Option<Client>> = const { Cell::new(None) };
}

#[wstd::http_server]
async fn main(request: Request<Body>) -> Result<Response<Body>> {
    let (status, text) = match count(request.uri().path()) {
        Ok(count) => (200, format!("{count}\n")),
        Err(error) => {
            eprintln!("{error:#}");
            (503, "the database is unavailable\n".to_owned())
        }
    };
    Ok(Response::builder().status(status).body(text.into())?)
}

/// A failure drops the connection, so that the next request reaches the current primary. The statement is not repeated,
/// since it may have been committed.
fn count(path: &str) -> Result<i64> {
    let mut client = IDLE.take().map_or_else(connect, Ok)?;
    let count = client.query_one(COUNT, &[&path])?.try_get(0)?;
    IDLE.set(Some(client));
    Ok(count)
}

fn connect() -> Result<Client> {
    let mut config = Config::new();
    config.host(&env::var("PGHOST")?).dbname(&env::var("PGDATABASE")?);
    config.user(&env::var("PGUSER")?).password(env::var("PGPASSWORD")?);
    Ok(config.connect(NoTls)?)
}
