//! The cluster's AcmeConfiguration.
use sampan_api::{acme, views::AcmeConfigurationSpec};
use sampan_state::Snapshot;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub directory: String,
    pub email: String,
    /// PEM in base64. If it is empty, the machine's authorities verify the directory.
    pub ca_bundle: String,
    pub checks_self: bool,
    pub uid: String,
    pub generation: i64,
}

impl Settings {
    /// Returns `None` while the cluster orders no certificates.
    pub fn of(state: &Snapshot) -> Option<Self> {
        let configuration = state.get(&acme::configuration_key())?;
        let spec = configuration.field_value("spec");
        let spec = AcmeConfigurationSpec::new(&spec);
        configuration.metadata.deletion_timestamp.is_none().then(|| Settings {
            directory: spec.directory().to_owned(),
            email: spec.email().to_owned(),
            ca_bundle: spec.ca_bundle().to_owned(),
            checks_self: spec.self_check() != AcmeConfigurationSpec::SELF_CHECK_DISABLED,
            uid: configuration.metadata.uid.clone(),
            generation: configuration.metadata.generation,
        })
    }
}
