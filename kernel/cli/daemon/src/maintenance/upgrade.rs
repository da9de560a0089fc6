//! Puts a new binary on trial, and the old one back if that fails. The old binary runs this code, outside of the service.
//!
//! Both binaries lie beside the program for the whole step, so a switch is a link and a rename, which need no room. A package is
//! installed only after its binary has passed, so the way back never concerns dpkg.
//!
//! Keeps the invariant M6 of `docs/internals/maintenance.md`.
use super::{
    output,
    record::{Outcome, Record, Stage},
};
use crate::systemd::UNIT;
use anyhow::{Context, Result, anyhow, ensure};
use sampan_atomic_file::{Fsync, ignoring};
use sampan_images::Digest;
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File, Permissions},
    io::{self, ErrorKind::NotFound},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

/// Unlike its path, this link names the running binary also after it was replaced.
const RUNNING: &str = "/proc/self/exe";

/// The files of the record: the package, its content, and the inode of the binary that has become healthy.
const PACKAGE: &str = "sampan.deb";
const UNPACKED: &str = "unpacked";
const HEALTHY: &str = "healthy.json";

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Deserialize, Serialize)]
pub struct Upgrade {
    /// The binary of the service.
    pub program: PathBuf,
    pub config_file: PathBuf,
    pub is_package: bool,
    /// The new binary is a server of a higher feature level, after whose start the old one may refuse the state.
    pub may_raise_level: bool,
    /// Time in which a binary must become healthy.
    pub start_seconds: u64,
}

/// Why the service is not healthy.
enum Unhealthy {
    Exits,
    IsLate,
}

/// Tells the runner that the binary of this process is healthy.
pub fn attest(record: &Record) -> Result<()> {
    let own = inode(Path::new(RUNNING))?;
    if record.read(HEALTHY)? == Some(own) {
        return Ok(());
    }
    record.write(HEALTHY, &own)
}

impl Upgrade {
    pub fn previous(&self) -> PathBuf {
        self.program.with_file_name(".sampan.previous")
    }

    fn next(&self) -> PathBuf {
        self.program.with_file_name(".sampan.next")
    }

    fn temporary(&self) -> PathBuf {
        self.program.with_file_name(".sampan.new")
    }

    /// Checks the file, and puts both binaries beside the program. It changes nothing that runs.
    pub fn stage(&self, file: &Path, digest: Digest, record: &Record) -> Result<()> {
        let staged = self.try_to_stage(file, digest, record);
        if staged.is_err() {
            self.clean_up(record)?;
        }
        staged
    }

    fn try_to_stage(&self, file: &Path, digest: Digest, record: &Record) -> Result<()> {
        let package = record.file(PACKAGE);
        let own_copy = if self.is_package { package.clone() } else { self.next() };
        copy(file, &own_copy)?;
        let found = Digest::of(&read(&own_copy)?);
        ensure!(found == digest, "the file has the digest {found}, and not {digest}");

        if self.is_package {
            let mut unpack = Command::new("dpkg-deb");
            unpack.arg("--extract").arg(package).arg(record.file(UNPACKED));
            output::run(unpack, None, record)?;
            copy(
                &record.file(UNPACKED).join(self.program.strip_prefix("/")?),
                &self.next(),
            )?;
        }
        copy(Path::new(RUNNING), &self.previous())
    }

    pub fn clean_up(&self, record: &Record) -> Result<()> {
        for path in [self.previous(), self.next(), self.temporary(), record.file(PACKAGE)] {
            ignoring(NotFound, fs::remove_file(&path)).with_context(|| format!("cannot remove {}", path.display()))?;
        }
        Ok(ignoring(NotFound, fs::remove_dir_all(record.file(UNPACKED)))?)
    }

    /// Goes on from the recorded stage.
    ///
    /// # Errors
    /// If the program or the record cannot be written. The next call goes on from there.
    pub fn install(&self, record: &Record) -> Result<Outcome> {
        self.install_with(record, &|| self.restart(record))
    }

