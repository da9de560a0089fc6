//! Builds the requests for a volume from its record, its Secrets and the tokens of its pod.
use crate::csi::{
    Csi, CsiError,
    driver::Driver,
    protocol::csi::{Ability, AccessMode, Empty, Mode, MountVolume, PublishRequest, VolumeCapability},
    publication::Publication,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{
    Key,
    views::{
        CSIDriverSpec, CSIPersistentVolumeSource, Field, Map, PersistentVolumeSpec, Secret, SecretReference,
        TokenRequestStatus,
    },
};
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::Path};

const TOKENS: &str = "csi.storage.k8s.io/serviceAccount.tokens";

pub type Texts = BTreeMap<String, String>;

pub fn texts(map: Map<'_, &str>) -> Texts {
    map.iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

pub fn text_of(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

impl Publication {
    pub fn staging_text(&self) -> String {
        self.staging.as_deref().map(text_of).unwrap_or_default()
    }

    pub fn capability(&self, driver: &Driver) -> VolumeCapability {
        let counts_writers = driver.can(Ability::SingleNodeMultiWriter);
        let mode = match self.spec().access_modes().first().unwrap_or_default() {
            PersistentVolumeSpec::ACCESS_MODES_READ_ONLY_MANY => Mode::MultiNodeReaderOnly,
            PersistentVolumeSpec::ACCESS_MODES_READ_WRITE_MANY => Mode::MultiNodeMultiWriter,
            _ if !counts_writers => Mode::SingleNodeWriter,
            PersistentVolumeSpec::ACCESS_MODES_READ_WRITE_ONCE_POD => Mode::SingleNodeSingleWriter,
            _ => Mode::SingleNodeMultiWriter,
        };

        let group = self.pod.fs_group.filter(|_| driver.can(Ability::VolumeMountGroup));
        VolumeCapability {
            block: self.is_block().then_some(Empty {}),
            mount: (!self.is_block()).then(|| MountVolume {
                fs_type: self.spec().csi().fs_type().to_owned(),
                mount_flags: self.spec().mount_options().iter().map(str::to_owned).collect(),
                volume_mount_group: group.map(|group| group.to_string()).unwrap_or_default(),
            }),
            access_mode: Some(AccessMode { mode: mode.into() }),
        }
    }

    /// Returns whether the node must give the files to the pod's `fsGroup`.
    pub fn needs_group(&self, driver: &Driver) -> bool {
        if self.read_only || self.is_block() || driver.can(Ability::VolumeMountGroup) {
            return false;
        }
        match self.driver_spec().fs_group_policy() {
            CSIDriverSpec::FS_GROUP_POLICY_NONE => false,
            CSIDriverSpec::FS_GROUP_POLICY_FILE => true,
            _ => {
                let modes = self.spec().access_modes();
                !self.spec().csi().fs_type().is_empty() && modes.iter().any(|mode| mode.starts_with("ReadWriteOnce"))
            }
        }
    }

    /// Returns the volume's attributes. Users write those, so the facts about the pod replace any of the same name.
    fn context(&self) -> Texts {
        let mut context = texts(self.spec().csi().volume_attributes());
        if self.driver_spec().pod_info_on_mount() {
            let pod = &self.pod;
            let is_inline = self.claim.is_none().to_string();
            let facts = [
                ("pod.name", &pod.name),
                ("pod.namespace", &pod.namespace),
                ("pod.uid", &pod.uid),
                ("serviceAccount.name", &pod.account),
                ("ephemeral", &is_inline),
            ];
            context.extend(facts.map(|(key, value)| (format!("csi.storage.k8s.io/{key}"), value.clone())));
        }
        context
    }
}

impl Csi {
    /// Returns the content of the Secret that a field of the volume's source names.
    pub(crate) async fn secrets<'a>(
        &self,
        record: &'a Publication,
        field: Field<CSIPersistentVolumeSource<'a>, SecretReference<'a>>,
    ) -> Result<Texts, CsiError> {
        let named = field.read(&record.spec().csi().json()[field]);
        let namespace = named.namespace();
        let name = named.name();
        if name.is_empty() {
            return Ok(Texts::new());
        }

        let refused = |what: &str| CsiError::Refused(format!("the Secret {namespace}/{name} of {field} {what}"));
        let secret = self.plane.get(&Key::new("secrets", namespace, name)).await?;
        let data = secret
            .ok_or_else(|| refused("does not exist"))?
            .field_value(Secret::DATA.name);

        let mut content = texts(Secret::DATA.read(&data));
        for (key, value) in &mut content {
            let text = STANDARD
                .decode(value.as_bytes())
                .ok()
                .and_then(|bytes| String::from_utf8(bytes).ok());
            *value = text.ok_or_else(|| refused(&format!("has no text under {key}")))?;
        }
        Ok(content)
    }

    pub(crate) async fn publish_request(
        &self,
        record: &Publication,
        driver: &Driver,
        publish_context: Texts,
    ) -> Result<PublishRequest, CsiError> {
        let mut request = PublishRequest {
            volume_id: record.handle().to_owned(),
            publish_context,
            staging_target_path: record.staging_text(),
            target_path: text_of(&record.target),
            volume_capability: Some(record.capability(driver)),
            readonly: record.read_only,
            volume_context: record.context(),
            secrets: Texts::new(),
        };
        request.secrets = self
            .secrets(record, CSIPersistentVolumeSource::NODE_PUBLISH_SECRET_REF)
            .await?;

        let tokens = self.tokens(record).await?;
        if !tokens.is_empty() {
            let place = if record.driver_spec().service_account_token_in_secrets() == Some(true) {
                &mut request.secrets
            } else {
                &mut request.volume_context
            };
            place.insert(TOKENS.to_owned(), Value::Object(tokens).to_string());
        }
        Ok(request)
    }

    /// Returns the tokens of the pod that the driver asks for, by their audiences.
    async fn tokens(&self, record: &Publication) -> Result<serde_json::Map<String, Value>, CsiError> {
        let pod = &record.pod;
        let of = [&pod.namespace, &pod.name, &pod.uid].map(String::as_str);

        let mut tokens = serde_json::Map::new();
        for wanted in record.driver_spec().token_requests() {
            let audience = wanted.audience();
            let seconds = wanted.expiration_seconds();
            let status = self.plane.pod_token(of, &pod.account, audience, seconds).await?;

            let status = TokenRequestStatus::new(&status);
            let token = json!({"token": status.token(), "expirationTimestamp": status.expiration_timestamp()});
            tokens.insert(audience.to_owned(), token);
        }
        Ok(tokens)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(mode: &str, fs_type: &str, driver_spec: Value) -> Publication {
        let attributes = json!({"csi.storage.k8s.io/pod.namespace": "theirs"});
        let mut record = Publication {
            spec: json!({"accessModes": [mode], "csi": {"fsType": fs_type, "volumeAttributes": attributes}}),
            driver_spec,
            ..Publication::default()
        };
        (record.pod.namespace, record.pod.fs_group) = ("mine".to_owned(), Some(7));
        record
    }

    #[test]
    fn the_policy_or_the_driver_decides_on_the_group() {
        let able = Driver {
            abilities: vec![Ability::VolumeMountGroup],
            ..Driver::default()
        };
        for (policy, mode, fs_type, expected) in [
            ("", "ReadWriteOnce", "ext4", true),
            ("", "ReadWriteOnce", "", false),
            ("ReadWriteOnceWithFSType", "ReadWriteMany", "ext4", false),
            ("File", "ReadWriteMany", "", true),
            ("None", "ReadWriteOnce", "ext4", false),
        ] {
            let record = record(mode, fs_type, json!({"fsGroupPolicy": policy}));
            assert_eq!(record.needs_group(&Driver::default()), expected, "{policy} {mode}");
            assert!(!record.needs_group(&able));
            assert_eq!(record.capability(&able).mount.unwrap().volume_mount_group, "7");
        }
    }

    #[test]
    fn a_pod_cannot_pose_as_another() {
        let context = record("ReadWriteOnce", "", json!({"podInfoOnMount": true})).context();
        assert_eq!(context["csi.storage.k8s.io/pod.namespace"], "mine");
    }
}
