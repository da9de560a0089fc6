//! Descriptions of the volumes of pods, and of the sources of PersistentVolumes.
use super::page::Page;
use sampan_api::{
    json::FieldValue,
    views::{
        CSIPersistentVolumeSource, DownwardAPIVolumeSource, HostPathVolumeSource, List, Map, NFSVolumeSource,
        ObjectMeta, PersistentVolumeClaimSpec, PersistentVolumeSpec, ProjectedVolumeSource, TypedObjectReference,
        Volume,
    },
};
use sampan_manifests::doc::plain;
use sampan_printers::columns::or_else;
use serde_json::Value;

/// Adds volumes with their sources.
pub fn volumes<'a>(level: usize, volumes: List<'a, Volume<'a>>, page: &mut Page) {
    page.head_of(level, "Volumes", volumes.as_slice());
    for volume in volumes {
        page.head(level + 1, volume.name());
        source(level + 2, volume, page);
    }
}

fn source(level: usize, volume: Volume<'_>, page: &mut Page) {
    if volume.has(Volume::EMPTY_DIR) {
        let dir = volume.empty_dir();
        page.field(
            level,
            "Type",
            "EmptyDir (a temporary directory that shares a pod's lifetime)",
        );
        page.field(level, "Medium", dir.medium());
        page.field(level, "SizeLimit", or_else(&plain(dir.size_limit()), "<unset>"));
    } else if volume.has(Volume::PERSISTENT_VOLUME_CLAIM) {
        let claim = volume.persistent_volume_claim();
        page.field(level, "Type", "PersistentVolumeClaim (a claim in the same namespace)");
        page.field(level, "ClaimName", claim.claim_name());
        page.field(level, "ReadOnly", claim.read_only());
    } else if volume.has(Volume::EPHEMERAL) {
        let template = volume.ephemeral().volume_claim_template();
        page.field(level, "Type", "EphemeralVolume (a claim that goes with the pod)");
        claim_template(level, template.metadata(), template.spec(), page);
    } else if volume.has(Volume::IMAGE) {
        page.field(level, "Type", "Image (the files of an image, read-only)");
        page.field(level, "Reference", volume.image().reference());
        page.field(level, "PullPolicy", volume.image().pull_policy());
    } else if volume.has(Volume::CONFIG_MAP) {
        page.field(level, "Type", "ConfigMap (a volume populated by a ConfigMap)");
        page.field(level, "Name", volume.config_map().name());
        page.field(level, "Optional", volume.config_map().optional() == Some(true));
    } else if volume.has(Volume::SECRET) {
        page.field(level, "Type", "Secret (a volume populated by a Secret)");
        page.field(level, "SecretName", volume.secret().secret_name());
        page.field(level, "Optional", volume.secret().optional() == Some(true));
    } else if volume.has(Volume::HOST_PATH) {
        host_path(level, volume.host_path(), page);
    } else if volume.has(Volume::NFS) {
        nfs(level, volume.nfs(), page);
    } else if volume.has(Volume::CSI) {
        // An inline volume has the same lines, with an empty handle.
        csi(level, CSIPersistentVolumeSource::new(volume.csi().json()), page);
    } else if volume.has(Volume::DOWNWARD_API) {
        downward_api(level, volume.downward_api(), page);
    } else if volume.has(Volume::PROJECTED) {
        projected(level, volume.projected(), page);
    } else {
        let mut fields = volume.json().entries().map(|(field, _)| field.as_str());
        let other = fields.find(|field| *field != Volume::NAME.name);
        page.field(level, "Type", other.unwrap_or("<unknown>"));
    }
}

/// Adds the source in the spec of a PersistentVolume.
pub fn persistent_source(level: usize, spec: PersistentVolumeSpec<'_>, page: &mut Page) {
    if spec.host_path().is_set() {
        host_path(level, spec.host_path(), page);
    }
    if spec.local().is_set() {
        page.field(level, "Type", "LocalVolume (a directory of a node)");
        page.field(level, "Path", spec.local().path());
    }
    if spec.nfs().is_set() {
        nfs(level, spec.nfs(), page);
    }
    if spec.csi().is_set() {
        csi(level, spec.csi(), page);
    }
}

