//! The next step for a user without a cluster. It differs by binary, since the client cannot start a cluster.
use std::sync::atomic::{AtomicBool, Ordering};

static IS_CLIENT: AtomicBool = AtomicBool::new(false);

/// Makes the advice of this process that of the client.
pub fn set_client() {
    IS_CLIENT.store(true, Ordering::Relaxed);
}

pub fn how_to_get_context() -> &'static str {
    if IS_CLIENT.load(Ordering::Relaxed) {
        "copy the file that `sampan certificate issue` writes on a server to .sampan/config in your home directory"
    } else {
        "start a cluster with `sampan up` or `sampan cluster create`"
    }
}

pub fn how_to_start_server() -> &'static str {
    if IS_CLIENT.load(Ordering::Relaxed) {
        "Start it on its machine"
    } else {
        "Start it with `sampan up`, look for a throwaway cluster in `sampan cluster list`"
    }
}
