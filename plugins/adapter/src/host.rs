//! The adapter's contract with the server. It does without the SDK, since objects pass through it as text.
pub mod bindings {
    #![allow(clippy::all)]
    wit_bindgen::generate!({
        inline: "package sampan:adapter; world adapter {
            include sampan:admission/admission@0.1.0;
            include sampan:admission/additions@0.2.0;
            import sampan:controller/logging@0.2.0;
        }",
        path: [
            "../../wit/lifecycle",
            "../../wit/admission",
            "../../wit/admission/0.2",
            "../../wit/controller",
            "../../wit/controller/0.2",
        ],
        world: "sampan:adapter/adapter",
        generate_all,
    });
}

pub use bindings::sampan::{
    admission0_1_0::types::{Operation, Request, Rule, Verdict},
    admission0_2_0::{cluster, review},
    controller0_2_0::logging::{Level, log},
};

/// Ends the call as a failure of the plugin, which refuses the write and may count towards a rollback. The server reports the last
/// logged error as the cause.
pub fn fail(cause: &str) -> ! {
    log(Level::Error, cause);
    std::process::abort()
}

impl From<cluster::ReadError> for String {
    fn from(error: cluster::ReadError) -> String {
        use cluster::ReadError::{Forbidden, Invalid, TooLarge, UnknownKind};
        let (Forbidden(message) | Invalid(message) | TooLarge(message) | UnknownKind(message)) = error;
        message
    }
}
