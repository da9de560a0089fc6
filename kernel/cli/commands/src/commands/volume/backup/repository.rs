//! The flags that name restic's repositories, and the Secret with which one namespace opens its own.
use super::controller;
use crate::commands::create::{contents, env_file};
use anyhow::{Context, Result, bail, ensure};
use backup_model::job::CA_CERTIFICATE;
use base64::{Engine, prelude::BASE64_STANDARD};
use clap::Args;
use sampan_api::Key;
use sampan_manifests::{
    doc::{Doc, list},
    manifest,
};
use sampan_oci::Digest;
use sampan_output::terminal;
use sampan_session::{Session, failure};
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};

const DEFAULT_IMAGE: &str = "restic/restic:0.18.1";

pub const PASSWORD: &str = "RESTIC_PASSWORD";

/// Whoever has one namespace's password could guess a shorter key, and so get all others.
const MIN_KEY: usize = 32;

const NEW_KEY: &str = "create one with `openssl rand -hex 32 > backup.key`, and keep it outside of the cluster";

#[derive(Debug, Args)]
#[command(next_help_heading = "Repository")]
pub struct RepositoryArgs {
    /// The place of the repositories in restic's notation, as in s3:https://HOST/BUCKET; a claim's is URL/NAMESPACE/CLAIM
    #[arg(short = 'r', long, value_name = "URL", value_parser = url, requires = "key_file")]
    pub repository: Option<String>,
    /// File with the key from which the password of each namespace is derived. The cluster never gets the key
    #[arg(long, value_name = "FILE", requires = "repository")]
    key_file: Option<PathBuf>,
    /// File with lines NAME=VALUE for restic, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    #[arg(long, value_name = "FILE", requires = "repository")]
    env_file: Option<PathBuf>,
    /// File with the certificate of the authority that has signed the server's
    #[arg(long, value_name = "FILE", requires = "repository")]
    ca_file: Option<PathBuf>,
    /// Image with restic and a shell [default: restic/restic:0.18.1]
    #[arg(long)]
    image: Option<String>,
    /// Run restic as this user in place of root
    #[arg(long, value_name = "UID[:GID]", value_parser = user)]
    user: Option<(u32, u32)>,
}

