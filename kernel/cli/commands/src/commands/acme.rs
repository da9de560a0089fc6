//! `acme`: lets Ingresses and Gateways get their certificates from an authority such as Let's Encrypt.
use crate::commands::{delete, version};
use anyhow::{Context, Result, anyhow, bail};
use base64::{Engine, engine::general_purpose::STANDARD};
use clap::{Args, Subcommand};
use sampan_api::{
    acme::{self, LETS_ENCRYPT, LETS_ENCRYPT_STAGING},
    rpc,
    views::{AcmeCertificate, AcmeConfiguration, AcmeConfigurationSpec},
};
use sampan_manifests::doc::Doc;
use sampan_output::{Table, formats::Format, progress, terminal};
use sampan_printers::columns::{first, or_none};
use sampan_session::{Session, WatchEvent, WriteOptions};
use serde_json::{Value, json};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// Longer than the leader waits for an answer of the authority.
const TIMEOUT: Duration = Duration::from_secs(75);

const ENABLE_EXAMPLES: &str = "Examples:
  sampan acme enable --email admin@example.com
  sampan acme enable --email admin@example.com --directory letsencrypt-staging
  sampan acme enable --email a@example.com --directory https://ca.example/acme --ca-file ca.crt";

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  sampan acme enable --email admin@example.com\n  sampan acme status")]
pub struct AcmeArgs {
    #[command(subcommand)]
    what: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Agree to an authority's terms of service, and order a certificate for each missing TLS Secret
    #[command(after_help = ENABLE_EXAMPLES)]
    Enable(EnableArgs),
    /// Order and renew no more certificates; those in Secrets stay
    #[command(after_help = "Example:\n  sampan acme disable")]
    Disable,
    /// Show the account and all certificates, or those of -n
    #[command(after_help = "Example:\n  sampan acme status -o json")]
    Status {
        /// Output format: yaml, json, jsonpath=…
        #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
        output: Option<Format>,
    },
}

#[derive(Debug, Args)]
struct EnableArgs {
    /// Address at which the authority reaches you [default: the present one]
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// The authority: letsencrypt, letsencrypt-staging, or the URL of a directory [default: the present one, or letsencrypt]
    #[arg(long, value_name = "URL")]
    directory: Option<String>,
    /// Certificates in PEM that verify the directory's server [default: those that the servers' machines trust]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Request each host before an order; false suits a cluster that cannot reach its own public address [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    self_check: Option<bool>,
}

pub async fn run(args: AcmeArgs, session: &Session) -> Result<()> {
    let stored = session.find(&acme::configuration_key()).await?;
    match args.what {
        Verb::Enable(args) => enable(&args, stored, session).await,
        Verb::Disable => disable(stored, session).await,
        Verb::Status { output } => status(stored, output.filter(|output| !output.is_table()), session).await,
    }
}

impl EnableArgs {
    /// A flag that is left out keeps its stored value, so that a change of the address cannot change the authority.
    fn spec(&self, stored: AcmeConfigurationSpec<'_>) -> Result<Value> {
        let directory = match self.directory.as_deref().unwrap_or(stored.directory()) {
            "" | "letsencrypt" => LETS_ENCRYPT,
            "letsencrypt-staging" => LETS_ENCRYPT_STAGING,
            url => url,
        };
        let email = self.email.as_deref().unwrap_or(stored.email());
        if email.is_empty() {
            bail!("the authority needs an address: add --email ADDRESS");
        }
        let mut spec = json!({"directory": directory, "email": email});

        if let Some(path) = &self.ca_file {
            spec["caBundle"] = read_authorities(path)?.into();
        } else if directory == stored.directory() && !stored.ca_bundle().is_empty() {
            spec["caBundle"] = stored.ca_bundle().into();
        }

        let disabled = AcmeConfigurationSpec::SELF_CHECK_DISABLED;
        if !self.self_check.unwrap_or(stored.self_check() != disabled) {
            spec["selfCheck"] = disabled.into();
        }
        Ok(spec)
    }
}

/// Returns the certificates of a file as PEM in base64, without a key that may be among them.
fn read_authorities(path: &Path) -> Result<String> {
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let found = sampan_tls::authorities_in(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes));
    if found.is_empty() {
        bail!("{} has no certificate in PEM", path.display());
    }
    let block = |der: &[u8]| {
        format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            STANDARD.encode(der)
        )
    };
    Ok(STANDARD.encode(String::from_iter(found.iter().map(|der| block(der)))))
}

async fn enable(args: &EnableArgs, stored: Option<Doc>, session: &Session) -> Result<()> {
    let key = acme::configuration_key();
    let before = stored.as_ref().map(|stored| stored.value.clone()).unwrap_or_default();
    let old = AcmeConfiguration::new(&before).spec();
    let spec = args.spec(old)?;
    let new = AcmeConfigurationSpec::new(&spec);

    if stored.is_some() {
        session.merge(&key, &patch_for(new), 0).await?;
    } else {
        let configuration = json!({"apiVersion": "sampan.dev/v1", "kind": "AcmeConfiguration",
            "metadata": {"name": &*key.name}, "spec": spec});
        session.create(&configuration, WriteOptions::default()).await?;
    }
    if !old.ca_bundle().is_empty() && new.ca_bundle().is_empty() {
        terminal::note(
            "The CA file was for the earlier directory, and is dropped. If this one needs it too, add --ca-file.",
        );
    }

    let directory = new.directory();
    let spinner = progress::spinner(&format!("registering at {directory}"));
    let registered = tokio::time::timeout(TIMEOUT, until_registered(session)).await;
    spinner.finish_and_clear();
    let late = |_| anyhow!("the leader has not registered within {TIMEOUT:?}, and goes on: see `sampan acme status`");
    registered.map_err(late)??;

    if *old.json() == spec {
        println!("nothing has changed: ACME was enabled with these settings before, so {directory} was not asked");
        return Ok(());
    }
    println!("ACME is enabled: the cluster has an account at {directory}, and has agreed to its terms of service");
    terminal::note(
        "Each TLS Secret that an Ingress or a Gateway names, and that does not exist, gets a certificate now.",
    );
    Ok(())
}

