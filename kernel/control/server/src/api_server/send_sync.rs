//! Proves once for a struct that it is `Send` and `Sync`.
//!
//! The compiler would repeat the proof for each gRPC method, through all types of Wasmtime, rustls and the state, because it
//! does not cache results under the lifetime bounds of `async_trait`. That is most of the time of this crate's type check.

macro_rules! send_sync {
    ($name:ident: $($field:ident),*) => {
        // The pattern has no `..`, so a new field does not compile until it is listed.
        const _: fn(&$name) = |$name { $($field),* }| {
            fn is_send_and_sync<T: Send + Sync>(_: &T) {}
            $(is_send_and_sync($field);)*
        };
        #[allow(unsafe_code)] // Only an explicit implementation ends the compiler's search.
        // SAFETY: each field is `Send`, as asserted above.
        unsafe impl Send for $name {}
        #[allow(unsafe_code)]
        // SAFETY: each field is `Sync`, as asserted above.
        unsafe impl Sync for $name {}
    };
}
