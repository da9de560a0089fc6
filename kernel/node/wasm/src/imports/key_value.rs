//! `wasi:keyvalue` in its two drafts and Spin's key-value stores in two versions, all on the same buckets.
use super::resources::{define_method, define_resource};
use sampan_wasm_host::{
    Host,
    key_value::{Bucket, Change, Error},
};
use wasmtime::component::{ComponentType, FutureReader, Lift, Linker, Lower, Resource, StreamReader};

#[derive(ComponentType, Lift, Lower)]
#[component(variant)]
enum WasiError {
    #[component(name = "no-such-store")]
    NoSuchStore,
    #[component(name = "access-denied")]
    AccessDenied,
    #[component(name = "other")]
    Other(String),
}

#[derive(ComponentType, Lift, Lower)]
#[component(variant)]
enum SpinError {
    #[component(name = "store-table-full")]
    StoreTableFull,
    #[component(name = "no-such-store")]
    NoSuchStore,
    #[component(name = "access-denied")]
    AccessDenied,
    #[component(name = "other")]
    Other(String),
}

macro_rules! from_error {
    ($($name:ident),*) => {$(
        impl From<Error> for $name {
            fn from(error: Error) -> Self {
                match error {
                    Error::NoSuchStore => $name::NoSuchStore,
                    Error::AccessDenied => $name::AccessDenied,
                    Error::Other(why) => $name::Other(why),
                }
            }
        }
    )*};
}

from_error!(WasiError, SpinError);

#[derive(ComponentType, Lower)]
#[component(record)]
struct KeyResponse<Cursor> {
    keys: Vec<String>,
    cursor: Option<Cursor>,
}

/// A compare-and-swap that has begun.
struct Cas {
    bucket: Bucket,
    key: String,
    current: Option<Vec<u8>>,
}

#[derive(ComponentType, Lower)]
#[component(variant)]
enum CasError {
    #[component(name = "store-error")]
    StoreError(WasiError),
    #[component(name = "cas-failed")]
    CasFailed(Resource<Cas>),
}

/// Defines a function whose first parameter is a bucket.
macro_rules! define {
    ($how:ident $error:ty, $interface:expr, $name:expr, |$bucket:ident $(, $argument:ident: $type:ty)*| $body:expr) => {
        define_method!($how $interface, $name, |$bucket: Bucket $(, $argument: $type)*| $body.await.map_err(<$error>::from))
    };
}

/// Defines a resource with the methods that all versions have.
macro_rules! define_bucket {
    ($how:ident $error:ty, $interface:expr, $resource:literal) => {
        define_resource::<Bucket>($interface, $resource)?;
        let method = |name: &str| format!("[method]{}.{name}", $resource);
        define!($how $error, $interface, method("get"), |bucket, key: String| bucket.get(key));
        define!($how $error, $interface, method("exists"), |bucket, key: String| bucket.exists(key));
        define!($how $error, $interface, method("delete"), |bucket, key: String| bucket.write(vec![(key, None)]));
        define!($how $error, $interface, method("set"), |bucket, key: String, value: Vec<u8>| {
            bucket.write(vec![(key, Some(value))])
        });
    };
}

fn open<E: From<Error>>(host: &mut Host, name: &str) -> wasmtime::Result<(Result<Resource<Bucket>, E>,)> {
    match host.settings.buckets.open(name) {
        Ok(bucket) => Ok((Ok(host.table().push(bucket)?),)),
        Err(error) => Ok((Err(error.into()),)),
    }
}

pub(super) fn link_wasi(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    for version in ["0.2.0-draft", "0.2.0-draft2"] {
        let store = &mut linker.instance(&format!("wasi:keyvalue/store@{version}"))?;
        define_bucket!(blocking WasiError, store, "bucket");
        store.func_wrap("open", |mut store, (name,): (String,)| {
            open::<WasiError>(store.data_mut(), &name)
        })?;
        let batch = &mut linker.instance(&format!("wasi:keyvalue/batch@{version}"))?;
        define!(blocking WasiError, batch, "set-many", |bucket, entries: Vec<(String, Vec<u8>)>| {
            bucket.write(entries.into_iter().map(|(key, value)| (key, Some(value))).collect())
        });
        define!(blocking WasiError, batch, "delete-many", |bucket, keys: Vec<String>| {
            bucket.write(keys.into_iter().map(|key| (key, None)).collect())
        });
    }
    link_first_draft(linker)?;
    link_second_draft(linker)
}

