//! AppArmor on the node: finds out if it is usable, loads the default profile, and chooses a container's profile.
//!
//! Keeps the invariant N5 of `docs/internals/node.md`.
use crate::pod::{ConfigError, security::AppArmorRequest};
use parking_lot::Mutex;
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Name of the profile in `apparmor.profile`.
pub const DEFAULT_PROFILE: &str = "sampan-default";

const PARSERS: [&str; 3] = [
    "sbin/apparmor_parser",
    "usr/sbin/apparmor_parser",
    "usr/bin/apparmor_parser",
];

/// The state of AppArmor on a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Support {
    /// The kernel runs without it.
    Disabled,
    /// It is enabled, but this process cannot see its interface, as in a container.
    Hidden,
    /// It is enabled, but the program that loads profiles is not installed.
    NoParser,
    /// Profiles can be loaded with this program.
    Parser(PathBuf),
}

/// AppArmor on this host.
pub struct AppArmor {
    /// `/`, except in tests.
    root: PathBuf,
    /// Whether this agent has loaded its version of the default profile.
    has_loaded: Mutex<bool>,
}

impl Default for AppArmor {
    fn default() -> Self {
        AppArmor::below(Path::new("/"))
    }
}

impl AppArmor {
    fn below(root: &Path) -> Self {
        AppArmor {
            root: root.to_owned(),
            has_loaded: Mutex::new(false),
        }
    }

    pub fn support(&self) -> Support {
        let enabled = fs::read(self.root.join("sys/module/apparmor/parameters/enabled"));
        if !enabled.is_ok_and(|text| text.starts_with(b"Y")) {
            return Support::Disabled;
        }
        if !self.root.join("sys/kernel/security/apparmor").is_dir() {
            return Support::Hidden;
        }
        let mut parsers = PARSERS.iter().map(|path| self.root.join(path));
        parsers
            .find(|path| path.exists())
            .map_or(Support::NoParser, Support::Parser)
    }

    /// Compiles the default profile without loading it. Blocks.
    ///
    /// # Errors
    /// With the parser's message.
    pub fn check_default(&self, parser: &Path) -> io::Result<()> {
        self.parse(parser, "--skip-kernel-load")
    }

    /// Returns a container's profile, which is loaded then. Blocks.
    ///
    /// # Errors
    /// If the profile cannot be had. Only a container that names none runs without one, on a node that loads no profiles.
    pub(crate) fn profile(&self, request: &AppArmorRequest) -> Result<Option<String>, ConfigError> {
        let refused =
            |name: &str, why: &str| ConfigError::config(format!("cannot apply the AppArmor profile \"{name}\": {why}"));
        match (request, self.support()) {
            (AppArmorRequest::Unconfined, _) => Ok(None),
            (AppArmorRequest::Localhost(name), _) if self.is_loaded(name) => Ok(Some(name.clone())),
            (AppArmorRequest::Localhost(name), _) => Err(refused(
                name,
                "it is not loaded on this node; load it with apparmor_parser",
            )),
            (_, Support::Parser(parser)) => match self.load_default(&parser) {
                Ok(()) => Ok(Some(DEFAULT_PROFILE.to_owned())),
                Err(error) => Err(refused(DEFAULT_PROFILE, &format!("{error}: see `sampan doctor`"))),
            },
            (AppArmorRequest::Unspecified, _) => Ok(None),
            (AppArmorRequest::RuntimeDefault, _) => Err(refused(DEFAULT_PROFILE, "this node loads no profiles")),
        }
    }

    fn is_loaded(&self, name: &str) -> bool {
        let list = fs::read_to_string(self.root.join("sys/kernel/security/apparmor/profiles")).unwrap_or_default();
        // Each line is `NAME (MODE)`.
        let mut names = list.lines().filter_map(|line| line.rsplit_once(" ("));
        names.any(|(loaded, _)| loaded == name)
    }

    /// Replaces the profile of an earlier agent once, and loads it again if an administrator has removed it.
    fn load_default(&self, parser: &Path) -> io::Result<()> {
        let mut has_loaded = self.has_loaded.lock();
        if !*has_loaded || !self.is_loaded(DEFAULT_PROFILE) {
            self.parse(parser, "--replace")?;
            *has_loaded = true;
        }
        Ok(())
    }

