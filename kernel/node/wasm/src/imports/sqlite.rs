//! Spin's SQLite in all its versions, which have the same types.
use super::resources::{MAX_CONNECTIONS, add_connection, define_method, define_resource};
use sampan_wasm_host::{
    Host,
    sqlite::{Connection, Error, QueryResult, Value},
};
use wasmtime::component::{FutureReader, Linker, Resource, StreamReader};

fn add(host: &mut Host, opened: Result<Connection, Error>) -> Result<Resource<Connection>, Error> {
    add_connection(host, opened?)
        .ok_or_else(|| Error::Io(format!("the instance has {MAX_CONNECTIONS} open connections")))
}

async fn open(host: &mut Host, name: String) -> Result<Resource<Connection>, Error> {
    let opened = host.settings.clone().databases.open(name).await;
    add(host, opened)
}

pub(super) fn link(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    for name in ["fermyon:spin/sqlite@2.0.0", "spin:sqlite/sqlite@3.1.0"] {
        let interface = &mut linker.instance(name)?;
        define_resource::<Connection>(interface, "connection")?;
        interface.func_wrap_async("[static]connection.open", |mut store, (name,): (String,)| {
            Box::new(async move { Ok((open(store.data_mut(), name).await,)) })
        })?;
        define_method!(blocking interface, "[method]connection.execute", |own: Connection, sql: String, values: Vec<Value>| {
            own.execute(sql, values).await
        });
    }
    link_first(linker)?;
    link_third(linker)
}

/// In the first version a connection is a number.
fn link_first(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let interface = &mut linker.instance("fermyon:spin/sqlite")?;
    interface.func_wrap_async("open", |mut store, (name,): (String,)| {
        Box::new(async move { Ok((open(store.data_mut(), name).await.map(|handle| handle.rep()),)) })
    })?;

    interface.func_wrap_async(
        "execute",
        |mut store, (number, sql, values): (u32, String, Vec<Value>)| {
            let found = store
                .data_mut()
                .table()
                .get(&Resource::<Connection>::new_own(number))
                .cloned();
            Box::new(async move {
                match found {
                    Ok(connection) => Ok((connection.execute(sql, values).await,)),
                    Err(_) => Ok((Err(Error::InvalidConnection),)),
                }
            })
        },
    )?;

    interface.func_wrap("close", |mut store, (number,): (u32,)| {
        let table = store.data_mut().table();
        let handle = Resource::<Connection>::new_own(number);
        // The number may be that of another resource.
        if table.get(&handle).is_ok() {
            table.delete(handle)?;
        }
        Ok(())
    })
}

fn link_third(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let interface = &mut linker.instance("spin:sqlite/sqlite@3.1.0")?;
    let method = |name: &str| format!("[method]connection.{name}");
    define_method!(blocking interface, method("changes"), |own: Connection| own.changes().await);
    define_method!(concurrent interface, method("changes-async"), |own: Connection| own.changes().await);
    define_method!(blocking interface, method("last-insert-rowid"), |own: Connection| own.last_rowid().await);
    define_method!(concurrent interface, method("last-insert-rowid-async"), |own: Connection| own.last_rowid().await);

    interface.func_wrap_concurrent("[static]connection.open-async", |store, (name,): (String,)| {
        Box::pin(async move {
            let settings = store.with(|mut store| store.data_mut().settings.clone());
            let opened = settings.databases.open(name).await;
            Ok((store.with(|mut store| add(store.data_mut(), opened)),))
        })
    })?;

    // All rows are read first, so that a slow reader holds no lock.
    interface.func_wrap_concurrent(
        &method("execute-async"),
        |store, (handle, sql, values): (Resource<Connection>, String, Vec<Value>)| {
            Box::pin(async move {
                let connection = store.with(|mut store| store.data_mut().table().get(&handle).cloned())?;
                let QueryResult { columns, rows } = match connection.execute(sql, values).await {
                    Ok(result) => result,
                    Err(error) => return Ok((Err(error),)),
                };
                store.with(|mut store| {
                    let end = FutureReader::new(&mut store, async { wasmtime::error::Ok(Ok::<(), Error>(())) })?;
                    Ok((Ok((columns, StreamReader::new(&mut store, rows)?, end)),))
                })
            })
        },
    )
}
