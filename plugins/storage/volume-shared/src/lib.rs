//! The storage driver `shared`: a directory on a file server for each volume, which pods on several nodes can use at once.
//!
//! | parameter | meaning |
//! |---|---|
//! | `server`, `share` | the host, and the path on it |
//! | `program` | the FUSE program that mounts `SERVER:SHARE`; without it, the kernel mounts NFS |
//! | `fallbackProgram` | the same, only for nodes whose kernel has no NFS client |
//! | `topologyKey` | a label: only nodes with the value of the creating node reach a volume |
//! | `onDelete` | `delete` or `archive` |
use sampan_sdk::storage::{
    Backing, Description, Driver, Fuse, Layout, MountFlag, Nfs, Request, Room, Share, StagePlan, check_changes,
    check_parameters, description, mount_flags, parameter,
};

const PARAMETERS: [&str; 6] = [
    "server",
    "share",
    "program",
    "fallbackProgram",
    "topologyKey",
    "onDelete",
];

/// Names no class: a volume of the type `nfs` has none.
const NO_NFS: &str = "the node's kernel has no NFS client: install its module nfs, or use another node";

#[derive(Default)]
pub struct Shared;

impl Driver for Shared {
    fn describe() -> Description {
        description(
            "volume-shared",
            env!("CARGO_PKG_VERSION"),
            "A directory on a file server for each volume, by NFS or FUSE.",
        )
    }

    fn create(&self, request: &Request) -> Result<Layout, String> {
        check_class(request).map(|()| Layout {
            backing: Backing::Remote,
            bytes: request.volume.bytes,
        })
    }

    fn expand(&self, request: &Request, _: &Layout) -> Result<u64, String> {
        Ok(request.volume.bytes)
    }

    fn modify(&self, request: &Request, current: &Layout, before: &[(String, String)]) -> Result<Layout, String> {
        check_changes(&request.volume, before, &["onDelete"]).map(|()| current.clone())
    }

    fn stage(&self, request: &Request, _: &Layout, _epoch: u64) -> Result<StagePlan, String> {
        plan(request)
    }

    fn topology(&self, request: &Request, _: &Layout) -> Result<Vec<String>, String> {
        let key = parameter(&request.volume, "topologyKey");
        Ok(key.map(str::to_owned).into_iter().collect())
    }

    fn capacity(&self, request: &Request) -> Result<Room, String> {
        check_class(request).map(|()| Room {
            bytes: None,
            volumes: None,
        })
    }
}

/// For the calls that only the volumes of a class get.
fn check_class(request: &Request) -> Result<(), String> {
    match plan(request) {
        Err(problem) if problem == NO_NFS => Err(format!(
            "{problem}, or set the class's parameter program or fallbackProgram"
        )),
        other => other.map(drop),
    }
}

fn plan(Request { volume, node, .. }: &Request) -> Result<StagePlan, String> {
    check_parameters(volume, &PARAMETERS)?;
    let server = parameter(volume, "server").filter(|server| !server.is_empty() && !server.starts_with('-'));
    let server = server.ok_or("the class needs the parameter server: the host of the files")?;
    let path = parameter(volume, "share").filter(|path| path.starts_with('/'));
    let path = path.ok_or("the class needs the parameter share: an absolute path on the server")?;
    if !node.can_mount {
        return Err("a shared volume needs root: run the node as root".to_owned());
    }

    let fallback = parameter(volume, "fallbackProgram").filter(|_| !node.has_nfs);
    let (mount_flags, options) = mount_flags(volume);
    let share = match parameter(volume, "program").or(fallback) {
        Some(program) => {
            let is_of_superblock = |flag: &MountFlag| matches!(flag, MountFlag::Sync | MountFlag::Lazytime);
            // With a fallback program, the other options are meant for NFS and are ignored.
            if mount_flags.iter().any(is_of_superblock) || (!options.is_empty() && Some(program) != fallback) {
                return Err(
                    "FUSE has the mount options noatime, nodiratime and noexec: put others into the program's grant"
                        .to_owned(),
                );
            }
            Share::Fuse(Fuse {
                program: program.to_owned(),
                source: format!("{server}:{path}"),
            })
        }
        None if node.has_nfs => Share::Nfs(Nfs {
            server: server.to_owned(),
            path: path.to_owned(),
            options,
        }),
        None => return Err(NO_NFS.to_owned()),
    };
    Ok(StagePlan {
        share: Some(share),
        mount_flags,
    })
}

sampan_sdk::export_storage!(Shared);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::testing::storage::{conformance, request};

    const EXPORT: [(&str, &str); 2] = [("server", "files.example"), ("share", "/volumes")];

    #[test]
    fn it_keeps_the_contract() {
        conformance::<Shared>(&EXPORT);
        for more in [
            ("program", "sshfs"),
            ("fallbackProgram", "sshfs"),
            ("topologyKey", "zone"),
        ] {
            conformance::<Shared>(&[EXPORT[0], EXPORT[1], more]);
        }
    }

    #[test]
    fn the_fallback_is_for_nodes_without_nfs() {
        let mut request = request(1, &[EXPORT[0], EXPORT[1], ("fallbackProgram", "sshfs")]);
        request.volume.mount_options = vec!["hard,noexec".to_owned()];
        let with_nfs = plan(&request).unwrap();
        assert!(matches!(with_nfs.share, Some(Share::Nfs(nfs)) if nfs.options == ["hard"]));
        assert_eq!(with_nfs.mount_flags, [MountFlag::Noexec]);
        request.node.has_nfs = false;
        let share = plan(&request).unwrap().share;
        assert!(matches!(share, Some(Share::Fuse(fuse)) if fuse.source == "files.example:/volumes"));
        request.volume.parameters.pop();
        assert!(plan(&request).unwrap_err().contains("no NFS client"));
    }

    #[test]
    fn a_volume_without_a_class_is_not_told_to_change_one() {
        let mut request = request(1, &EXPORT);
        let layout = Shared.create(&request).unwrap();
        request.node.has_nfs = false;
        let problem = Shared.stage(&request, &layout, 0).unwrap_err();
        assert!(
            problem.contains("module nfs") && !problem.contains("class"),
            "{problem}"
        );
        assert!(Shared.create(&request).unwrap_err().contains("fallbackProgram"));
    }
}
