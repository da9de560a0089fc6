//! The flags that name restic's repositories, and the Secret that they amount to.
use crate::{
    any_object::METADATA,
    commands::create::{contents, env_file},
};
use anyhow::{Context, Result, ensure};
use backup_model::job::{CA_CERTIFICATE, KEY};
use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Args;
use sampan_api::views::{ObjectMeta, Secret};
use sampan_manifests::manifest;
use sampan_oci::Digest;
use sampan_output::terminal;
use sampan_session::Session;
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};

const DEFAULT_IMAGE: &str = "restic/restic:0.18.1";

const PASSWORD: &str = "RESTIC_PASSWORD";

/// Whoever has one namespace's password could guess a shorter key, and so get all others.
const MIN_KEY: usize = 32;

const NEW_KEY: &str = "create one with `openssl rand -hex 32 > backup.key`, and keep it outside of the cluster";

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Repository")]
pub struct RepositoryArgs {
    /// The place of the repositories in restic's notation, as in s3:https://HOST/BUCKET; a claim's is URL/NAMESPACE/CLAIM
    #[arg(short = 'r', long, value_name = "URL", value_parser = url, requires = "key_file")]
    pub repository: Option<String>,
    /// File with the key from which the password of each namespace is derived. Only a schedule for all namespaces stores the key
    #[arg(long, value_name = "FILE", requires = "repository")]
    key_file: Option<PathBuf>,
    /// File with lines NAME=VALUE for restic, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    #[arg(long, value_name = "FILE", requires = "repository")]
    env_file: Option<PathBuf>,
    /// File with the certificate of the authority that has signed the server's
    #[arg(long, value_name = "FILE", requires = "repository")]
    ca_file: Option<PathBuf>,
    /// Use the repository of this BackupSchedule [default: the one with the claim's latest backup]
    #[arg(long, value_name = "NAME", conflicts_with = "repository")]
    pub of_schedule: Option<String>,
    /// Image with restic and a shell [default: restic/restic:0.18.1]
    #[arg(long)]
    image: Option<String>,
    /// Run restic as this user in place of root. Only a tenant's own schedule needs that, under Pod Security `restricted`
    #[arg(long, value_name = "UID[:GID]", value_parser = user)]
    user: Option<(u32, u32)>,
}

fn url(text: &str) -> Result<String, &'static str> {
    let (scheme, rest) = text.split_once(':').unwrap_or_default();
    let authority = rest.split_once("://").map_or(rest, |(_, rest)| rest).split('/').next();
    match scheme {
        _ if authority.is_some_and(|authority| authority.contains('@')) => {
            Err("everybody who reads the namespace would see this login: put it into --env-file")
        }
        "s3" if rest.starts_with("//") || !rest.replace("://", "").trim_end_matches('/').contains('/') => {
            Err("restic needs the server and the bucket, as in s3:https://s3.example.com/BUCKET")
        }
        "b2" | "azure" | "swift" if !rest.contains(':') => {
            Err("expected a path after the bucket, as in b2:BUCKET:PATH")
        }
        "s3" | "b2" | "azure" | "swift" | "rest" => Ok(text.trim_end_matches('/').to_owned()),
        _ => Err(
            "expected a URL that begins with s3:, rest:, b2:, azure: or swift:, since restic's pod has no other files or programs",
        ),
    }
}

fn user(text: &str) -> Result<(u32, u32), &'static str> {
    let (user, group) = text.split_once(':').unwrap_or((text, text));
    let numbers = user.parse().ok().filter(|user| *user > 0).zip(group.parse().ok());
    numbers.ok_or("expected the number of a user other than root, as in 999 or 999:999")
}

fn read_text(path: &Path) -> Result<String> {
    let bytes = contents::content(path)?;
    let text = manifest::decode(&bytes).with_context(|| path.display().to_string())?;
    Ok(text.into_owned())
}

/// Returns what `echo "NAMESPACE:KEY" | sha256sum` prints, so that restic can be used without Sampan.
fn password(namespace: &str, key: &str) -> String {
    Digest::of(format!("{namespace}:{key}\n").as_bytes()).hex().to_string()
}

/// Returns the password that a Secret has for the repositories of a namespace.
pub fn password_in(secret: &Value, namespace: &str) -> Option<String> {
    let data = Secret::new(secret).data();
    let variable = |name: &str| String::from_utf8(BASE64_STANDARD.decode(data.get(name)?).ok()?).ok();
    variable(KEY)
        .map(|key| password(namespace, &key))
        .or_else(|| variable(PASSWORD))
}

