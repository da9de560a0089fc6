//! The policy as a command. It ends with `proc_exit`, as programs in Go do.
mod policy;

use kubewarden_policy_sdk::{reject_request, validate_settings, wapc_guest::CallResult};
use std::io::{Write, read_to_string, stdin, stdout};

#[link(wasm_import_module = "host")]
unsafe extern "C" {
    fn call(_: *const u8, _: usize, _: *const u8, _: usize, _: *const u8, _: usize, _: *const u8, _: usize) -> u32;
}

fn host_call(binding: &str, namespace: &str, operation: &str, payload: &[u8]) -> CallResult {
    let parts = [binding.as_bytes(), namespace.as_bytes(), operation.as_bytes(), payload];
    let [a, b, c, d] = parts.map(|part| (part.as_ptr(), part.len()));
    // SAFETY: the host only reads the slices.
    let code = unsafe { call(a.0, a.1, b.0, b.1, c.0, c.1, d.0, d.1) };
    let answer = read_to_string(stdin())?;
    if code == 0 {
        Ok(answer.into())
    } else {
        Err(answer.into())
    }
}

fn main() {
    let input = read_to_string(stdin()).unwrap();
    let output = match std::env::args().nth(1).as_deref() {
        Some("validate") => policy::validate(input.as_bytes(), host_call),
        Some("validate-settings") => validate_settings::<policy::Settings>(input.as_bytes()),
        other => panic!("unknown operation {other:?}"),
    };
    let output = output.or_else(|error| reject_request(Some(error.to_string()), None, None, None));
    stdout().write_all(&output.unwrap()).unwrap();
    std::process::exit(0);
}
