//! Kubernetes' series about the providers of ID tokens, and about the reloads of their configuration.
use data_encoding::HEXLOWER;
use sampan_metrics::{Counter, Distribution, Gauge, SECONDS, Share};
use sampan_replica::clock;
use sha2::{Digest, Sha256};

static RELOADS: Counter<1> = Counter::new(
    "apiserver_authentication_config_controller_automatic_reloads_total",
    "Changes of the file of --authentication-config",
    ["status"],
);
static LAST_RELOAD: Gauge<1> = Gauge::new(
    "apiserver_authentication_config_controller_automatic_reload_last_timestamp_seconds",
    "Time of the last change of the file of --authentication-config",
    ["status"],
);
static CONFIG: Gauge<1> = Gauge::new(
    "apiserver_authentication_config_controller_last_config_info",
    "1 for the configuration in force",
    ["hash"],
);
pub(super) static LATENCY: Distribution<2> = Distribution::new(
    "apiserver_authentication_jwt_authenticator_latency_seconds",
    "Time to verify an ID token",
    ["result", "jwt_issuer_hash"],
    SECONDS,
);
pub(super) static LAST_FETCH: Gauge<2> = Gauge::new(
    "apiserver_authentication_jwt_authenticator_jwks_fetch_last_timestamp_seconds",
    "Time of the last attempt to fetch a provider's keys",
    ["result", "jwt_issuer_hash"],
);
pub(super) static KEY_SET: Gauge<2> = Gauge::new(
    "apiserver_authentication_jwt_authenticator_jwks_fetch_last_key_set_info",
    "1 for the keys of a provider that are in use",
    ["jwt_issuer_hash", "hash"],
);

pub(super) fn hash(text: &str) -> String {
    format!("sha256:{}", HEXLOWER.encode(&Sha256::digest(text)))
}

pub(super) fn outcome(is_success: bool) -> &'static str {
    if is_success { "success" } else { "failure" }
}

pub fn count_reload(is_success: bool) {
    RELOADS.add([outcome(is_success)], 1);
    LAST_RELOAD.set([outcome(is_success)], clock::now_millis() / 1000);
}

/// Shows that the file with this text is in force, until the result is dropped.
pub fn in_force(text: &str) -> Share {
    CONFIG.share([hash(text).as_str()], 1)
}
