//! The flags of a server for its audit log and traces, for the issuer of its tokens, and for OpenID Connect providers.
use super::marks::PROTECTION;
use crate::up::{
    authentication::Authentication,
    document::{parse_one, read_text},
};
use anyhow::{Context, Result, anyhow};
use clap::Args;
use sampan_auth::{
    audit::{AuditConfig, Policy},
    authentication::{IssuerConfig, Mapping, OIDC_ALGORITHMS, OidcConfig, UserMapping},
};
use sampan_output::terminal;
use sampan_tls::files::read_small;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// Size limit of `--oidc-ca-file`. Bytes.
const MAX_CA_FILE: u64 = 1 << 20;

#[derive(Debug, Args)]
pub struct AccessArgs {
    /// Write who has done what to this file, as JSON lines
    #[arg(long, value_name = "FILE", visible_alias = "audit-log-path", group = PROTECTION)]
    audit_log: Option<PathBuf>,
    /// Policy of audit.k8s.io/v1 that says which requests are logged, and how much of them [default: the metadata of users' requests]
    #[arg(long, value_name = "FILE", requires = "audit_log")]
    audit_policy_file: Option<PathBuf>,
    /// Size in MiB at which the audit log is rotated to FILE.1
    #[arg(long, value_name = "MIB", default_value_t = 100, requires = "audit_log", value_parser = clap::value_parser!(u32).range(1..))]
    audit_log_maxsize: u32,
    /// Number of rotated audit logs to keep; 0 keeps all [default: 1, or all with --audit-log-maxage]
    #[arg(long, value_name = "COUNT", requires = "audit_log")]
    audit_log_maxbackup: Option<u32>,
    /// Days after which rotated audit logs are removed; 0 for no limit
    #[arg(long, value_name = "DAYS", default_value_t = 0, requires = "audit_log")]
    audit_log_maxage: u32,
    /// TracingConfiguration of apiserver.config.k8s.io/v1: the server and the node export traces by OTLP
    #[arg(long, value_name = "FILE")]
    tracing_config_file: Option<PathBuf>,
    /// Issuer of the tokens of ServiceAccounts; repeat the flag for earlier ones that are still accepted
    #[arg(long, value_name = "URL", value_parser = issuer_url)]
    service_account_issuer: Vec<String>,
    /// URL of the tokens' keys in the discovery document [default: /openid/v1/jwks below the issuer]
    #[arg(long, value_name = "URL", value_parser = issuer_url)]
    service_account_jwks_uri: Option<String>,
    /// Unix socket of a program that signs requested tokens, by Kubernetes' protocol ExternalJWTSigner
    #[arg(long, value_name = "/PATH|@NAME", value_parser = socket)]
    service_account_signing_endpoint: Option<String>,
    /// AuthenticationConfiguration of apiserver.config.k8s.io/v1, for several providers or rules in CEL; changes take effect at once
    #[arg(long, value_name = "FILE")]
    authentication_config: Option<PathBuf>,
    /// Accept the ID tokens of this OpenID Connect provider
    #[arg(long, value_name = "URL", requires = "oidc_client_id", value_parser = issuer_url)]
    oidc_issuer_url: Option<String>,
    /// Audience that ID tokens must have
    #[arg(long, value_name = "ID", requires = "oidc_issuer_url")]
    oidc_client_id: Option<String>,
    /// Authorities of the provider's certificate (PEM) [default: those of this machine]
    #[arg(long, value_name = "FILE", requires = "oidc_issuer_url")]
    oidc_ca_file: Option<PathBuf>,
    /// Claim with the user's name
    #[arg(long, value_name = "CLAIM", default_value = "sub", requires = "oidc_issuer_url")]
    oidc_username_claim: String,
    /// Prefix of user names, or - for none [default: the issuer's URL and #, unless the claim is email]
    #[arg(long, value_name = "TEXT", requires = "oidc_issuer_url")]
    oidc_username_prefix: Option<String>,
    /// Claim with the user's groups
    #[arg(long, value_name = "CLAIM", requires = "oidc_issuer_url")]
    oidc_groups_claim: Option<String>,
    /// Prefix of group names
    #[arg(long, value_name = "TEXT", requires = "oidc_groups_claim")]
    oidc_groups_prefix: Option<String>,
    /// Claim that ID tokens must have; repeat the flag for several
    #[arg(long, value_name = "CLAIM=VALUE", requires = "oidc_issuer_url", value_parser = claim)]
    oidc_required_claim: Vec<(String, String)>,
    /// Accepted algorithms of signatures, with commas between them
    #[arg(long, value_name = "NAMES", default_value = "RS256", requires = "oidc_issuer_url", value_delimiter = ',', value_parser = OIDC_ALGORITHMS)]
    oidc_signing_algs: Vec<String>,
}

