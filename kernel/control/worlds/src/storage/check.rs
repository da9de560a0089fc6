//! Checks that a node can carry out the answer of a storage driver, and that the driver's grants allow it.
//!
//! Keeps the invariant V3 of `docs/internals/storage.md`.
use super::{AccessMode, Backing, Layout, MountFlag, Node, Request, Share, StagePlan};
use sampan_api::plugin::mounts;
use sampan_sandbox::CallError;

/// Linux takes one page of mount options.
const MAX_OPTIONS_BYTES: usize = 2048;
const MAX_WORD_BYTES: usize = 1024;

pub fn layout(layout: &Layout, request: &Request, source: Option<&Layout>) -> Result<(), CallError> {
    let (Request { volume, node, .. }, backing) = (request, &layout.backing);
    let chosen = file_system(backing);
    require(
        node.can_mount || *backing == Backing::Directory,
        "the node cannot mount",
    )?;
    require(node.has_quotas || *backing != Backing::Quota, "the node has no quotas")?;
    require(
        chosen.is_none_or(|name| node.file_systems.contains(name)),
        "the node lacks that file system",
    )?;
    let is_many = |mode: &AccessMode| matches!(mode, AccessMode::ReadOnlyMany | AccessMode::ReadWriteMany);
    require(
        *backing == Backing::Remote || !volume.access_modes.iter().any(is_many),
        "a volume for several nodes must be remote",
    )?;
    let fits = source.is_none_or(|source| chosen.is_some() && chosen == file_system(&source.backing));
    require(fits, "a copy must be an image with the file system of its source")?;
    let least = volume.bytes.max(source.map_or(1, |source| source.bytes));
    size(backing, layout.bytes, least)
}

pub fn size(backing: &Backing, bytes: u64, least: u64) -> Result<(), CallError> {
    require(bytes >= least, "the size is less than the volume needs")?;
    require(i64::try_from(bytes).is_ok(), "the size is 8 EiB or more")?;
    let is_aligned = file_system(backing).is_none() || bytes.is_multiple_of(1 << 20);
    require(is_aligned, "the size of an image must be a multiple of 1 MiB")
}

pub fn modified(layout: &Layout, current: &Layout) -> Result<(), CallError> {
    let chosen = file_system(&layout.backing);
    let is_same = layout.backing == current.backing || (chosen.is_some() && chosen == file_system(&current.backing));
    require(
        is_same && layout.bytes == current.bytes,
        "a volume keeps its backing and its size",
    )
}

pub fn stage(plan: &StagePlan, current: &Layout, node: &Node, grants: &[String]) -> Result<(), CallError> {
    require(
        plan.mount_flags.is_empty() || !matches!(current.backing, Backing::Directory | Backing::Quota),
        "a directory has no mount flags",
    )?;
    require(
        plan.share.is_some() == (current.backing == Backing::Remote),
        "a remote volume needs a share, and no other volume has one",
    )?;

    let Some(share) = &plan.share else { return Ok(()) };
    require(node.can_mount, "the node cannot mount")?;
    let (is_granted, grant) = match share {
        Share::Nfs(nfs) => {
            require(node.has_nfs, "the node has no NFS client")?;
            let is_export = is_word(&nfs.server) && is_word(&nfs.path) && nfs.path.starts_with('/');
            require(is_export, "an export needs a server and an absolute path")?;
            let length: usize = nfs.options.iter().map(|option| option.len() + 1).sum();
            let are_single = nfs.options.iter().all(|one| is_word(one) && !one.contains(','));
            require(are_single && length <= MAX_OPTIONS_BYTES, "invalid options of NFS")?;
            (grants.iter().any(|grant| grant == mounts::NFS), mounts::NFS.to_owned())
        }
        Share::Fuse(fuse) => {
            let are_words = is_word(&fuse.program) && is_word(&fuse.source);
            require(are_words, "a program and its source must be single arguments")?;
            let is_of_superblock = |flag: &MountFlag| matches!(flag, MountFlag::Sync | MountFlag::Lazytime);
            require(
                !plan.mount_flags.iter().any(is_of_superblock),
                "FUSE has neither sync nor lazytime",
            )?;
            let command = mounts::fuse_command(grants, &fuse.program);
            (command.is_some(), format!("fuse:/PATH/{}", fuse.program))
        }
    };

    is_granted.then_some(()).ok_or_else(|| {
        CallError::Forbidden(format!(
            "its plan was not granted: add {grant} to spec.grants of its Plugin object if it may mount that"
        ))
    })
}

/// Returns whether a text is short, and no program could take it for an option.
pub fn is_word(text: &str) -> bool {
    (1..=MAX_WORD_BYTES).contains(&text.len()) && !text.starts_with('-') && !text.contains(char::is_control)
}

fn file_system(backing: &Backing) -> Option<&String> {
    match backing {
        Backing::Image(image) => Some(&image.file_system),
        _ => None,
    }
}

pub fn require(holds: bool, otherwise: &str) -> Result<(), CallError> {
    holds
        .then_some(())
        .ok_or_else(|| CallError::Invalid(otherwise.to_owned()))
}
