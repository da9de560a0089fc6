//! Resolves the user of a container by the image's passwd and group files.

use std::{
    io::Read,
    path::{Path, PathBuf},
};

use crate::{
    error::{ImageError, Result},
    merged,
};

/// Limit of a passwd or group file in bytes.
const MAX_FILE: u64 = 1 << 20;

/// User and group ids of a process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedUser {
    pub uid: u32,
    /// Primary group.
    pub gid: u32,
    /// Supplementary groups, sorted: those that list the user as a member.
    pub additional_gids: Vec<u32>,
    /// Home directory, if the user is in the passwd file.
    pub home: Option<String>,
}

/// Resolves `user`, `uid`, `user:group` and so on. An empty string is root. `lowers` are the layers, topmost first, as
/// in [`crate::Prepared::Container`]. Numbers need not be in the files. Blocks.
///
/// # Errors
/// [`ImageError::Malformed`] for a name that is not in the files, or a file that is not regular.
pub fn resolve_user(user: &str, lowers: &[PathBuf]) -> Result<ResolvedUser> {
    let (name, group) = user
        .split_once(':')
        .map_or((user, None), |(name, group)| (name, Some(group)));
    let name = if name.is_empty() { "0" } else { name };
    let unknown = |what: &str, name: &str, file: &str| {
        ImageError::malformed(
            format!("{what} {name:?}"),
            format!("the image's {file} does not have it: use a number"),
        )
    };

    let passwd = read(lowers, "passwd")?;
    let number = parse_id(name)?;
    let entry = passwd.iter().find(|fields| match number {
        Some(number) => field(fields, 2).parse() == Ok(number),
        None => field(fields, 0) == name,
    });

    let mut resolved = match (entry, number) {
        (Some(fields), _) => ResolvedUser {
            uid: id_field(fields, 2, "/etc/passwd")?,
            gid: id_field(fields, 3, "/etc/passwd")?,
            additional_gids: Vec::new(),
            home: Some(field(fields, 5).to_owned()).filter(|home| home.starts_with('/')),
        },
        (None, Some(number)) => ResolvedUser {
            uid: number,
            ..ResolvedUser::default()
        },
        (None, None) => return Err(unknown("user", name, "/etc/passwd")),
    };

    let login = entry.map(|fields| field(fields, 0).to_owned());
    let groups = read(lowers, "group")?;
    if let Some(group) = group.filter(|group| !group.is_empty()) {
        resolved.gid = match (parse_id(group)?, groups.iter().find(|fields| field(fields, 0) == group)) {
            (Some(number), _) => number,
            (None, Some(fields)) => id_field(fields, 2, "/etc/group")?,
            (None, None) => return Err(unknown("group", group, "/etc/group")),
        };
    }

    if let Some(login) = login {
        let member = |fields: &&Vec<String>| field(fields, 3).split(',').any(|member| member.trim() == login);
        resolved.additional_gids = groups
            .iter()
            .filter(member)
            .filter_map(|fields| field(fields, 2).parse().ok())
            .collect();
        resolved.additional_gids.sort_unstable();
        resolved.additional_gids.dedup();
    }
    Ok(resolved)
}

fn field(fields: &[String], index: usize) -> &str {
    fields.get(index).map_or("", String::as_str)
}

fn id_field(fields: &[String], index: usize, file: &str) -> Result<u32> {
    let text = field(fields, index);
    text.parse()
        .map_err(|_| ImageError::malformed(file, format!("{text:?} is not a user or group number")))
}

/// Parses a number. Returns None for a name.
fn parse_id(text: &str) -> Result<Option<u32>> {
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(None);
    }
    // Linux interprets the highest id as "unchanged".
    let id = text.parse().ok().filter(|id| *id != u32::MAX);
    id.map(Some)
        .ok_or_else(|| ImageError::malformed(format!("user {text:?}"), "the number is too large"))
}