fn link_first_draft(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let store = &mut linker.instance("wasi:keyvalue/store@0.2.0-draft")?;
    define!(blocking WasiError, store, "[method]bucket.list-keys", |bucket, cursor: Option<u64>| async {
        bucket.keys(cursor).await.map(|(keys, cursor)| KeyResponse { keys, cursor })
    });
    let batch = &mut linker.instance("wasi:keyvalue/batch@0.2.0-draft")?;
    define!(blocking WasiError, batch, "get-many", |bucket, keys: Vec<String>| async {
        let if_found = |(key, value): Change| Some((key, value?));
        bucket.get_many(keys).await.map(|all| all.into_iter().map(if_found).collect::<Vec<_>>())
    });
    let atomics = &mut linker.instance("wasi:keyvalue/atomics@0.2.0-draft")?;
    define!(blocking WasiError, atomics, "increment", |bucket, key: String, delta: u64| async {
        let out_of_range = |_| Error::Other("a counter must be between 0 and 2^63 - 1".to_owned());
        let sum = bucket.increment(key, i64::try_from(delta).map_err(out_of_range)?).await?;
        u64::try_from(sum).map_err(out_of_range)
    });
    Ok(())
}

fn link_second_draft(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let store = &mut linker.instance("wasi:keyvalue/store@0.2.0-draft2")?;
    define!(blocking WasiError, store, "[method]bucket.list-keys", |bucket, cursor: Option<String>| async {
        let invalid = |_| Error::Other("the cursor is not one that list-keys has returned".to_owned());
        let cursor = cursor.map(|text| text.parse::<u64>()).transpose().map_err(invalid)?;
        let page = bucket.keys(cursor).await;
        page.map(|(keys, next)| KeyResponse { keys, cursor: next.map(|next| next.to_string()) })
    });

    let batch = &mut linker.instance("wasi:keyvalue/batch@0.2.0-draft2")?;
    define!(blocking WasiError, batch, "get-many", |bucket, keys: Vec<String>| bucket.get_many(keys));

    let atomics = &mut linker.instance("wasi:keyvalue/atomics@0.2.0-draft2")?;
    define!(blocking WasiError, atomics, "increment", |bucket, key: String, delta: i64| bucket.increment(key, delta));

    define_resource::<Cas>(atomics, "cas")?;
    atomics.func_wrap_async(
        "[static]cas.new",
        |mut store, (bucket, key): (Resource<Bucket>, String)| {
            Box::new(async move {
                let bucket = store.data_mut().table().get(&bucket)?.clone();
                Ok((begin_swap(store.data_mut(), bucket, key).await?,))
            })
        },
    )?;
    atomics.func_wrap("[method]cas.current", |mut store, (cas,): (Resource<Cas>,)| {
        Ok((Ok::<_, WasiError>(store.data_mut().table().get(&cas)?.current.clone()),))
    })?;

    atomics.func_wrap_async("swap", |mut store, (cas, value): (Resource<Cas>, Vec<u8>)| {
        Box::new(async move {
            let Cas { bucket, key, current } = store.data_mut().table().delete(cas)?;
            let result = match bucket.swap(key.clone(), current, value).await {
                Ok(true) => Ok(()),
                Ok(false) => {
                    let again = begin_swap(store.data_mut(), bucket, key).await?;
                    Err(again.map_or_else(CasError::StoreError, CasError::CasFailed))
                }
                Err(error) => Err(CasError::StoreError(error.into())),
            };
            Ok((result,))
        })
    })
}

async fn begin_swap(
    host: &mut Host,
    bucket: Bucket,
    key: String,
) -> wasmtime::Result<Result<Resource<Cas>, WasiError>> {
    match bucket.get(key.clone()).await {
        Ok(current) => Ok(Ok(host.table().push(Cas { bucket, key, current })?)),
        Err(error) => Ok(Err(error.into())),
    }
}

pub(super) fn link_spin(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let second = &mut linker.instance("fermyon:spin/key-value@2.0.0")?;
    define_bucket!(blocking SpinError, second, "store");
    define!(blocking SpinError, second, "[method]store.get-keys", |bucket| bucket.all_keys());
    second.func_wrap("[static]store.open", |mut store, (name,): (String,)| {
        open::<SpinError>(store.data_mut(), &name)
    })?;

    let third = &mut linker.instance("spin:key-value/key-value@3.0.0")?;
    define_bucket!(concurrent SpinError, third, "store");
    third.func_wrap_concurrent("[static]store.open", |store, (name,): (String,)| {
        Box::pin(async move { store.with(|mut store| open::<SpinError>(store.data_mut(), &name)) })
    })?;
    third.func_wrap_concurrent("[method]store.get-keys", |store, (handle,): (Resource<Bucket>,)| {
        Box::pin(async move {
            let bucket = store.with(|mut store| store.data_mut().table().get(&handle).cloned())?;
            let (keys, result) = match bucket.all_keys().await {
                Ok(keys) => (keys, Ok(())),
                Err(error) => (Vec::new(), Err(SpinError::from(error))),
            };
            store.with(|mut store| {
                let result = FutureReader::new(&mut store, async { wasmtime::error::Ok(result) })?;
                Ok(((StreamReader::new(&mut store, keys)?, result),))
            })
        })
    })
}
