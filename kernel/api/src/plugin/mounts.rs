//! Grants of storage drivers: `mount:nfs`, and `fuse:/PATH/PROGRAM ARGUMENTS`. Mounts of a volume's own data need none.
use super::access::GrantError;

/// Allows mounts of any NFS export.
pub const NFS: &str = "mount:nfs";

const FUSE: &str = "fuse:";

/// Checks a grant of a storage driver.
///
/// # Errors
/// If it has neither form.
pub fn check_grant(grant: &str) -> Result<(), GrantError> {
    if grant == NFS || command(grant).is_some() {
        return Ok(());
    }
    Err(GrantError::NoMount(grant.to_owned()))
}

/// Returns whether a grant is meant for a storage driver.
pub fn is_grant(grant: &str) -> bool {
    grant.starts_with(FUSE) || grant.starts_with("mount:")
}

/// Returns the path and the arguments of the first granted FUSE program with this file name.
pub fn fuse_command<'a>(grants: &'a [String], program: &str) -> Option<(&'a str, Vec<&'a str>)> {
    let mut commands = grants.iter().filter_map(|grant| command(grant));
    commands.find(|(path, _)| path.rsplit('/').next() == Some(program))
}

fn command(grant: &str) -> Option<(&str, Vec<&str>)> {
    let mut words = grant.strip_prefix(FUSE)?.split_ascii_whitespace();
    let path = words.next()?;
    (path.starts_with('/') && !path.ends_with('/') && !grant.contains('\0')).then(|| (path, words.collect()))
}