/// The way of one command to a repository.
pub struct Access {
    /// The field `repository` of the controller's kinds.
    pub repository: Value,
    /// The Secret that it names, unless that exists.
    pub secret: Option<Value>,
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

/// Returns the bucket in a URL of restic, if that is one of S3.
fn bucket(url: &str) -> Option<&str> {
    let rest = url.strip_prefix("s3:")?;
    rest.split_once("://").map_or(rest, |(_, rest)| rest).split('/').nth(1)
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

impl RepositoryArgs {
    /// Returns the data of the Secret for the repositories of a namespace.
    fn variables(&self, namespace: &str) -> Result<Map<String, Value>> {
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
            let is_own = name.starts_with(PASSWORD) || name.starts_with("RESTIC_REPOSITORY");
            ensure!(
                !is_own,
                "--env-file has {name}: remove it, since it comes from --key-file or --repository"
            );
            // Such files are often written for a shell.
            if let [b'"', inner @ .., b'"'] | [b'\'', inner @ .., b'\''] = value.trim_ascii() {
                *value = inner.to_vec();
            }
        }
        all.push((PASSWORD.to_owned(), password(namespace, key).into()));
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

    /// Returns the access by the flags to the repositories of the namespace `source`, with a new Secret in `namespace`.
    pub fn access(&self, source: &str, namespace: &str, secret: &str) -> Result<Access> {
        let mut manifest = contents::secret_manifest("Opaque", secret, self.variables(source)?.into());
        manifest["metadata"]["namespace"] = namespace.into();
        let repository = json!({"url": self.repository, "secretName": secret, "image": DEFAULT_IMAGE});
        Ok(Access {
            repository: self.with_overrides(repository),
            secret: Some(manifest),
        })
    }

    /// Checks what else the login to the repository opens, since each of these namespaces can read it in its Secret.
    pub async fn check_login(&self, namespaces: usize, session: &Session) -> Result<()> {
        if self.env_file.is_none() {
            return Ok(());
        }
        if namespaces > 1 {
            terminal::warn(&format!(
                "{namespaces} namespaces get the login of --env-file, so each can delete the backups of the others. For \
                 tenants, set each namespace's schedule with a login of its own"
            ));
        }
        let Some(own) = self.repository.as_deref().and_then(bucket) else {
            return Ok(());
        };
        let servers = match session.status().await {
            Err(error) if failure::is_forbidden(&error) => return Ok(()),
            status => status?.members,
        };
        let shared = servers
            .iter()
            .filter_map(|server| server.snapshots.as_ref())
            .filter(|taken| {
                let path = taken.location.strip_prefix("s3://");
                path.and_then(|path| path.split('/').next()) == Some(own)
            });
        // Each server has its own flags, so one without encryption decides.
        if let Some(taken) = shared.min_by_key(|taken| taken.encrypted) {
            let place = &taken.location;
            ensure!(
                taken.encrypted,
                "the cluster's snapshots in {place} are not encrypted, so this login would show all Secrets to a \
                 namespace: use another bucket for volumes"
            );
            terminal::warn(&format!(
                "a login to the whole bucket lets a namespace delete the cluster's snapshots in {place}"
            ));
        }
        Ok(())
    }

    fn with_overrides(&self, mut repository: Value) -> Value {
        if let Some(image) = &self.image {
            repository["image"] = image.as_str().into();
        }
        if let Some((user, group)) = self.user {
            (repository["runAsUser"], repository["runAsGroup"]) = (user.into(), group.into());
        }
        repository
    }

    /// Returns the access to the backups of a claim: by the flags, or else as the claim's schedule has it.
    pub async fn access_to(&self, source: &Source, secret: &str, session: &Session) -> Result<Access> {
        let access = if self.repository.is_some() {
            self.access(&source.namespace, &session.namespace, secret)?
        } else {
            ensure!(
                source.namespace == session.namespace,
                "the backups of another namespace need --repository and --key-file"
            );
            Access {
                repository: self.with_overrides(of_schedule(&source.claim, session).await?),
                secret: None,
            }
        };
        check_namespace(&session.namespace, &access.repository, session).await?;
        Ok(access)
    }
}

async fn of_schedule(claim: &str, session: &Session) -> Result<Value> {
    let mut all = controller::schedules(&session.namespace, session).await?;
    let covers = |schedule: &Doc| {
        list(&schedule.value, "/status/claims")
            .iter()
            .any(|record| record["name"] == claim)
            || list(&schedule.value, "/spec/claimNames")
                .iter()
                .any(|name| name == claim)
    };
    if all.iter().any(covers) {
        all.retain(covers);
    }
    let Some(first) = all.first() else {
        bail!(
            "the namespace {} has no BackupSchedule: give --repository and --key-file",
            session.namespace
        );
    };
    let url = first.at("/spec/repository/url");
    ensure!(
        all.iter().all(|schedule| schedule.at("/spec/repository/url") == url),
        "the namespace has schedules with several repositories: choose one with --repository and --key-file"
    );
    Ok(first.at("/spec/repository").clone())
}

/// Checks that a namespace exists, and admits restic's pods.
pub async fn check_namespace(name: &str, repository: &Value, session: &Session) -> Result<()> {
    let namespace = match session.find(&Key::new("namespaces", "", name)).await {
        Err(error) if failure::is_forbidden(&error) => return Ok(()),
        found => {
            found?.with_context(|| format!("there is no namespace {name}: `sampan create namespace {name}` adds it"))?
        }
    };
    let is_restricted = namespace.at("/metadata/labels")["pod-security.kubernetes.io/enforce"] == "restricted";
    ensure!(
        !is_restricted || repository["runAsUser"].is_number(),
        "the namespace {name} admits no pod that runs as root: name the owner of the files with --user"
    );
    Ok(())
}

/// A claim that was backed up.
pub struct Source {
    pub namespace: String,
    pub claim: String,
}

impl Source {
    /// Reads `CLAIM` or `NAMESPACE/CLAIM`.
    pub fn parse(text: &str, session: &Session) -> Result<Self> {
        let text = text.strip_prefix("pvc/").unwrap_or(text);
        let (namespace, claim) = text.split_once('/').unwrap_or((&session.namespace, text));
        let is_valid = sampan_api::is_name(namespace) && sampan_api::is_name(claim);
        ensure!(
            is_valid,
            "{text:?} is no name of a claim: expected CLAIM or NAMESPACE/CLAIM"
        );
        Ok(Source {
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
