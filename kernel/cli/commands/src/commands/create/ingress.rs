//! `create ingress`: an Ingress from rules in kubectl's short form.
use crate::commands::write_args::WriteArgs;
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_api::views::{IngressRule, IngressSpec, IngressTLS, ObjectMeta};
use serde_json::{Map, Value, json};

const EXAMPLES: &str = "Examples:
  sampan create ingress shop --rule='shop.example/*=web:80'    # this path and all below it
  sampan create ingress shop --rule='shop.example/*=web:80,tls=shop-tls' \\
    --rule='shop.example/api*=api:http'
  sampan create ingress any --default-backend=web:80";

#[derive(Clone, Debug, Default, Args)]
#[command(after_help = EXAMPLES)]
pub struct IngressArgs {
    /// Name of the ingress
    name: String,
    /// Host and path, the service that gets their requests, and a secret with the host's certificate; a path ending
    /// in * includes those below it
    #[arg(long, value_name = "HOST/PATH=SERVICE:PORT[,tls=SECRET]")]
    rule: Vec<String>,
    /// Service that gets all other requests
    #[arg(long, value_name = "SERVICE:PORT")]
    default_backend: Option<String>,
    /// Name of the ingress class
    #[arg(long, value_name = "NAME")]
    class: Option<String>,
    /// Annotation of the ingress; can be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    annotation: Vec<String>,
    #[command(flatten)]
    pub write_flags: WriteArgs,
}

/// Returns the manifest of the Ingress.
///
/// # Errors
/// If there is neither a rule nor a default backend, or one is malformed.
pub fn ingress(args: &IngressArgs) -> Result<Value> {
    if args.rule.is_empty() && args.default_backend.is_none() {
        bail!("must specify --rule=HOST/PATH=SERVICE:PORT or --default-backend=SERVICE:PORT");
    }

    let mut metadata = json!({"name": args.name});
    for annotation in &args.annotation {
        let (key, value) = annotation
            .split_once('=')
            .with_context(|| format!("\"{annotation}\" is not KEY=VALUE"))?;
        metadata[ObjectMeta::ANNOTATIONS][key] = value.into();
    }

    let rules: Vec<Rule<'_>> = args.rule.iter().map(|text| Rule::parse(text)).collect::<Result<_>>()?;
    let mut spec = Map::new();
    if let Some(class) = &args.class {
        spec.insert(IngressSpec::INGRESS_CLASS_NAME.into(), json!(class));
    }
    if let Some(text) = &args.default_backend {
        let backend = backend(text).with_context(|| format!("\"{text}\" is not SERVICE:PORT"))?;
        spec.insert(IngressSpec::DEFAULT_BACKEND.into(), backend);
    }
    if !rules.is_empty() {
        spec.insert(IngressSpec::RULES.into(), by_host(&rules).into());
    }
    let tls = by_secret(&rules);
    if !tls.is_empty() {
        spec.insert(IngressSpec::TLS.into(), tls.into());
    }

    Ok(json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}))
}

/// A value of `--rule`.
struct Rule<'a> {
    /// Empty: any host.
    host: &'a str,
    /// An entry of `spec.rules[].http.paths`.
    path: Value,
    /// The name of the Secret. `Some("")` stands for the default certificate.
    tls: Option<&'a str>,
}

impl<'a> Rule<'a> {
    fn parse(text: &'a str) -> Result<Self> {
        Self::read(text).with_context(|| {
            format!(
                "rule {text} is invalid: expected HOST/PATH=SERVICE:PORT, with ,tls or ,tls=SECRET after it if needed"
            )
        })
    }

    fn read(text: &'a str) -> Option<Self> {
        let (route, tls) = match text.split_once(',') {
            None => (text, None),
            Some((route, "tls")) => (route, Some("")),
            Some((route, tls)) => (route, Some(tls.strip_prefix("tls=")?)),
        };
        // The path may contain `=`, too, so the split is at the last one.
        let (place, service) = route.rsplit_once('=')?;
        let (host, path) = place.split_at(place.find('/')?);
        let (path, kind) = match path.strip_suffix('*') {
            Some(path) => (path, "Prefix"),
            None => (path, "Exact"),
        };
        let path = json!({"path": path, "pathType": kind, "backend": backend(service)?});
        Some(Rule { host, path, tls })
    }
}

/// Returns the backend for `SERVICE:PORT`.
fn backend(text: &str) -> Option<Value> {
    let (name, port) = text.split_once(':')?;
    let port = match port.parse::<u16>() {
        Ok(number) => json!({"number": number}),
        Err(_) if port.is_empty() => return None,
        Err(_) => json!({"name": port}),
    };
    (!name.is_empty()).then(|| json!({"service": {"name": name, "port": port}}))
}