/// Returns the lines of a file in `/etc` of the merged layers, split at colons. A missing file has no lines.
fn read(lowers: &[PathBuf], name: &str) -> Result<Vec<Vec<String>>> {
    let what = format!("/etc/{name} of the image");
    let found = merged::find(lowers, &Path::new("/etc").join(name));
    let Some(file) = found.map_err(|error| ImageError::malformed(&what, error))? else {
        return Ok(Vec::new());
    };
    let mut text = Vec::new();
    let read = file.open()?.take(MAX_FILE + 1).read_to_end(&mut text);
    if read.map_err(|error| ImageError::io("reading", &what, error))? as u64 > MAX_FILE {
        return Err(ImageError::too_large(what, "1 MiB"));
    }
    let text = String::from_utf8_lossy(&text);
    let entries = text
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    Ok(entries
        .map(|line| line.split(':').map(str::to_owned).collect())
        .collect())
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    fn layers() -> (tempfile::TempDir, Vec<PathBuf>) {
        let dir = tempfile::tempdir().unwrap();
        let (top, bottom) = (dir.path().join("top"), dir.path().join("bottom"));
        for layer in [&top, &bottom] {
            fs::create_dir_all(layer.join("etc")).unwrap();
        }
        let passwd = "root:x:0:0:root:/root:/bin/sh\n# note\nwww:x:33:34::/srv/www:/bin/false\n";
        fs::write(bottom.join("etc/passwd"), passwd).unwrap();
        fs::write(
            bottom.join("etc/group"),
            "root:x:0:\nwww:x:34:\nlog:x:4:root,www\nsys:x:3:www\n",
        )
        .unwrap();
        (dir, vec![top, bottom])
    }

    #[test]
    fn names_numbers_and_groups() {
        let (_dir, lowers) = layers();
        let root = resolve_user("", &lowers).unwrap();
        assert_eq!((root.uid, root.gid, root.additional_gids), (0, 0, vec![4]));
        let www = resolve_user("www", &lowers).unwrap();
        assert_eq!((www.uid, www.gid, www.additional_gids.clone()), (33, 34, vec![3, 4]));
        assert_eq!(www.home.as_deref(), Some("/srv/www"));
        assert_eq!(resolve_user("33", &lowers).unwrap(), www);
        let named = resolve_user("www:log", &lowers).unwrap();
        assert_eq!((named.gid, named.additional_gids), (4, vec![3, 4]));
        assert_eq!(resolve_user("1000:7", &lowers).unwrap().gid, 7);
        assert_eq!(resolve_user("1000", &lowers).unwrap().gid, 0);
        assert!(
            resolve_user("nobody", &lowers)
                .unwrap_err()
                .to_string()
                .contains("does not have it")
        );
        assert!(
            resolve_user("4294967295", &lowers)
                .unwrap_err()
                .to_string()
                .contains("too large")
        );
    }

    #[test]
    fn links_are_followed_through_the_layers() {
        let (_dir, lowers) = layers();
        fs::create_dir_all(lowers[1].join("store/abc")).unwrap();
        fs::write(lowers[1].join("store/abc/passwd"), "app:x:7:8::/app:\n").unwrap();
        symlink("/store/abc", lowers[1].join("current")).unwrap();
        symlink("../../../current/../abc/passwd", lowers[0].join("etc/passwd")).unwrap();
        assert_eq!(resolve_user("app", &lowers).unwrap().uid, 7);
        // A file hides the directory below it, and the link dangles.
        fs::write(lowers[0].join("store"), "").unwrap();
        assert_eq!(resolve_user("7", &lowers).unwrap().home, None);
    }

    #[test]
    fn hostile_files() {
        let (_dir, lowers) = layers();
        let passwd = lowers[0].join("etc/passwd");
        symlink("/etc/passwd", &passwd).unwrap();
        assert!(
            resolve_user("root", &lowers)
                .unwrap_err()
                .to_string()
                .contains("symbolic links")
        );
        fs::remove_file(&passwd).unwrap();
        fs::File::create(&passwd).unwrap().set_len(2 << 20).unwrap();
        assert!(resolve_user("root", &lowers).unwrap_err().to_string().contains("1 MiB"));
        fs::remove_file(&passwd).unwrap();
        fs::remove_dir(lowers[0].join("etc")).unwrap();
        symlink("/etc", lowers[0].join("etc")).unwrap();
        assert!(resolve_user("www", &lowers).is_err());
    }
}