/// Sets the whole spec. A replacement of the object would conflict with the leader's writes of the status.
fn patch_for(spec: AcmeConfigurationSpec<'_>) -> Value {
    let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    json!({"spec": {"directory": spec.directory(), "email": spec.email(),
        "caBundle": given(spec.ca_bundle()), "selfCheck": given(spec.self_check())}})
}

async fn until_registered(session: &Session) -> Result<()> {
    let mut watcher = session.watch_object(&acme::configuration_key(), 0);
    loop {
        let seen = match watcher.next().await? {
            WatchEvent::Added(seen) | WatchEvent::Modified(seen) => seen,
            WatchEvent::Deleted(_) => bail!("ACME was disabled meanwhile"),
            WatchEvent::Synced(_) | WatchEvent::Restarted => continue,
        };

        let status = AcmeConfiguration::new(&seen.value).status();
        match status.message() {
            _ if status.observed_generation() != seen.value["metadata"]["generation"].as_i64() => {}
            "" => return Ok(()),
            message => bail!(
                "cannot register: {message}\nThe leader keeps trying. Run this command with other flags, or `sampan acme disable`."
            ),
        }
    }
}

async fn disable(stored: Option<Doc>, session: &Session) -> Result<()> {
    if let Some(stored) = stored {
        session.delete(delete::in_background(&stored)).await?;
    }
    println!("ACME is disabled: the certificates stay in their Secrets, and are not renewed");
    Ok(())
}

async fn status(stored: Option<Doc>, output: Option<Format>, session: &Session) -> Result<()> {
    let listed = session.list(&rpc::Selection::within(acme::CERTIFICATES, "")).await?;
    let mut certificates = Vec::from_iter(listed.objects.iter().map(|one| AcmeCertificate::new(&one.value)));
    certificates.retain(|one| !session.namespace_given || one.secret_namespace() == session.namespace);
    let json = stored.map(|stored| stored.value).unwrap_or_default();
    let configuration = AcmeConfiguration::new(&json);
    let spec = configuration.spec();

    let value = json!({
        "enabled": !json.is_null(),
        "directory": spec.directory(),
        "email": spec.email(),
        "account": configuration.status().account(),
        "message": configuration.status().message(),
        "certificates": Vec::from_iter(certificates.iter().map(|one| summary(*one))),
    });
    version::print(output.as_ref(), &value, || {
        if json.is_null() {
            return "ACME is disabled: run `sampan acme enable --email ADDRESS`\n".to_owned();
        }
        let account = or_none(&[configuration.status().account(), configuration.status().message()].concat());
        let head = format!(
            "Directory:  {}\nEmail:      {}\nAccount:    {account}\n",
            spec.directory(),
            spec.email()
        );
        head + "\n" + &table(&certificates)
    })
}

fn summary(certificate: AcmeCertificate<'_>) -> Value {
    json!({
        "namespace": certificate.secret_namespace(),
        "secret": certificate.secret_name(),
        "hosts": Vec::from_iter(certificate.hosts()),
        "phase": certificate.phase(),
        "message": certificate.message(),
        "notAfter": certificate.issued().not_after(),
        "renewAt": certificate.issued().renew_at().filter(|_| certificate.phase() != "Unused"),
        "retryAt": certificate.failure().retry_at(),
    })
}

fn table(certificates: &[AcmeCertificate<'_>]) -> String {
    if certificates.is_empty() {
        return "No Ingress or Gateway names a TLS Secret that is missing.\n".to_owned();
    }

    let mut table = Table::new(["NAMESPACE", "SECRET", "HOSTS", "PHASE", "EXPIRES", "NEXT ORDER"]);
    let mut messages = String::new();
    for one in certificates {
        let (namespace, name) = (one.secret_namespace(), one.secret_name());
        let hosts = first(one.hosts().iter().map(str::to_owned), "<none>");
        let expires = one.issued().not_after().unwrap_or("<none>");
        let renewal = one.issued().renew_at().filter(|_| one.phase() == "Ready");
        let next = one.failure().retry_at().or(renewal).unwrap_or("<none>");
        table.row([namespace, name, &hosts, one.phase(), expires, next]);

        if !one.message().is_empty() {
            messages += &format!("{namespace}/{name}: {}\n", one.message());
        }
    }
    table.to_text(true) + &messages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_that_is_left_out_keeps_its_value() {
        let stored = json!({"directory": "https://ca.test/dir", "email": "a@site.test", "caBundle": "YQ==", "selfCheck": "Disabled"});
        let spec = |directory: Option<&str>| {
            let args = EnableArgs {
                email: None,
                directory: directory.map(str::to_owned),
                ca_file: None,
                self_check: None,
            };
            args.spec(AcmeConfigurationSpec::new(&stored)).unwrap()
        };

        assert_eq!(spec(None), stored);
        assert_eq!(
            spec(Some("letsencrypt")),
            json!({"directory": LETS_ENCRYPT, "email": "a@site.test", "selfCheck": "Disabled"})
        );

        let patch = patch_for(AcmeConfigurationSpec::new(&spec(Some("letsencrypt"))));
        assert_eq!(patch["spec"].get("caBundle"), Some(&Value::Null));
    }
}