/// Returns `spec.rules`: one for each host, with all its paths.
fn by_host(rules: &[Rule<'_>]) -> Vec<Value> {
    let mut hosts: Vec<(&str, Vec<&Value>)> = Vec::new();
    for rule in rules {
        match hosts.iter_mut().find(|(host, _)| *host == rule.host) {
            Some((_, paths)) => paths.push(&rule.path),
            None => hosts.push((rule.host, vec![&rule.path])),
        }
    }
    let rule = |(host, paths): (&str, Vec<&Value>)| {
        let mut rule = json!({"http": {"paths": paths}});
        if !host.is_empty() {
            rule[IngressRule::HOST] = host.into();
        }
        rule
    };
    hosts.into_iter().map(rule).collect()
}

/// Returns `spec.tls`: one for each Secret, with all its hosts. The first rule of a host decides.
fn by_secret(rules: &[Rule<'_>]) -> Vec<Value> {
    let mut seen: Vec<&str> = Vec::new();
    let mut secrets: Vec<(&str, Vec<&str>)> = Vec::new();
    for rule in rules {
        let Some(secret) = rule.tls.filter(|_| !seen.contains(&rule.host)) else {
            continue;
        };
        seen.push(rule.host);
        let host = Some(rule.host).filter(|host| !host.is_empty());
        match secrets.iter_mut().find(|(name, _)| *name == secret) {
            Some((_, hosts)) => hosts.extend(host),
            None => secrets.push((secret, host.into_iter().collect())),
        }
    }

    let entry = |(secret, hosts): (&str, Vec<&str>)| {
        let mut entry = Map::new();
        if !hosts.is_empty() {
            entry.insert(IngressTLS::HOSTS.into(), json!(hosts));
        }
        if !secret.is_empty() {
            entry.insert(IngressTLS::SECRET_NAME.into(), json!(secret));
        }
        entry
    };
    let entries = secrets.into_iter().map(entry);
    entries.filter(|entry| !entry.is_empty()).map(Value::Object).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(rules: &[&str], default_backend: Option<&str>) -> Result<Value> {
        ingress(&IngressArgs {
            name: "shop".into(),
            rule: rules.iter().map(|rule| (*rule).to_owned()).collect(),
            default_backend: default_backend.map(str::to_owned),
            class: Some("public".into()),
            annotation: vec!["a.example/b=c=d".into()],
            ..IngressArgs::default()
        })
    }

    #[test]
    fn paths_are_grouped_by_host_and_hosts_by_secret() {
        let rules = [
            "shop.example/*=web:80,tls=shop",
            "shop.example/api=api:http,tls=other",
            "www.shop.example/*=web:80,tls=shop",
            "/health=web:80",
            "/id=7=web:80",
        ];
        let value = made(&rules, Some("web:80")).unwrap();
        let web = json!({"service": {"name": "web", "port": {"number": 80}}});
        let api = json!({"service": {"name": "api", "port": {"name": "http"}}});
        assert_eq!(
            value["spec"],
            json!({"ingressClassName": "public", "defaultBackend": web, "rules": [
                {"host": "shop.example", "http": {"paths": [
                    {"path": "/", "pathType": "Prefix", "backend": web},
                    {"path": "/api", "pathType": "Exact", "backend": api}]}},
                {"host": "www.shop.example", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": web}]}},
                {"http": {"paths": [
                    {"path": "/health", "pathType": "Exact", "backend": web},
                    {"path": "/id=7", "pathType": "Exact", "backend": web}]}}],
                "tls": [{"hosts": ["shop.example", "www.shop.example"], "secretName": "shop"}]})
        );
        assert_eq!(value["metadata"]["annotations"], json!({"a.example/b": "c=d"}));
        let checked = sampan_kinds::validate::manifest(value.to_string().as_bytes());
        assert!(checked.is_ok(), "{checked:?}");
    }

    #[test]
    fn a_malformed_rule_is_named() {
        for wrong in [
            "shop.example",
            "shop.example=web:80",
            "/=web",
            "/=:80",
            "/=web:",
            "/=web:80,ssl",
        ] {
            let error = made(&[wrong], None).unwrap_err().to_string();
            assert!(error.starts_with(&format!("rule {wrong} is invalid")), "{error}");
        }
        assert!(made(&[], None).unwrap_err().to_string().contains("--default-backend"));
        assert!(made(&[], Some("web")).unwrap_err().to_string().contains("SERVICE:PORT"));
    }
}
