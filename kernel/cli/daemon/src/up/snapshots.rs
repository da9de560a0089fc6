//! The flags of scheduled snapshots, and those of S3, which `sampan snapshot` also has.
use anyhow::{Result, ensure};
use clap::Args;
use sampan_backup::{Encryption, Recipient, Target, s3, schedule::SnapshotSchedule};
use sampan_printers::age;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// Minimum time between two automatic snapshots.
const MIN_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub struct ScheduleArgs {
    /// Interval of automatic backups, at least 1m, aligned to UTC: 6h means 00:00, 06:00, …
    #[arg(long, value_name = "TIME", value_parser = interval)]
    pub snapshot_every: Option<Duration>,
    /// Number of automatic backups to keep
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    snapshot_keep: u16,
    /// Directory of the automatic backups [default: `snapshots` in the data directory]
    #[arg(long, value_name = "DIR")]
    snapshot_dir: Option<PathBuf>,
    /// Bucket for the automatic backups, in place of a directory
    #[arg(long, value_name = "s3://BUCKET[/PREFIX]", conflicts_with = "snapshot_dir")]
    snapshot_s3: Option<s3::Location>,
    /// Encrypt the automatic backups to this public key of age, and add the cluster's keys to them; may be repeated
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    pub snapshot_recipient: Vec<Recipient>,
    /// Leave the cluster's keys out of encrypted automatic backups
    #[arg(long)]
    snapshot_without_keys: bool,
    #[command(flatten)]
    s3: S3Args,
}

#[derive(Debug, Args)]
pub struct S3Args {
    /// URL of the S3 server for backups [default: $AWS_ENDPOINT_URL, else AWS]
    #[arg(long, value_name = "URL", value_parser = s3::endpoint)]
    s3_endpoint: Option<s3::Endpoint>,
    /// Region of the bucket [default: $AWS_REGION, else us-east-1]
    #[arg(long, value_name = "REGION")]
    s3_region: Option<String>,
    /// File with aws_access_key_id and aws_secret_access_key [default: $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY, else
    /// ~/.aws/credentials]
    #[arg(long, value_name = "FILE")]
    s3_credentials: Option<PathBuf>,
    /// File with CA certificates of the S3 server, in PEM
    #[arg(long, value_name = "FILE")]
    s3_ca: Option<PathBuf>,
}

impl S3Args {
    pub fn config(&self) -> s3::Config {
        s3::Config {
            endpoint: self.s3_endpoint.clone(),
            region: self.s3_region.clone(),
            credentials: self.s3_credentials.clone(),
            ca: self.s3_ca.clone(),
        }
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    let time = age::parse_duration(text).map_err(|error| error.to_string())?;
    if time >= MIN_INTERVAL {
        Ok(time)
    } else {
        Err("must be at least one minute".to_owned())
    }
}

impl ScheduleArgs {
    /// Returns the schedule. Flags that need others are checked here and not by clap: `install` may find those in its file.
    pub fn schedule(self, data: &Path) -> Result<Option<SnapshotSchedule>> {
        let config = self.s3.config();
        ensure!(
            self.snapshot_s3.is_some() || config == s3::Config::default(),
            "the flags --s3-… need --snapshot-s3"
        );
        let Some(every) = self.snapshot_every else {
            let is_unused = self.snapshot_s3.is_none() && self.snapshot_recipient.is_empty();
            ensure!(
                is_unused,
                "--snapshot-s3 and --snapshot-recipient need --snapshot-every"
            );
            return Ok(None);
        };
        let dir = self.snapshot_dir.unwrap_or_else(|| data.join("snapshots"));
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
            encryption: Encryption::new(self.snapshot_recipient, !self.snapshot_without_keys),
        }))
    }
}
