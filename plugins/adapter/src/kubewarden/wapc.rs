//! The host's side of waPC: each side announces a length, and the policy provides the buffer.
use super::{capabilities, wasi};
use crate::{
    host::{Level, log},
    memory::{read_text, write},
};
use std::cell::RefCell;

#[link(wasm_import_module = "policy")]
unsafe extern "C" {
    safe fn wapc_init();
    safe fn __guest_call(operation_length: usize, payload_length: usize) -> u32;
}

thread_local! {
    /// The operation and its payload.
    static REQUEST: RefCell<(&'static str, String)> = RefCell::default();
    /// The policy's response or error.
    static GUEST_ANSWER: RefCell<String> = RefCell::default();
    static HOST_RESPONSE: RefCell<String> = RefCell::default();
    static HOST_ERROR: RefCell<String> = RefCell::default();
}

pub fn initialize() {
    wasi::start_reactor();
    wapc_init();
}

pub fn call(operation: &'static str, payload: String) -> Result<String, String> {
    let length = payload.len();
    REQUEST.set((operation, payload));
    match wasi::call_reactor(|| __guest_call(operation.len(), length)) {
        1 => Ok(GUEST_ANSWER.take()),
        _ => Err(GUEST_ANSWER.take()),
    }
}

#[unsafe(no_mangle)]
extern "C" fn __guest_request(operation: u32, payload: u32) {
    REQUEST.with_borrow(|request| {
        write(operation, request.0.as_bytes());
        write(payload, request.1.as_bytes());
    });
}

#[unsafe(no_mangle)]
extern "C" fn __guest_response(address: u32, length: u32) {
    GUEST_ANSWER.set(read_text(address, length));
}

#[unsafe(no_mangle)]
extern "C" fn __guest_error(address: u32, length: u32) {
    GUEST_ANSWER.set(read_text(address, length));
}

#[unsafe(no_mangle)]
extern "C" fn __host_call(
    _binding: u32,
    _binding_length: u32,
    namespace: u32,
    namespace_length: u32,
    operation: u32,
    operation_length: u32,
    payload: u32,
    length: u32,
) -> u32 {
    let namespace = read_text(namespace, namespace_length);
    let operation = read_text(operation, operation_length);
    let answer = capabilities::call(&namespace, &operation, &read_text(payload, length));
    let succeeded = answer.is_ok();
    HOST_ERROR.set(answer.as_ref().err().cloned().unwrap_or_default());
    HOST_RESPONSE.set(answer.unwrap_or_default());
    succeeded.into()
}

#[unsafe(no_mangle)]
extern "C" fn __host_response_len() -> usize {
    HOST_RESPONSE.with_borrow(String::len)
}

#[unsafe(no_mangle)]
extern "C" fn __host_response(address: u32) {
    HOST_RESPONSE.with_borrow(|text| write(address, text.as_bytes()));
}

#[unsafe(no_mangle)]
extern "C" fn __host_error_len() -> usize {
    HOST_ERROR.with_borrow(String::len)
}

#[unsafe(no_mangle)]
extern "C" fn __host_error(address: u32) {
    HOST_ERROR.with_borrow(|text| write(address, text.as_bytes()));
}

#[unsafe(no_mangle)]
extern "C" fn __console_log(address: u32, length: u32) {
    log(Level::Info, &read_text(address, length));
}
