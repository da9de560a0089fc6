//! The flags of scheduled snapshots, and the place of their key.
use super::{Settings, encryption_key, flags::marks::TAKES_OFF};
use anyhow::{Result, ensure};
use clap::Args;
use sampan_output::terminal;
use sampan_printers::age;
use sampan_server::backup::{
    KEY_FILE, Recipient, S3Args, Target, s3,
    schedule::{DIRECTORY, Recipients, SnapshotSchedule},
};
use sampan_tls::files::write_private;
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

/// Minimum time between two automatic snapshots.
const MIN_INTERVAL: Duration = Duration::from_secs(60);

const DEFAULT_INTERVAL: Duration = Duration::from_secs(6 * 60 * 60);

/// The value of `--snapshot-every`.
#[derive(Clone, Copy, Debug)]
enum Interval {
    Every(Duration),
    Off,
}

#[derive(Debug, Args)]
pub struct ScheduleArgs {
    /// Interval of automatic backups, at least 1m, aligned to UTC: 6h means 00:00, 06:00, …; `off` for none
    /// [default: 6h]
    #[arg(long, value_name = "TIME", value_parser = interval, group = TAKES_OFF)]
    snapshot_every: Option<Interval>,
    /// Number of automatic backups to keep
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    snapshot_keep: u16,
    /// Directory of the automatic backups [default: `snapshots` in the data directory]
    #[arg(long, value_name = "DIR")]
    snapshot_dir: Option<PathBuf>,
    /// Bucket for the automatic backups, in place of a directory
    #[arg(long, value_name = "s3://BUCKET[/PREFIX]", conflicts_with = "snapshot_dir")]
    snapshot_s3: Option<s3::Location>,
    /// Encrypt the automatic backups to this public key of age; may be repeated [default: a key that the server creates,
    /// snapshot.key in the data directory or beside --encryption-key-file]
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    snapshot_recipient: Vec<Recipient>,
    /// Leave the cluster's keys out of the automatic backups
    #[arg(long)]
    snapshot_without_keys: bool,
    #[command(flatten)]
    s3: S3Args,
}

fn interval(text: &str) -> Result<Interval, String> {
    if text == "off" {
        return Ok(Interval::Off);
    }
    let time = age::parse_duration(text).map_err(|error| error.to_string())?;
    if time >= MIN_INTERVAL {
        Ok(Interval::Every(time))
    } else {
        Err("must be at least one minute".to_owned())
    }
}

impl ScheduleArgs {
    /// Returns the schedule. Flags that need others are checked here and not by clap: `install` may find those in its file.
    pub fn schedule(self, data: &Path, encryption_key: Option<&Path>) -> Result<Option<SnapshotSchedule>> {
        let config = self.s3.config();
        ensure!(
            self.snapshot_s3.is_some() || config == s3::Config::default(),
            "the flags --s3-… need --snapshot-s3"
        );

        let every = match self.snapshot_every {
            Some(Interval::Off) => return Ok(None),
            Some(Interval::Every(time)) => time,
            None => DEFAULT_INTERVAL,
        };

        let dir = self.snapshot_dir.unwrap_or_else(|| data.join(DIRECTORY));
        ensure!(
            dir.iter().all(|part| part != "s3:"),
            "--snapshot-dir is a directory: give a bucket as --snapshot-s3"
        );

        Ok(Some(SnapshotSchedule {
            every,
            keep: usize::from(self.snapshot_keep),
            target: match self.snapshot_s3 {
                Some(prefix) => Target::S3(prefix, Box::new(config)),
                None => Target::Directory(dir),
            },
            recipients: if self.snapshot_recipient.is_empty() {
                Recipients::OwnKey(key_file(data, encryption_key))
            } else {
                Recipients::Named(self.snapshot_recipient)
            },
            with_keys: !self.snapshot_without_keys,
        }))
    }
}

/// Returns the file of a server's own key for snapshots. It follows the key of the state off the data disk, where it would open a
/// copy of that state. It is never in the server's directory, which a restore replaces.
fn key_file(data: &Path, encryption_key: Option<&Path>) -> PathBuf {
    let elsewhere = encryption_key.filter(|file| !file.starts_with(data));
    elsewhere.map_or_else(|| data.join(KEY_FILE), |file| file.with_file_name(KEY_FILE))
}

/// Returns the files that may have the key of a data directory's snapshots.
pub fn key_files(data: &Path) -> Vec<PathBuf> {
    let encryption_key = encryption_key::of_machine(data).ok().flatten();
    let mut files = vec![data.join(KEY_FILE), key_file(data, encryption_key.as_deref())];
    files.dedup();
    files
}

/// Moves the key of earlier snapshots out of the data directory, if the key of the state has left it.
pub fn move_key(settings: &Settings) {
    let from = settings.data.join(KEY_FILE);
    let to = key_file(&settings.data, settings.encryption_key_file.as_deref());
    if !from.exists() || from.canonicalize().ok() == to.canonicalize().ok() {
        return;
    }

    let moving = || -> io::Result<()> {
        if is_in_memory(&to) && !is_in_memory(&from) {
            return Err(io::Error::other("a reboot would erase it there"));
        }
        let present = if to.try_exists()? {
            fs::read_to_string(&to)? + "\n"
        } else {
            String::new()
        };
        write_private(&to, (present + &fs::read_to_string(&from)?).as_bytes())?;
        sampan_atomic_file::remove(&from)
    };
    if let Err(error) = moving() {
        terminal::warn(&format!(
            "{} opens earlier snapshots, and cannot be moved to {} ({error}): move it off this disk",
            from.display(),
            to.display()
        ));
    }
}

fn is_in_memory(file: &Path) -> bool {
    const TMPFS: u32 = 0x0102_1994;
    rustix::fs::statfs(file.with_file_name(".")).is_ok_and(|system| u32::try_from(system.f_type) == Ok(TMPFS))
}

/// Returns the line that tells the operator which key to keep, if the server has its own.
pub fn describe(settings: &Settings) -> Option<String> {
    let schedule = settings.snapshots.as_ref()?;
    Some(format!(
        "encrypted snapshots go to {}: keep a copy of their key {} on another machine",
        schedule.target,
        schedule.key_file()?.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_snapshots_leaves_the_data_disk_with_that_of_the_state() {
        let [data, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let mut settings = Settings::new(data.path().to_owned());
        let key_in = |dir: &Path| fs::read_to_string(dir.join(KEY_FILE)).ok();
        Recipient::of_own_key(&data.path().join(KEY_FILE)).unwrap();
        let key = key_in(data.path());

        move_key(&settings);
        assert_eq!(key_in(data.path()), key);

        settings.encryption_key_file = Some(other.path().join("encryption.key"));
        move_key(&settings);
        assert_eq!((key_in(data.path()), key_in(other.path())), (None, key));
    }
}
