//! Claims, volumes and their classes through kubectl.
use crate::kubernetes_api::clients::control_plane;

const MANIFEST: &str = "---
{apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: gold}, driverName: image,
  parameters: {preallocate: 'true'}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: plain},
  spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /plain}}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: golden},
  spec: {capacity: {storage: 2Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /golden}, volumeAttributesClassName: gold}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
  spec: {storageClassName: '', volumeAttributesClassName: gold, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: late},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
";

#[test]
fn kubectl_binds_a_claim_by_its_attributes() {
    let Some((_server, kubectl)) = control_plane() else {
        return;
    };
    kubectl.ok_with("apply --validate=false -f -", MANIFEST);
    kubectl.ok("wait pvc/data --for jsonpath={.status.currentVolumeAttributesClassName}=gold");
    assert_eq!(kubectl.ok("get pvc data -o jsonpath={.spec.volumeName}"), "golden");
    assert!(kubectl.ok("get vac").contains("DRIVERNAME"));
    kubectl.until("describe pvc late", |page| page.contains("waiting for first consumer"));
    for (command, words) in [
        (r#"patch vac gold -p {"parameters":{"a":"b"}}"#, "immutable"),
        (
            r#"patch pvc data -p {"spec":{"volumeAttributesClassName":"tin"}}"#,
            "bound to the volume of a driver",
        ),
        (
            "annotate pv golden storage.sampan.dev/move-to=n2",
            "whose data a driver has created",
        ),
    ] {
        let output = kubectl.refused(command, "");
        assert!(output.contains(words), "{output}");
    }
}
