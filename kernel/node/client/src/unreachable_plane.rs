//! A client of a control plane that refuses connections, for tests.
use crate::ControlPlane;
use sampan_tls::{Credentials, KeyPair};

pub fn unreachable_plane() -> ControlPlane {
    let signed = rcgen::generate_simple_self_signed(["test".to_owned()]).unwrap();
    let own = KeyPair {
        cert_pem: signed.cert.pem(),
        key_pem: signed.signing_key.serialize_pem(),
    };
    // No process listens on port 1.
    ControlPlane::new("127.0.0.1:1", Credentials::new(&own.cert_pem, &own).unwrap()).unwrap()
}