fn host_path(level: usize, source: HostPathVolumeSource<'_>, page: &mut Page) {
    page.field(level, "Type", "HostPath (bare host directory volume)");
    page.field(level, "Path", source.path());
    page.field(level, "HostPathType", source.type_());
}

fn nfs(level: usize, source: NFSVolumeSource<'_>, page: &mut Page) {
    page.field(level, "Type", "NFS (a directory of an NFS server)");
    page.field(level, "Server", source.server());
    page.field(level, "Path", source.path());
    page.field(level, "ReadOnly", source.read_only());
}

fn csi(level: usize, source: CSIPersistentVolumeSource<'_>, page: &mut Page) {
    page.field(level, "Type", "CSI (a volume of a driver)");
    page.field(level, "Driver", source.driver());
    page.field(level, "FSType", source.fs_type());
    page.field(level, "VolumeHandle", source.volume_handle());
    page.field(level, "ReadOnly", source.read_only());
    page.map(level, "VolumeAttributes", source.volume_attributes());
}

fn downward_api(level: usize, source: DownwardAPIVolumeSource<'_>, page: &mut Page) {
    page.field(level, "Type", "DownwardAPI (files with fields of the pod)");
    page.head(level, "Items");
    for item in source.items() {
        let from = or_else(item.field_ref().field_path(), item.resource_field_ref().resource());
        page.line(level + 1, format_args!("{from} -> {}", item.path()));
    }
}

fn projected(level: usize, source: ProjectedVolumeSource<'_>, page: &mut Page) {
    page.field(
        level,
        "Type",
        "Projected (a volume that contains injected data from multiple sources)",
    );
    for part in source.sources() {
        if part.service_account_token().is_set() {
            let seconds = part.service_account_token().expiration_seconds();
            page.field(level, "TokenExpirationSeconds", seconds);
        }
        if part.config_map().is_set() {
            page.field(level, "ConfigMapName", part.config_map().name());
            page.field(level, "Optional", part.config_map().optional() == Some(true));
        }
        if part.secret().is_set() {
            page.field(level, "SecretName", part.secret().name());
            page.field(level, "Optional", part.secret().optional() == Some(true));
        }
        if part.downward_api().is_set() {
            page.field(level, "DownwardAPI", true);
        }
    }
}

/// Adds the template of a claim, of an ephemeral volume or a StatefulSet.
pub fn claim_template(level: usize, metadata: ObjectMeta<'_>, spec: PersistentVolumeClaimSpec<'_>, page: &mut Page) {
    page.field(level, "StorageClass", spec.storage_class_name().unwrap_or_default());
    page.field_if(level, "Volume", spec.volume_name());
    page.map(level, "Labels", metadata.labels());
    page.annotations(level, "Annotations", metadata.annotations());

    page.field(level, "Capacity", storage(spec.resources().requests()));
    page.field(
        level,
        "Access Modes",
        format_args!("[{}]", spec.access_modes().join(",")),
    );
    if spec.has(PersistentVolumeClaimSpec::VOLUME_MODE) {
        page.field(level, "VolumeMode", spec.volume_mode());
    }
    data_source(level, spec, page);
}

/// Returns the quantity of storage among those of resources, or an empty text.
pub fn storage<'a>(amounts: Map<'a, &'a Value>) -> &'a str {
    amounts.get("storage").map_or("", |amount| amount.text())
}

pub fn data_source(level: usize, spec: PersistentVolumeClaimSpec<'_>, page: &mut Page) {
    let source = if spec.data_source().is_set() {
        TypedObjectReference::new(spec.data_source().json())
    } else {
        spec.data_source_ref()
    };
    page.reference(level, "DataSource", source);
}
