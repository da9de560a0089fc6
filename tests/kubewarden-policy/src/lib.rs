//! The policy for waPC.
mod policy;

use kubewarden_policy_sdk::{
    protocol_version_guest, validate_settings,
    wapc_guest::{host_call, register_function},
};

#[unsafe(no_mangle)]
extern "C" fn wapc_init() {
    register_function("validate", |payload| policy::validate(payload, host_call));
    register_function("validate_settings", validate_settings::<policy::Settings>);
    register_function("protocol_version", protocol_version_guest);
}
