//! Calls a storage driver as a node does in the life of a volume, once for each StorageClass.
use super::{
    objects::{Objects, STORAGE_CLASSES},
    transcript::Transcript,
};
use anyhow::Result;
use sampan_sandbox::{CallError, Loaded};
use sampan_worlds::storage::{AccessMode, Backing, Node, Probe, Request, StoragePlugin, Volume};
use std::{collections::BTreeMap, fmt::Debug};

const GIB: u64 = 1 << 30;

pub fn driver(loaded: &Loaded, objects: &Objects, grants: &[String], out: &mut Transcript) -> Result<()> {
    for (key, class) in objects.of(&[STORAGE_CLASSES])? {
        let parameters: BTreeMap<String, String> = class.field("parameters")?;
        let volume = Volume {
            name: format!("pvc-{}", key.name),
            bytes: GIB,
            access_modes: vec![AccessMode::ReadWriteOnce],
            parameters: parameters.into_iter().collect(),
            mount_options: class.field("mountOptions")?,
        };
        life_of(loaded, &volume, grants, out)?;
    }
    Ok(())
}

fn life_of(loaded: &Loaded, volume: &Volume, grants: &[String], out: &mut Transcript) -> Result<()> {
    let plugin = || StoragePlugin::new(loaded);
    step(out, "capacity", volume, |request| plugin()?.capacity(request))?;
    let Some(layout) = step(out, "create", volume, |request| plugin()?.create(request, None))? else {
        return Ok(());
    };

    let is_remote = layout.backing == Backing::Remote;
    let epoch = u64::from(is_remote);
    if is_remote {
        step(out, "topology", volume, |request| plugin()?.topology(request, &layout))?;
        step(out, "attach", volume, |request| {
            plugin()?.attach(request, &layout, epoch)
        })?;
    }

    step(out, "stage", volume, |request| {
        plugin()?.stage(request, &layout, epoch, grants)
    })?;
    step(out, "publish", volume, |request| plugin()?.publish(request, &layout))?;

    let probe = Probe {
        failure: None,
        read_only: false,
        total_bytes: GIB,
        free_bytes: GIB / 2,
    };
    step(out, "health", volume, |request| {
        plugin()?.health(request, &layout, &probe)
    })?;

    step(out, "snapshot", volume, |request| plugin()?.snapshot(request, &layout))?;
    let larger = Volume {
        bytes: layout.bytes + GIB,
        ..volume.clone()
    };
    step(out, "expand", &larger, |request| plugin()?.expand(request, &layout))?;

    if is_remote {
        step(out, "detach", volume, |request| {
            plugin()?.detach(request, &layout, epoch)
        })?;
    }
    step(out, "delete", volume, |request| plugin()?.delete(request, &layout))?;
    Ok(())
}

/// Makes one call on a node that supports every backing, and writes its answer.
fn step<T: Debug>(
    out: &mut Transcript,
    name: &str,
    volume: &Volume,
    call: impl FnOnce(&Request) -> Result<T, CallError>,
) -> Result<Option<T>> {
    let request = Request {
        token: format!("{name}-{}", volume.name),
        volume: volume.clone(),
        node: Node {
            name: "node-1".to_owned(),
            can_mount: true,
            file_systems: vec!["ext4".to_owned(), "xfs".to_owned()],
            has_quotas: true,
            has_nfs: true,
            free_bytes: 100 * GIB,
            memory_bytes: 16 * GIB,
        },
    };
    let about = format!("{name} of {}", volume.name);
    let answer = out.ask(&about, || call(&request))?;
    if let Some(answer) = &answer {
        out.line(&about, format!("{answer:?}"));
    }
    Ok(answer)
}