    fn install_with(&self, record: &Record, restart: &dyn Fn() -> Result<(), Unhealthy>) -> Result<Outcome> {
        let mut stage = record.stage()?;
        loop {
            stage = match stage {
                Stage::New => match self.check(record) {
                    Ok(()) if read(&self.next())? == read(&self.previous())? => Stage::Registering,
                    Ok(()) => Stage::Begun,
                    Err(error) => return Ok(Outcome::Failed(format!("{error:#}; nothing was changed"))),
                },
                Stage::Begun => match self.switch_to(&self.next()).map(|()| restart()) {
                    Ok(Ok(())) => Stage::Registering,
                    Ok(Err(unhealthy)) => Stage::Returning(self.explain(&unhealthy, record)),
                    Err(error) => return Ok(Outcome::Failed(format!("{error:#}"))),
                },
                Stage::Registering => return self.register(record),
                Stage::Returning(why) => match self.switch_to(&self.previous()).map(|()| restart())? {
                    Ok(()) => return Ok(Outcome::Failed(format!("{why}; the old version runs again"))),
                    Err(Unhealthy::Exits) if self.may_raise_level => Stage::Staying(why),
                    Err(_) => {
                        return Ok(Outcome::Failed(format!(
                            "{why}; the old version is back, but is late too"
                        )));
                    }
                },
                Stage::Staying(why) => {
                    self.switch_to(&self.next())?;
                    // The service keeps trying.
                    let _ = restart();
                    let message = format!("{why}; it stays, since the old version refuses the higher feature level");
                    return Ok(Outcome::Failed(message));
                }
            };
            // A binary that has failed must go even if the disk is full. After a crash it then gets another trial.
            let entered = record.enter(&stage);
            if !matches!(stage, Stage::Returning(_)) {
                entered?;
            }
        }
    }

    /// Checks that this machine can run the new binary, and that it accepts the service's settings.
    fn check(&self, record: &Record) -> Result<()> {
        let mut check = Command::new(self.next());
        check.args(["__check-flags", "--config-file"]).arg(&self.config_file);
        output::run(check, Some(self.deadline()), record).context("the new version would not start")
    }

    fn switch_to(&self, binary: &Path) -> Result<()> {
        if inode(binary)? == inode(&self.program)? {
            return Ok(());
        }
        let temporary = self.temporary();
        ignoring(NotFound, fs::remove_file(&temporary))
            .and_then(|()| fs::hard_link(binary, &temporary))
            .and_then(|()| sampan_atomic_file::rename(&temporary, &self.program))
            .with_context(|| format!("cannot replace {}", self.program.display()))
    }

