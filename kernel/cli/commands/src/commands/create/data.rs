//! `create configmap` and `create secret`.
use super::{
    contents::{content, secret_manifest},
    env_file, name_hash,
    registry::{RegistryArgs, registry},
};
use crate::commands::write_args::WriteArgs;
use anyhow::{Context, Result, anyhow, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::{Args, Subcommand};
use sampan_api::views::{ConfigMap, Secret};
use sampan_tls::{KeyPair, KeyPairError};
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};

#[derive(Debug, Default, Args)]
#[command(after_help = "Examples:
  sampan create configmap settings --from-literal=mode=fast --from-file=site.conf
  sampan create configmap settings --from-env-file=web.env --append-hash")]
pub struct DataArgs {
    /// Name of the object
    name: String,
    /// Key and literal value to insert
    #[arg(long, value_name = "KEY=VALUE")]
    from_literal: Vec<String>,
    /// File to insert under its base name or as KEY=FILE, or a directory with such files
    #[arg(long, value_name = "[KEY=]FILE")]
    from_file: Vec<String>,
    /// File with lines of NAME=VALUE to insert
    #[arg(long, value_name = "FILE", conflicts_with_all = ["from_literal", "from_file"])]
    from_env_file: Vec<PathBuf>,
    /// Append a hash of the data to the name
    #[arg(long)]
    append_hash: bool,
    #[command(flatten)]
    pub write_flags: WriteArgs,
}

#[derive(Debug, Args)]
pub struct SecretArgs {
    #[command(subcommand)]
    kind: SecretKind,
}

