//! `create secret docker-registry`: credentials with which nodes pull images.
use super::contents::{content, secret_manifest};
use crate::commands::write_args::WriteArgs;
use anyhow::{Context, Result, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::Args;
use serde_json::{Value, json};
use std::path::Path;

/// Key of the credentials in the Secret.
const KEY: &str = ".dockerconfigjson";

#[derive(Clone, Debug, Default, Args)]
#[command(after_help = "Examples:
  sampan create secret docker-registry pull --docker-server=registry.example \\
    --docker-username=anna --docker-password=\"$PASSWORD\"
  sampan create secret docker-registry pull --from-file=$HOME/.docker/config.json")]
pub struct RegistryArgs {
    /// Name of the secret, for imagePullSecrets of pods
    name: String,
    /// Address of the registry
    #[arg(long, value_name = "SERVER", default_value = "https://index.docker.io/v1/")]
    docker_server: String,
    /// Name of the user
    #[arg(long, value_name = "NAME", required_unless_present = "from_file")]
    docker_username: Option<String>,
    /// Password or token of the user
    #[arg(long, value_name = "PASSWORD", required_unless_present = "from_file")]
    docker_password: Option<String>,
    /// Email address of the user
    #[arg(long, value_name = "ADDRESS")]
    docker_email: Option<String>,
    /// A config file of Docker that has the credentials
    #[arg(long, value_name = "FILE", conflicts_with_all = ["docker_username", "docker_password", "docker_email"])]
    from_file: Option<String>,
    /// Append a hash of the data to the name
    #[arg(long)]
    pub append_hash: bool,
    #[command(flatten)]
    pub write_flags: WriteArgs,
}

/// Returns the manifest of the Secret.
///
/// # Errors
/// If the file cannot be read, or has no credentials.
pub fn registry(args: &RegistryArgs) -> Result<Value> {
    let config = match &args.from_file {
        Some(file) => from_file(file)?,
        None => from_flags(args),
    };
    let data = json!({KEY: STANDARD.encode(config)});
    Ok(secret_manifest("kubernetes.io/dockerconfigjson", &args.name, data))
}

fn from_flags(args: &RegistryArgs) -> Vec<u8> {
    let user = args.docker_username.as_deref().unwrap_or_default();
    let password = args.docker_password.as_deref().unwrap_or_default();
    let mut entry =
        json!({"username": user, "password": password, "auth": STANDARD.encode(format!("{user}:{password}"))});
    if let Some(email) = &args.docker_email {
        entry["email"] = json!(email);
    }
    json!({"auths": {args.docker_server.as_str(): entry}})
        .to_string()
        .into()
}

fn from_file(file: &str) -> Result<Vec<u8>> {
    // kubectl names the key before the file.
    let path = file.strip_prefix(KEY).and_then(|rest| rest.strip_prefix('='));
    let path = path.unwrap_or(file);
    let config = content(Path::new(path))?;
    let read: Value =
        serde_json::from_slice(&config).with_context(|| format!("{path} is not a config file of Docker"))?;
    if read["auths"].as_object().is_none_or(serde_json::Map::is_empty) {
        bail!("{path} has no credentials in \"auths\": specify --docker-username and --docker-password");
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(args: &RegistryArgs) -> Value {
        let value = registry(args).unwrap();
        assert!(sampan_kinds::validate::manifest(value.to_string().as_bytes()).is_ok());
        let data = STANDARD.decode(value["data"][KEY].as_str().unwrap()).unwrap();
        serde_json::from_slice(&data).unwrap()
    }

    #[test]
    fn credentials_come_from_flags_or_from_dockers_config() {
        let args = RegistryArgs {
            name: "pull".into(),
            docker_server: "registry.example".into(),
            docker_username: Some("anna".into()),
            docker_password: Some("x".into()),
            ..RegistryArgs::default()
        };
        let entry = json!({"username": "anna", "password": "x", "auth": STANDARD.encode("anna:x")});
        assert_eq!(config(&args), json!({"auths": {"registry.example": entry}}));

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.json");
        let of = |text: &str, key: &str| {
            std::fs::write(&path, text).unwrap();
            RegistryArgs {
                name: "pull".into(),
                from_file: Some(format!("{key}{}", path.display())),
                ..RegistryArgs::default()
            }
        };
        let text = r#"{"auths": {"registry.example": {"auth": "YTpi"}}}"#;
        for key in ["", ".dockerconfigjson="] {
            assert_eq!(config(&of(text, key)), serde_json::from_str::<Value>(text).unwrap());
        }
        let error = registry(&of(r#"{"credsStore": "desktop"}"#, ""))
            .unwrap_err()
            .to_string();
        assert!(error.contains("no credentials"), "{error}");
    }
}