    /// Restarts the service, and waits until the binary that is now the program says that it is healthy.
    fn restart(&self, record: &Record) -> Result<(), Unhealthy> {
        let deadline = self.deadline();
        let is_late = || Instant::now() > deadline;
        // It could be from before a power cut.
        let _ = fs::remove_file(record.file(HEALTHY));

        let mut restart = Command::new("systemctl");
        restart.args(["restart", UNIT]);
        if output::run(restart, Some(deadline), record).is_err() && !is_late() {
            return Err(Unhealthy::Exits);
        }
        while !is_late() {
            let healthy = record.read(HEALTHY).ok().flatten();
            if healthy.is_some() && healthy == inode(&self.program).ok() {
                return Ok(());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(Unhealthy::IsLate)
    }

    /// Returns why the new binary has failed, and adds the end of its log to the output.
    fn explain(&self, unhealthy: &Unhealthy, record: &Record) -> String {
        let mut journal = Command::new("journalctl");
        journal.args(["--unit", UNIT, "--lines=20", "--output=cat", "--no-pager"]);
        // The way back matters more than the log.
        let _ = output::run(journal, Some(self.deadline()), record);
        match unhealthy {
            Unhealthy::Exits => "the new version does not start".to_owned(),
            Unhealthy::IsLate => format!("the new version is not ready after {} s", self.start_seconds),
        }
    }

    /// Lets dpkg install the package of the binary that runs already.
    fn register(&self, record: &Record) -> Result<Outcome> {
        self.switch_to(&self.next())?;
        if !self.is_package {
            return Ok(Outcome::Succeeded);
        }
        let mut dpkg = Command::new("dpkg");
        dpkg.arg("--install")
            .arg(record.file(PACKAGE))
            .env("SAMPAN_IS_RUNNING", "1");
        Ok(match output::run(dpkg, None, record) {
            Ok(()) => Outcome::Succeeded,
            Err(error) => Outcome::Failed(format!(
                "the new version runs, but its package is not installed: {error}"
            )),
        })
    }

    fn deadline(&self) -> Instant {
        Instant::now() + Duration::from_secs(self.start_seconds)
    }
}

fn inode(path: &Path) -> Result<u64> {
    let file = fs::metadata(path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(file.ino())
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Makes a durable copy that can be run.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let copy = || -> io::Result<()> {
        let mut file = sampan_atomic_file::create(&to.with_added_extension("part"))?;
        io::copy(&mut File::open(from)?, file.as_file_mut())?;
        file.as_file().set_permissions(Permissions::from_mode(0o755))?;
        sampan_atomic_file::commit(file, to, Fsync::FileAndDirectory).map(drop)
    };
    copy().map_err(|error| anyhow!("cannot copy {} to {}: {error}", from.display(), to.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        cell::Cell,
        panic::{AssertUnwindSafe, catch_unwind},
    };

    const OLD: &str = "#!/bin/sh\n# old\n";
    const NEW: &str = "#!/bin/sh\n# new\n";

    /// Upgrades a program whose service starts only with the binaries in `starting`. The runner is killed in the restart with the
    /// number `kill`, and runs again. Returns the program and the outcome.
    fn upgrade(starting: &[&str], may_raise_level: bool, kill: usize) -> (String, Outcome) {
        let dir = tempfile::tempdir().unwrap();
        let record = Record(dir.path().to_owned());
        let upgrade = Upgrade {
            program: dir.path().join("sampan"),
            config_file: PathBuf::new(),
            is_package: false,
            may_raise_level,
            start_seconds: 60,
        };
        fs::write(&upgrade.program, OLD).unwrap();
        fs::write(upgrade.previous(), OLD).unwrap();
        fs::write(upgrade.next(), NEW).unwrap();
        record.enter(&Stage::Begun).unwrap();

        let program = || fs::read_to_string(&upgrade.program).unwrap();
        let restarts = Cell::new(0);
        let restart = || {
            restarts.update(|count| count + 1);
            assert_ne!(restarts.get(), kill);
            starting.contains(&&*program()).then_some(()).ok_or(Unhealthy::Exits)
        };
        let install = || upgrade.install_with(&record, &restart).unwrap();
        let outcome = catch_unwind(AssertUnwindSafe(install)).unwrap_or_else(|_| install());
        (program(), outcome)
    }

    fn fails_with(outcome: &Outcome, words: &str) -> bool {
        matches!(outcome, Outcome::Failed(why) if why.contains(words))
    }

    #[test]
    fn the_right_binary_remains_wherever_the_runner_is_killed() {
        for kill in 0..4 {
            assert_eq!(upgrade(&[NEW], false, kill), (NEW.to_owned(), Outcome::Succeeded));

            let (program, outcome) = upgrade(&[OLD], true, kill);
            assert!(program == OLD && fails_with(&outcome, "the old version runs again"));
            let (program, outcome) = upgrade(&[], true, kill);
            assert!(program == NEW && fails_with(&outcome, "higher feature level"));
            assert_eq!(upgrade(&[], false, kill).0, OLD);
        }
    }

    #[test]
    fn a_file_with_another_digest_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let upgrade = Upgrade {
            program: dir.path().join("sampan"),
            config_file: PathBuf::new(),
            is_package: false,
            may_raise_level: false,
            start_seconds: 60,
        };
        let file = dir.path().join("file");
        fs::write(&file, NEW).unwrap();
        let staged = upgrade.stage(&file, Digest::of(OLD.as_bytes()), &Record(dir.path().to_owned()));
        assert!(staged.unwrap_err().to_string().contains("has the digest"));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