fn issuer_url(text: &str) -> Result<String, &'static str> {
    let is_plain = |url: http::Uri| url.scheme_str() == Some("https") && !text.contains(['?', '#', '@']);
    if text.parse().is_ok_and(is_plain) {
        Ok(text.to_owned())
    } else {
        Err("expected an https URL without user, query and fragment")
    }
}

fn socket(text: &str) -> Result<String, &'static str> {
    let is_valid = text.starts_with(['/', '@']) && text.len() <= 107;
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected an absolute path, or @ and an abstract name, of up to 107 bytes")
}

fn claim(text: &str) -> Result<(String, String), &'static str> {
    let (claim, value) = text.split_once('=').ok_or("expected CLAIM=VALUE")?;
    Ok((claim.to_owned(), value.to_owned()))
}

fn read_tracing(path: &Path) -> Result<sampan_traces::Config> {
    let (name, document) = parse_one(path, &read_text(path)?, "TracingConfiguration")?;
    sampan_traces::Config::from_value(&document.value)
        .map_err(|error| anyhow!("{name}:{}: {error}", document.positions.nearest(&error.field).0))
}

fn read_policy(path: &Path) -> Result<Policy> {
    let (name, document) = parse_one(path, &read_text(path)?, "Policy of audit.k8s.io/v1")?;
    let policy = Policy::from_value(&document.value)
        .map_err(|error| anyhow!("{name}:{}: {error}", document.positions.nearest(&error.field).0))?;
    for warning in policy.warnings() {
        terminal::warn(&format!("{name}: {warning}"));
    }
    Ok(policy)
}

impl AccessArgs {
    /// # Errors
    /// If the policy cannot be read, or is invalid.
    pub fn audit(&self) -> Result<Option<AuditConfig>> {
        let Some(path) = self.audit_log.clone() else {
            return Ok(None);
        };
        if path.ends_with("-") {
            terminal::warn("--audit-log: - is a file of that name here, not standard output");
        }
        let policy = self.audit_policy_file.as_deref().map(read_policy);
        let days = u64::from(self.audit_log_maxage);
        Ok(Some(AuditConfig {
            path,
            max_bytes: u64::from(self.audit_log_maxsize) << 20,
            max_backups: match self.audit_log_maxbackup {
                None if days == 0 => 1,
                None | Some(0) => u32::MAX,
                Some(count) => count,
            },
            max_age: (days > 0).then(|| Duration::from_secs(days * 86_400)),
            policy: policy.transpose().context("--audit-policy-file")?,
        }))
    }

    /// # Errors
    /// If the file cannot be read, or is invalid.
    pub fn tracing(&self) -> Result<Option<sampan_traces::Config>> {
        self.tracing_config_file
            .as_deref()
            .map(read_tracing)
            .transpose()
            .context("--tracing-config-file")
    }

    pub fn issuer(&self) -> IssuerConfig {
        IssuerConfig {
            issuers: self.service_account_issuer.clone(),
            jwks_uri: self.service_account_jwks_uri.clone(),
            signing_endpoint: self.service_account_signing_endpoint.clone(),
        }
    }

    /// # Errors
    /// If a file cannot be read or is invalid, or both the file and the flags name providers.
    pub fn authentication(mut self) -> Result<Authentication> {
        Authentication::read(self.authentication_config.take(), self.oidc()?).context("--authentication-config")
    }

    fn oidc(self) -> Result<Option<OidcConfig>> {
        let Some((issuer_url, client_id)) = self.oidc_issuer_url.zip(self.oidc_client_id) else {
            return Ok(None);
        };

        let read = |path: PathBuf| {
            let wrong = || {
                format!(
                    "--oidc-ca-file: cannot read a certificate in PEM from {}",
                    path.display()
                )
            };
            let pem = read_small(&path, MAX_CA_FILE).with_context(wrong)?;
            pem.filter(|pem| pem.contains("BEGIN CERTIFICATE")).with_context(wrong)
        };

        let name = self.oidc_username_claim;
        let prefix = match self.oidc_username_prefix.as_deref().unwrap_or_default() {
            "" if name != "email" => format!("{issuer_url}#"),
            "-" => String::new(),
            prefix => prefix.to_owned(),
        };
        let users = UserMapping {
            required_claims: self.oidc_required_claim,
            username: Mapping::Claim { name, prefix },
            groups: self.oidc_groups_claim.map_or(Mapping::None, |name| Mapping::Claim {
                name,
                prefix: self.oidc_groups_prefix.unwrap_or_default(),
            }),
            ..UserMapping::default()
        };

        Ok(Some(OidcConfig {
            issuer_url,
            discovery_url: None,
            audiences: vec![client_id],
            ca_pem: self.oidc_ca_file.map(read).transpose()?,
            users: users.into(),
            algorithms: self.oidc_signing_algs,
        }))
    }
}
