//! OPA's ABI 1 for Wasm. Values live on the policy's heap, which is freed by setting its end back.
use super::literal;
use crate::{
    host::{Level, fail, log},
    memory::{read_c_string, write},
};
use rego_builtins::{Builtin, Term};
use serde_json::Value;
use std::cell::RefCell;

/// The address of a value.
#[derive(Clone, Copy, PartialEq)]
#[repr(transparent)]
pub struct Handle(u32);

const UNDEFINED: Handle = Handle(0);

#[link(wasm_import_module = "policy")]
unsafe extern "C" {
    pub safe fn opa_heap_ptr_get() -> u32;
    pub safe fn opa_heap_ptr_set(end: u32);
    safe fn opa_malloc(length: usize) -> u32;
    safe fn opa_json_parse(address: u32, length: usize) -> Handle;
    safe fn opa_value_parse(address: u32, length: usize) -> Handle;
    safe fn opa_json_dump(value: Handle) -> u32;
    safe fn opa_value_dump(value: Handle) -> u32;
    safe fn opa_value_add_path(object: Handle, path: Handle, value: Handle) -> u32;
    safe fn opa_eval_ctx_new() -> u32;
    safe fn opa_eval_ctx_set_input(context: u32, input: Handle);
    safe fn opa_eval_ctx_set_data(context: u32, data: Handle);
    safe fn opa_eval_ctx_set_entrypoint(context: u32, entrypoint: u32);
    safe fn opa_eval_ctx_get_result(context: u32) -> Handle;
    safe fn eval(context: u32) -> u32;
    safe fn builtins() -> Handle;
    safe fn entrypoints() -> Handle;
}

thread_local! {
    /// The builtins that the policy calls, with its numbers for them.
    static LINKED: RefCell<Vec<(u32, Linked)>> = RefCell::default();
}

#[derive(Clone, Copy)]
enum Linked {
    Shared(Builtin),
    /// `trace`, which writes to the plugin's log.
    Trace,
}

impl Handle {
    pub fn parse(json: &str) -> Self {
        Handle::parse_with(opa_json_parse, json)
    }

    fn parse_with(parse: extern "C" fn(u32, usize) -> Handle, text: &str) -> Self {
        let address = opa_malloc(text.len());
        write(address, text.as_bytes());
        match parse(address, text.len()) {
            UNDEFINED => fail("the policy cannot parse its input"),
            value => value,
        }
    }

    /// Sets a field of an object without copying the value, and creates the objects above it.
    pub fn insert(self, path: &[&str], value: Handle) {
        if opa_value_add_path(self, Handle::parse(&Value::from(path).to_string()), value) != 0 {
            fail(&format!("the policy's data has no room for {}", path.join(".")));
        }
    }

    fn to_json(self) -> Value {
        let value = serde_json::from_str(&read_c_string(opa_json_dump(self)));
        value.unwrap_or_else(|error| fail(&format!("the policy's result is not JSON: {error}")))
    }

    fn to_numbered_names(self) -> Vec<(u32, String)> {
        let table = self.to_json();
        let rows = table.as_object().into_iter().flatten();
        rows.filter_map(|(name, number)| Some((number.as_u64()? as u32, name.clone())))
            .collect()
    }
}

pub fn numbered_entrypoints() -> Vec<(u32, String)> {
    entrypoints().to_numbered_names()
}

/// Finds the builtins that are not compiled into the policy.
pub fn link_builtins() -> Result<(), String> {
    let mut lacking = Vec::new();
    for (number, name) in builtins().to_numbered_names() {
        let trace = (name == "trace").then_some(Linked::Trace);
        match Builtin::named(&name).map(Linked::Shared).or(trace) {
            Some(builtin) => LINKED.with_borrow_mut(|linked| linked.push((number, builtin))),
            None => lacking.push(name),
        }
    }
    if lacking.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the policy calls builtins that plugins do not have: {}; do without them, or run OPA as a webhook",
        lacking.join(", ")
    ))
}

/// Returns the value of an entrypoint, unless it is undefined.
pub fn evaluate(entrypoint: u32, input: Handle, data: Handle) -> Option<Value> {
    let context = opa_eval_ctx_new();
    opa_eval_ctx_set_input(context, input);
    opa_eval_ctx_set_data(context, data);
    opa_eval_ctx_set_entrypoint(context, entrypoint);
    if eval(context) != 0 {
        fail("the evaluation of the policy failed");
    }
    let mut results = opa_eval_ctx_get_result(context).to_json();
    results.get_mut(0)?.get_mut("result").map(Value::take)
}

fn call_builtin(number: u32, arguments: &[Handle]) -> Handle {
    let builtin = LINKED.with_borrow(|linked| linked.iter().find(|row| row.0 == number).map(|row| row.1));
    let term = |value: &Handle| literal::parse(&read_c_string(opa_value_dump(*value)));
    let (Some(builtin), Some(arguments)) = (builtin, arguments.iter().map(term).collect::<Option<Vec<_>>>()) else {
        fail("the policy's call of a builtin is invalid");
    };
    let result = match builtin {
        Linked::Shared(builtin) => builtin.call(&arguments).unwrap_or_else(|why| fail(&why)),
        Linked::Trace => arguments.first().and_then(Term::text).map(|note| {
            log(Level::Debug, note);
            Term::Bool(true)
        }),
    };
    result.map_or(UNDEFINED, |result| {
        Handle::parse_with(opa_value_parse, &literal::write(&result))
    })
}

macro_rules! export_builtin {
    ($name:ident $(, $argument:ident)*) => {
        #[unsafe(no_mangle)]
        extern "C" fn $name(number: u32, _context: u32 $(, $argument: Handle)*) -> Handle {
            call_builtin(number, &[$($argument),*])
        }
    };
}

export_builtin!(opa_builtin0);
export_builtin!(opa_builtin1, a);
export_builtin!(opa_builtin2, a, b);
export_builtin!(opa_builtin3, a, b, c);
export_builtin!(opa_builtin4, a, b, c, d);

#[unsafe(no_mangle)]
extern "C" fn opa_abort(message: u32) {
    fail(&read_c_string(message));
}

#[unsafe(no_mangle)]
extern "C" fn opa_println(message: u32) {
    log(Level::Info, &read_c_string(message));
}