#[derive(Debug, Subcommand)]
enum SecretKind {
    /// Create a secret from files, directories or literal values
    Generic(GenericArgs),
    /// Create a TLS secret from a certificate and its key, as Ingresses use it
    Tls(TlsArgs),
    /// Create a secret with the credentials of an image registry
    DockerRegistry(RegistryArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan create secret generic login --from-literal=user=anna --from-file=key.pem")]
struct GenericArgs {
    #[command(flatten)]
    data: DataArgs,
    /// Type of the secret [default: Opaque]
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan create secret tls shop-tls --cert=shop.crt --key=shop.key")]
struct TlsArgs {
    /// Name of the secret
    name: String,
    /// Path to the PEM encoded certificate, followed by its intermediate certificates
    #[arg(long, value_name = "FILE")]
    cert: PathBuf,
    /// Path to the PEM encoded private key of the certificate
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Append a hash of the data to the name
    #[arg(long)]
    append_hash: bool,
    #[command(flatten)]
    write_flags: WriteArgs,
}

/// # Errors
/// If a literal is not KEY=VALUE, or a file cannot be read or is no env file.
pub fn config_map(args: &DataArgs) -> Result<Value> {
    let mut data = Map::new();
    let mut binary = Map::new();
    for (key, bytes) in gather(args)? {
        match String::from_utf8(bytes) {
            Ok(text) => data.insert(key, text.into()),
            Err(error) => binary.insert(key, STANDARD.encode(error.as_bytes()).into()),
        };
    }

    let mut value = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": args.name}});
    for (field, map) in [(ConfigMap::DATA, data), (ConfigMap::BINARY_DATA, binary)] {
        if !map.is_empty() {
            value[field] = map.into();
        }
    }
    if args.append_hash {
        name_hash::append(&mut value);
    }
    Ok(value)
}

/// Returns the manifest of the secret, and the output flags.
///
/// # Errors
/// If a file cannot be read, or is not a certificate or key as needed.
pub fn secret(args: SecretArgs) -> Result<(Value, WriteArgs)> {
    let (mut value, append_hash, write_flags) = match args.kind {
        SecretKind::Generic(args) => (generic(&args)?, args.data.append_hash, args.data.write_flags),
        SecretKind::Tls(args) => (tls(&args)?, args.append_hash, args.write_flags),
        SecretKind::DockerRegistry(args) => (registry(&args)?, args.append_hash, args.write_flags),
    };
    if append_hash {
        name_hash::append(&mut value);
    }
    // The default type is set after hashing: kubectl leaves it to the server, so its hash does not include it.
    if value[Secret::TYPE] == "" {
        value[Secret::TYPE] = "Opaque".into();
    }
    Ok((value, write_flags))
}

/// Returns a file in UTF-8 without a byte order mark, the only form that the readers of PEM in pods and proxies accept.
fn pem_text(path: &Path) -> Result<String> {
    let bytes = content(path)?;
    let text = sampan_manifests::manifest::decode(&bytes).with_context(|| path.display().to_string())?;
    Ok(text.to_string())
}

fn tls(args: &TlsArgs) -> Result<Value> {
    let pair = KeyPair {
        cert_pem: pem_text(&args.cert)?,
        key_pem: pem_text(&args.key)?,
    };
    pair.certified().map_err(|error| {
        let cert = args.cert.display();
        let key = args.key.display();
        match error {
            KeyPairError::Mismatch => anyhow!(
                "the certificate {cert} and the key {key} do not belong together: use the key that the first \
                 certificate of {cert} was issued for"
            ),
            error if error.is_of_key() => anyhow!("{key}: {error}"),
            error => anyhow!("{cert}: {error}"),
        }
    })?;
    let data = json!({"tls.crt": STANDARD.encode(&pair.cert_pem), "tls.key": STANDARD.encode(&pair.key_pem)});
    Ok(secret_manifest("kubernetes.io/tls", &args.name, data))
}

fn generic(args: &GenericArgs) -> Result<Value> {
    let data = gather(&args.data)?
        .into_iter()
        .map(|(key, bytes)| (key, Value::String(STANDARD.encode(bytes))));
    Ok(secret_manifest(
        args.kind.as_deref().unwrap_or_default(),
        &args.data.name,
        Value::Object(data.collect()),
    ))
}

/// Reads the data of literals, files and env files.
fn gather(args: &DataArgs) -> Result<Vec<(String, Vec<u8>)>> {
    let mut found: Vec<(String, Vec<u8>)> = Vec::new();
    let mut add = |key: &str, bytes: Vec<u8>| {
        let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        if key.is_empty() || key.len() > 253 || !key.chars().all(plain) {
            bail!("\"{key}\" is not a valid key: must consist of at most 253 letters, digits, '-', '_' and '.'");
        }
        if found.iter().any(|(known, _)| known == key) {
            bail!("cannot add key \"{key}\": another key by that name already exists");
        }
        found.push((key.to_owned(), bytes));
        Ok(())
    };

    for (index, literal) in args.from_literal.iter().enumerate() {
        // The text is not repeated: it may be a password.
        let (key, value) = literal
            .split_once('=')
            .with_context(|| format!("--from-literal number {} has no key: expected KEY=VALUE", index + 1))?;
        add(key, value.as_bytes().to_vec())?;
    }

    for source in &args.from_file {
        let (key, path) = match source.split_once('=') {
            Some((key, path)) => (Some(key), Path::new(path)),
            None => (None, Path::new(source)),
        };
        let file_name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() && key.is_none() {
            let entries = std::fs::read_dir(path).with_context(|| format!("cannot read {}", path.display()))?;
            let mut paths = entries
                .map(|entry| Ok(entry?.path()))
                .collect::<std::io::Result<Vec<_>>>()?;
            paths.sort();
            paths
                .iter()
                .filter(|path| path.is_file())
                .try_for_each(|path| add(&file_name(path), content(path)?))?;
        } else {
            add(&key.map_or_else(|| file_name(path), str::to_owned), content(path)?)?;
        }
    }

    for path in &args.from_env_file {
        for (name, value) in env_file::variables(path)? {
            add(&name, value)?;
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_comes_from_literals_and_files() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("a.txt"), "text").unwrap();
        std::fs::write(dir.path().join("b.bin"), [0xff, 0]).unwrap();
        let args = |literals: &[&str], files: &[String]| DataArgs {
            name: "m".into(),
            from_literal: literals.iter().map(|l| (*l).to_owned()).collect(),
            from_file: files.to_vec(),
            ..DataArgs::default()
        };
        let here = dir.path().display().to_string();
        let value = config_map(&args(&["k=v=w"], &[here.clone(), format!("c={here}/a.txt")])).unwrap();
        assert_eq!(value["data"], json!({"k": "v=w", "a.txt": "text", "c": "text"}));
        assert_eq!(value["binaryData"], json!({"b.bin": "/wA="}));
        assert!(
            config_map(&args(&["k=1", "k=2"], &[]))
                .unwrap_err()
                .to_string()
                .contains("already exists")
        );
        let error = config_map(&args(&["k=v", "s3cret"], &[])).unwrap_err().to_string();
        assert_eq!(error, "--from-literal number 2 has no key: expected KEY=VALUE");
    }

    #[test]
    fn data_comes_from_env_files_and_names_the_object() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("web.env");
        std::fs::write(&path, "# colours\nred=1\nblue=\n").unwrap();
        let args = |times: usize| DataArgs {
            name: "m".into(),
            from_env_file: vec![path.clone(); times],
            append_hash: true,
            ..DataArgs::default()
        };
        let map = config_map(&args(1)).unwrap();
        assert_eq!(map["data"], json!({"red": "1", "blue": ""}));
        assert_eq!(map["metadata"]["name"], "m-tmthc85ktb");
        let error = config_map(&args(2)).unwrap_err().to_string();
        assert!(error.contains("\"red\": another key by that name"), "{error}");

        let secret = |kind: Option<&str>| {
            let data = args(1);
            let kind = kind.map(str::to_owned);
            let kind = SecretKind::Generic(GenericArgs { data, kind });
            super::secret(SecretArgs { kind }).unwrap().0
        };
        let (usual, other) = (secret(None), secret(Some("example.com/x")));
        assert_eq!(usual["data"], json!({"red": "MQ==", "blue": ""}));
        assert_eq!(usual["type"], "Opaque");
        assert_eq!(other["type"], "example.com/x");
        assert_eq!(usual["metadata"]["name"], "m-h99dkk9hb7");
        assert_eq!(other["metadata"]["name"], "m-dch5k7hgb6");
    }

    #[test]
    fn a_certificate_comes_with_its_own_key() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let rcgen::CertifiedKey { cert, signing_key } =
            rcgen::generate_simple_self_signed(vec!["shop.example".to_owned()]).unwrap();
        let (cert, key) = (file("c", &cert.pem()), file("k", &signing_key.serialize_pem()));
        let other = file("o", &rcgen::KeyPair::generate().unwrap().serialize_pem());
        let args = |cert: &PathBuf, key: &PathBuf| TlsArgs {
            name: "shop".into(),
            cert: cert.clone(),
            key: key.clone(),
            append_hash: false,
            write_flags: WriteArgs::default(),
        };
        let made = tls(&args(&cert, &key)).unwrap();
        assert_eq!(made["type"], "kubernetes.io/tls");
        assert!(sampan_kinds::validate::manifest(made.to_string().as_bytes()).is_ok());
        let marked = cert.with_extension("marked");
        std::fs::write(
            &marked,
            [b"\xef\xbb\xbf".to_vec(), std::fs::read(&cert).unwrap()].concat(),
        )
        .unwrap();
        assert_eq!(tls(&args(&marked, &key)).unwrap(), made);
        let refused = |cert: &PathBuf, key: &PathBuf| format!("{:#}", tls(&args(cert, key)).unwrap_err());
        let [cert_path, key_path, other_path] = [&cert, &key, &other].map(|path| path.display().to_string());
        let words = refused(&cert, &other);
        let expected =
            format!("the certificate {cert_path} and the key {other_path} do not belong together: use the key");
        assert!(words.starts_with(&expected), "{words}");
        assert_eq!(refused(&key, &key), format!("{key_path}: no certificate found"));
        let words = refused(&cert, &cert);
        assert!(
            words.starts_with(&format!("{cert_path}: no private key found")),
            "{words}"
        );
    }
}
