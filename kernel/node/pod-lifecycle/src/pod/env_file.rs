//! Variables from files that an earlier container has written, in the kubelet's format: `KEY='value'`.
use super::{ConfigError, volumes::VolumePaths};
use k8s_openapi::api::core::v1::FileKeySelector;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};
use std::{
    fs::File,
    io::{self, Read},
    os::fd::AsRawFd,
    path::Path,
};

const MAX_BYTES: u64 = 1 << 20;

/// Returns the value of a `fileKeyRef`; `None` if it is optional and missing. Blocks.
pub(super) fn value(selector: &FileKeySelector, volumes: &VolumePaths) -> Result<Option<String>, ConfigError> {
    let FileKeySelector {
        key,
        path,
        volume_name,
        optional,
    } = selector;
    let failed = |why: String| ConfigError::config(format!("file \"{path}\" of volume \"{volume_name}\": {why}"));
    let volume = volumes
        .get(volume_name)
        .ok_or_else(|| failed("the pod has no such volume".to_owned()))?;
    let is_optional = *optional == Some(true);
    match read(&volume.path, path).and_then(|text| find(&text, key)) {
        Err(error) if is_optional && error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(error.to_string())),
        Ok(None) if !is_optional => Err(failed(format!("environment variable key \"{key}\" not found"))),
        Ok(found) => Ok(found),
    }
}

/// Containers control the volume, so links stay within it, and neither a pipe nor a device is opened.
fn read(volume: &Path, path: &str) -> io::Result<String> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let within = ResolveFlags::IN_ROOT | ResolveFlags::NO_XDEV;
    let found = File::from(openat2(File::open(volume)?, path, flags, Mode::empty(), within)?);
    let metadata = found.metadata()?;
    if !metadata.is_file() || metadata.len() > MAX_BYTES {
        return Err(io::Error::other("expected a regular file of at most 1 MiB"));
    }

    let file = File::open(format!("/proc/self/fd/{}", found.as_raw_fd()))?;
    let mut bytes = Vec::new();
    file.take(MAX_BYTES).read_to_end(&mut bytes)?;
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.into_owned()),
        _ => Err(io::Error::other("it is not text in UTF-8")),
    }
}

/// Returns the first value of a key. Errors quote nothing of the file, which may hold secrets.
fn find(text: &str, key: &str) -> io::Result<Option<String>> {
    let is_blank = |rest: &str| matches!(rest.trim_start().chars().next(), None | Some('#'));
    let mut lines = text.lines().zip(1_u32..);
    while let Some((line, number)) = lines.find(|(line, _)| !is_blank(line)) {
        let invalid = |why: &str| io::Error::other(format!("line {number}: {why}: expected KEY='value'"));
        let (name, rest) = line
            .trim_start()
            .split_once('=')
            .ok_or_else(|| invalid("missing '='"))?;
        if name.is_empty() || name.ends_with([' ', '\t']) {
            return Err(invalid("no name stands directly before '='"));
        }

        let mut value = String::new();
        // As in a shell, a space ends the assignment.
        if !rest.starts_with([' ', '\t']) {
            let mut rest = rest
                .strip_prefix('\'')
                .ok_or_else(|| invalid("value must be enclosed in single quotes"))?;
            let (end, after) = loop {
                if let Some(parts) = rest.split_once('\'') {
                    break parts;
                }
                value.extend([rest, "\n"]);
                rest = lines.next().ok_or_else(|| invalid("unclosed single quote"))?.0;
            };
            if !is_blank(after) {
                return Err(invalid("unexpected content after closing quote"));
            }
            value.push_str(end);
        }

        if name == key {
            return Ok(Some(value));
        }
    }

    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::symlink};

    #[test]
    fn values_are_in_single_quotes() {
        let text = "A='1'\r\n# B='no'\n\n  B='x\nC=\n$y' # why\nD= \nA='2'\n";
        for (key, value) in [("A", Some("1")), ("B", Some("x\nC=\n$y")), ("C", None), ("D", Some(""))] {
            assert_eq!(find(text, key).unwrap().as_deref(), value);
        }
        for line in ["A", "A=1", "A ='1'", "A='1", "A='1'2"] {
            assert!(
                find(&format!("\n{line}"), "A")
                    .unwrap_err()
                    .to_string()
                    .starts_with("line 2: ")
            );
        }
    }

    #[test]
    fn only_regular_files_of_the_volume_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let volume = dir.path().join("volume");
        fs::create_dir(&volume).unwrap();
        fs::write(dir.path().join("file"), "outside").unwrap();
        symlink(dir.path().join("file"), volume.join("link")).unwrap();
        assert_eq!(read(&volume, "link").unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(read(&volume, ".").unwrap_err().to_string().contains("regular file"));
        for saved in [&b"\xef\xbb\xbfA"[..], b"\xff\xfeA\0"] {
            fs::write(volume.join("saved"), saved).unwrap();
            assert_eq!(read(&volume, "saved").unwrap(), "A");
        }
    }
}