    fn parse(&self, parser: &Path, mode: &str) -> io::Result<()> {
        // With a later ABI the kernel would deny the operations that it has learnt to mediate since.
        let has_abi = self.root.join("etc/apparmor.d/abi/3.0").exists();
        let abi = if has_abi { "abi <abi/3.0>,\n" } else { "" };

        let run = || {
            let mut child = Command::new(parser)
                .args([mode, "--skip-cache"])
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .stderr(Stdio::piped())
                .spawn()?;
            if let Some(mut input) = child.stdin.take() {
                // A parser that ends early gives its reason below.
                let _ = write!(input, "{abi}{}", include_str!("apparmor.profile"));
            }
            child.wait_with_output()
        };

        let why = match run() {
            Ok(output) if output.status.success() => return Ok(()),
            Ok(output) => {
                let stderr = String::from_utf8_lossy(&output.stderr);
                format!("{}: {}", output.status, stderr.trim().replace('\n', "; "))
            }
            Err(error) => error.to_string(),
        };
        Err(io::Error::other(format!(
            "{} fails on the profile {DEFAULT_PROFILE}: {why}",
            parser.display()
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use AppArmorRequest::{Localhost, RuntimeDefault, Unconfined, Unspecified};

    const PROFILES: &str = "sys/kernel/security/apparmor/profiles";

    fn write(root: &Path, file: &str, text: &str) {
        let path = root.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Installs a script as the parser. Another process writes it: a file that this one has open while another test
    /// forks cannot be executed.
    fn install_parser(root: &Path, script: &str) {
        write(root, "script", &format!("#!/bin/sh\ncd {}\n{script}\n", root.display()));
        let mut install = Command::new("install");
        let status = install.args(["-D", "script", PARSERS[1]]).current_dir(root).status();
        assert!(status.unwrap().success());
    }

    fn enabled() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        write(root.path(), "sys/module/apparmor/parameters/enabled", "Y\n");
        write(root.path(), PROFILES, "tcpdump (enforce)\nour web (complain)\n");
        root
    }

    /// Returns the profile or the error.
    fn outcome(apparmor: &AppArmor, request: &AppArmorRequest) -> String {
        match apparmor.profile(request) {
            Ok(profile) => profile.unwrap_or_default(),
            Err(error) => format!("refused: {error}"),
        }
    }

    #[test]
    fn the_default_profile_is_loaded_once_and_again_after_its_removal() {
        let root = enabled();
        let script = format!("echo $@ >>calls; cat >input; echo 'sampan-default (enforce)' >>{PROFILES}");
        install_parser(root.path(), &script);
        let apparmor = AppArmor::below(root.path());
        let read = |file| fs::read_to_string(root.path().join(file)).unwrap();
        assert_eq!(outcome(&apparmor, &Unconfined), "");
        for request in [Unspecified, RuntimeDefault] {
            assert_eq!(outcome(&apparmor, &request), DEFAULT_PROFILE);
        }
        assert_eq!(read("calls"), "--replace --skip-cache\n");
        assert!(read("input").contains(&format!("\nprofile {DEFAULT_PROFILE} ")));
        write(root.path(), PROFILES, "");
        assert_eq!(outcome(&apparmor, &Unspecified), DEFAULT_PROFILE);
        assert_eq!(read("calls").lines().count(), 2);
    }

    #[test]
    fn a_profile_of_the_node_must_be_loaded() {
        let root = enabled();
        let of = |root: &Path, name: &str| outcome(&AppArmor::below(root), &Localhost(name.to_owned()));
        assert_eq!(of(root.path(), "our web"), "our web");
        assert!(of(root.path(), "our").starts_with("refused: cannot apply the AppArmor profile \"our\": it is not"));
        assert!(of(&root.path().join("other"), "our web").starts_with("refused: "));
    }

    #[test]
    fn no_container_runs_without_the_profile_that_it_should_have() {
        let root = enabled();
        let both = |root: &Path| [Unspecified, RuntimeDefault].map(|asked| outcome(&AppArmor::below(root), &asked));
        let [silent, asking] = both(&root.path().join("other"));
        assert!(silent.is_empty() && asking.starts_with("refused: "));
        let [silent, asking] = both(root.path());
        assert!(silent.is_empty() && asking.starts_with("refused: "));
        install_parser(root.path(), "echo no permission >&2; exit 1");
        for outcome in both(root.path()) {
            assert!(outcome.starts_with("refused: ") && outcome.contains("no permission"));
        }
    }
}