impl RepositoryArgs {
    /// Returns the data of the Secret for the repositories of a namespace, or of all.
    fn variables(&self, namespace: Option<&str>) -> Result<Map<String, Value>> {
        let file = self.key_file.as_deref().context("--repository needs --key-file")?;
        let key = read_text(file).with_context(|| format!("no key: give the file of your backups, or {NEW_KEY}"))?;
        let key = key.trim();
        let is_valid = key.len() >= MIN_KEY && !key.contains('\n');
        ensure!(
            is_valid,
            "{} must have one line of at least {MIN_KEY} characters: {NEW_KEY}",
            file.display()
        );

        if contents::content(file).is_ok_and(|bytes| bytes.strip_suffix(b"\n").unwrap_or(&bytes) != key.as_bytes()) {
            static TOLD: std::sync::Once = std::sync::Once::new();
            let message = format!(
                "{} has more than the key, such as a BOM or a CR: for plain restic, use only the key's characters",
                file.display()
            );
            TOLD.call_once(|| terminal::warn(&message));
        }

        let mut all = self.env_file.as_deref().map_or(Ok(Vec::new()), env_file::variables)?;
        for (name, value) in &mut all {
            let is_own = name.starts_with(PASSWORD) || name.starts_with("RESTIC_REPOSITORY") || name == KEY;
            ensure!(
                !is_own,
                "--env-file has {name}: remove it, since it comes from --key-file or --repository"
            );
            // Such files are often written for a shell.
            if let [b'"', inner @ .., b'"'] | [b'\'', inner @ .., b'\''] = value.trim_ascii() {
                *value = inner.to_vec();
            }
        }

        all.push(match namespace {
            Some(namespace) => (PASSWORD.to_owned(), password(namespace, key).into()),
            None => (KEY.to_owned(), key.into()),
        });
        if let Some(file) = &self.ca_file {
            let text = read_text(file)?;
            ensure!(
                text.contains("BEGIN CERTIFICATE"),
                "{} has no certificate in PEM",
                file.display()
            );
            all.push((CA_CERTIFICATE.to_owned(), text.into()));
        }

        Ok(all
            .into_iter()
            .map(|(name, value)| (name, BASE64_STANDARD.encode(value).into()))
            .collect())
    }

    /// Returns the field `repository` of the controller's kinds, and the Secret `name` in `home` that it names. That opens the
    /// repositories of the namespace `source`, or of all.
    pub fn with_secret(&self, source: Option<&str>, home: &str, name: &str) -> Result<(Value, Value)> {
        let mut secret = contents::secret_manifest("Opaque", name, self.variables(source)?.into());
        secret[METADATA][ObjectMeta::NAMESPACE] = home.into();
        let repository = json!({"url": self.repository, "secretName": name, "image": DEFAULT_IMAGE});
        Ok((self.with_overrides(repository), secret))
    }

    /// Returns the flags as a user would type them, each after a space.
    pub fn typed(&self) -> String {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let flags = [
            ("-r", self.repository.clone()),
            ("--key-file", path(&self.key_file)),
            ("--env-file", path(&self.env_file)),
            ("--ca-file", path(&self.ca_file)),
            ("--of-schedule", self.of_schedule.clone()),
            ("--image", self.image.clone()),
            ("--user", self.user.map(|(user, group)| format!("{user}:{group}"))),
        ];
        let typed =
            |(flag, value): (&str, Option<String>)| Some(format!(" {flag} {}", shlex::try_quote(&value?).ok()?));
        flags.into_iter().filter_map(typed).collect()
    }

    pub fn with_overrides(&self, mut repository: Value) -> Value {
        if let Some(image) = &self.image {
            repository["image"] = image.as_str().into();
        }
        if let Some((user, group)) = self.user {
            repository["runAsUser"] = user.into();
            repository["runAsGroup"] = group.into();
        }
        repository
    }
}

/// A claim that was backed up.
pub struct SourceClaim {
    pub namespace: String,
    pub claim: String,
}

impl SourceClaim {
    /// Reads `CLAIM` or `NAMESPACE/CLAIM`.
    pub fn parse(text: &str, session: &Session) -> Result<Self> {
        let text = text.strip_prefix("pvc/").unwrap_or(text);
        let (namespace, claim) = text.split_once('/').unwrap_or((&session.namespace, text));
        let is_valid = sampan_api::is_name(namespace) && sampan_api::is_name(claim);
        ensure!(
            is_valid,
            "{text:?} is no name of a claim: expected CLAIM or NAMESPACE/CLAIM"
        );
        Ok(SourceClaim {
            namespace: namespace.to_owned(),
            claim: claim.to_owned(),
        })
    }

    pub fn path(&self) -> String {
        format!("{}/{}", self.namespace, self.claim)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_must_outlast_its_pod_and_show_no_login() {
        assert_eq!(
            url("s3:https://host:9000/bucket/"),
            Ok("s3:https://host:9000/bucket".to_owned())
        );
        assert!(url("s3:host/bucket").is_ok() && url("rest:https://host").is_ok() && url("b2:bucket:lab").is_ok());
        for wrong in [
            "/mnt/backups",
            "local:/x",
            "s3://bucket/lab",
            "s3:https://host/",
            "b2:bucket",
            "rest:https://a:b@host/",
        ] {
            assert!(url(wrong).is_err(), "{wrong}");
        }
    }
}
