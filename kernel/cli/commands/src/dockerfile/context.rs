//! The build context: the files of a folder without those that `.dockerignore` leaves out.
use super::read_text;
use crate::pattern::Pattern;
use sampan_images::{FileContent, FileEntry, FileKind, Files, LocalFile, TEMPORARY_PREFIX};
use sampan_manifests::build_error::{At, Result, refuse, unreadable};
use std::{
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Limit of nested directories.
const MAX_DEPTH: usize = 128;

/// Reads the build context of a Dockerfile. The files get root as their owner.
///
/// # Errors
/// If a directory cannot be read, or a pattern is malformed.
pub fn read(folder: &Path, dockerfile: &Path) -> Result<Files> {
    let mut reader = Reader {
        folder: folder.into(),
        rules: Rules::read(folder, dockerfile)?,
        files: Files::new(),
    };
    reader.add_children(Path::new(""), 0)?;
    Ok(reader.files)
}

struct Reader {
    folder: Arc<Path>,
    rules: Rules,
    files: Files,
}

impl Reader {
    fn add_children(&mut self, within: &Path, depth: usize) -> Result<()> {
        let here = self.folder.join(within);
        if depth > MAX_DEPTH {
            refuse!(Invalid, "{} is more than {MAX_DEPTH} directories deep", here.display());
        }

        let names = || -> io::Result<Vec<_>> { fs::read_dir(&here)?.map(|entry| Ok(entry?.file_name())).collect() };
        let names = names().map_err(|error| {
            let hint = "if the build does not need it, name it in .dockerignore";
            unreadable(format!("{} ({hint})", here.display()))(error)
        })?;

        for name in names {
            let is_temporary = name.as_encoded_bytes().starts_with(TEMPORARY_PREFIX.as_bytes());
            let path = within.join(name);
            let is_excluded = self.rules.exclude(&path);
            if is_temporary || (is_excluded && !self.rules.include_below(&path)) {
                continue;
            }

            let before = self.files.len();
            let entry = self.entry(&path)?;
            if entry.as_ref().is_some_and(FileEntry::is_directory) {
                self.add_children(&path, depth + 1)?;
            }
            // An excluded directory is kept if an exception includes a file below it.
            if let Some(entry) = entry
                && (!is_excluded || self.files.len() > before)
            {
                self.files.insert(path, entry);
            }
        }
        Ok(())
    }

    /// Returns nothing for sockets, pipes and devices, which only have a meaning on this machine.
    fn entry(&self, path: &Path) -> Result<Option<FileEntry>> {
        let full = self.folder.join(path);
        let failed = unreadable(full.display());
        let found = fs::symlink_metadata(&full).map_err(&failed)?;
        let mode = found.permissions().mode() & 0o7777;
        Ok(if found.is_dir() {
            Some(FileEntry::new(FileKind::Directory, mode))
        } else if found.is_symlink() {
            let target = fs::read_link(&full).map_err(&failed)?;
            Some(FileEntry::new(FileKind::Symlink(target), 0o777))
        } else if found.is_file() {
            let file = LocalFile {
                directory: self.folder.clone(),
                path: path.to_owned(),
            };
            Some(FileEntry::new(FileKind::Regular(FileContent::Local(file)), mode))
        } else {
            None
        })
    }
}

/// The rules of a `.dockerignore`. The last one that matches a path, or a directory above it, decides.
#[derive(Debug, Default)]
struct Rules(Vec<Rule>);

#[derive(Debug)]
struct Rule {
    pattern: Pattern,
    /// It begins with `!`, and brings back what rules before it exclude.
    is_exception: bool,
}

impl Rules {
    /// Reads the file that belongs to the Dockerfile, as `web.Dockerfile.dockerignore`, or that of the folder.
    fn read(folder: &Path, dockerfile: &Path) -> Result<Self> {
        let mut own = dockerfile.as_os_str().to_owned();
        own.push(".dockerignore");
        for path in [PathBuf::from(own), folder.join(".dockerignore")] {
            if let Some(text) = read_text(&path)? {
                return Self::parse(&text).at(|| path.display().to_string());
            }
        }
        Ok(Self::default())
    }

    fn parse(text: &str) -> Result<Self> {
        let mut rules = Vec::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let line = line.trim();
            let (is_exception, pattern) = match line.strip_prefix('!') {
                Some(pattern) => (true, pattern.trim()),
                None => (false, line),
            };
            let pattern = super::rootfs::clean("", pattern);
            // As in Docker, `.` has no effect.
            if pattern.as_os_str().is_empty() {
                continue;
            }
            rules.push(Rule {
                pattern: Pattern::parse(&pattern.to_string_lossy(), true)?,
                is_exception,
            });
        }
        Ok(Self(rules))
    }

    /// Reports whether an exception can include a path below an excluded directory.
    fn include_below(&self, directory: &Path) -> bool {
        let mut exceptions = self.0.iter().filter(|rule| rule.is_exception);
        exceptions.any(|rule| rule.pattern.matches_below(directory))
    }

    fn exclude(&self, path: &Path) -> bool {
        let mut is_excluded = false;
        for rule in &self.0 {
            // Only a rule that would flip the result needs to be matched.
            if rule.is_exception == is_excluded && path.ancestors().any(|path| rule.pattern.matches(path)) {
                is_excluded = !rule.is_exception;
            }
        }
        is_excluded
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::{fs::symlink, net::UnixListener};

    #[test]
    fn the_last_rule_decides() {
        let rules = Rules::parse("# note\n*.md\n!README.md\n\n/target/\n./a/../b\n**/*.tmp\n!keep/**\n.\n").unwrap();
        for (path, is_excluded) in [
            ("x.md", true),
            ("README.md", false),
            ("notes/x.md", false),
            ("target/debug/x", true),
            ("x/target", false),
            ("b/c", true),
            ("a", false),
            ("x/y.tmp", true),
            ("keep/y.tmp", false),
        ] {
            assert_eq!(rules.exclude(Path::new(path)), is_excluded, "{path}");
        }
        assert!(Rules::parse("a[").is_err());
    }

    #[test]
    fn the_context_has_what_no_rule_excludes() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path();
        let temporary = format!("{TEMPORARY_PREFIX}1/blob");
        for path in ["a/b/keep", "a/b/drop", "a/other/drop", "web", &temporary] {
            let path = folder.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        symlink("/etc/passwd", folder.join("link")).unwrap();
        let _socket = UnixListener::bind(folder.join("socket")).unwrap();
        fs::write(folder.join(".dockerignore"), "a\n!**/keep\n").unwrap();
        let names = |dockerfile: &str| {
            let files = read(folder, &folder.join(dockerfile)).unwrap();
            let names: Vec<String> = files.keys().map(|path| path.display().to_string()).collect();
            names.join(" ")
        };
        assert_eq!(names("Dockerfile"), ".dockerignore a a/b a/b/keep link web");
        fs::write(folder.join("web.dockerignore"), "*\n").unwrap();
        assert_eq!(names("web"), "");
        // An excluded directory is not read: it may be unreadable, or too deep as here.
        fs::create_dir_all(folder.join("x/".repeat(MAX_DEPTH + 2))).unwrap();
        fs::write(folder.join("web.dockerignore"), "*\n!a/b\n").unwrap();
        assert_eq!(names("web"), "a a/b a/b/drop a/b/keep");
    }

    /// A `.dockerignore` keeps secrets out of images.
    #[test]
    fn the_end_of_a_name_is_excluded_at_any_depth() {
        let rules = Rules::parse("**.key").unwrap();
        assert!(rules.exclude(Path::new("tls.key")) && rules.exclude(Path::new("conf/tls/server.key")));
    }
}
