//! `certificate renew`: renews the certificate of the context, with a new key, or has a server or node renew its own.
use crate::Binary;
use anyhow::{Context, Result};
use clap::Args;
use sampan_api::rpc;
use sampan_session::{
    Global, Session,
    contexts::{self, Access, Contexts},
    credentials,
};
use sampan_tls::{Certificate, KeyPair, Request};
use std::path::PathBuf;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan certificate renew                                   # that of the current context
  sampan certificate renew --context lab
  sampan certificate renew server/s1
  sampan certificate renew node/n1
  sudo sampan certificate renew --data-dir /var/lib/sampan   # on a server, also after expiry")]
pub struct RenewArgs {
    /// Server or node whose certificate is renewed: server/NAME or node/NAME [default: the context]
    #[arg(value_name = "server/NAME | node/NAME", value_parser = Target::parse, conflicts_with = "data_dir")]
    target: Option<Target>,
    /// Data directory of a server on this machine: sign with the CA in it, without a request to the server
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Owner of the certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Target {
    role: &'static str,
    name: String,
}

impl Target {
    fn parse(text: &str) -> Result<Self, String> {
        let (role, name) = text.split_once('/').unwrap_or_default();
        let role = match role {
            "server" | "servers" | "member" | "members" => "server",
            "node" | "nodes" | "no" => "node",
            _ => return Err(format!("\"{text}\" is neither server/NAME nor node/NAME")),
        };
        if sampan_api::is_name(name) {
            Ok(Target {
                role,
                name: name.to_owned(),
            })
        } else {
            Err(format!("\"{name}\" is not a valid name of a {role}"))
        }
    }
}

pub async fn run(args: RenewArgs, global: &Global, binary: &dyn Binary) -> Result<()> {
    if let Some(target) = args.target {
        return rotate(target, &global.session()?).await;
    }
    let Some(data) = &args.data_dir else {
        return context(global).await;
    };
    let access = global.access()?;
    let request = Request::new()?;
    let cert_pem = binary.sign(data, &access, &request)?;
    keep(global, &access, &request.answered(cert_pem))
}

/// Renews the context at a server.
pub async fn context(global: &Global) -> Result<()> {
    let mut access = global.access()?;
    let request = Request::new()?;
    // Not `Global::session`, which would warn that the certificate expires soon.
    let session = Session::open(&access, global.request_timeout)?;
    let asked = rpc::RenewRequest {
        csr_pem: request.csr_pem.clone(),
        addresses: Vec::new(),
    };
    let answer = session.retry(|| async { session.certificates().renew(asked.clone()).await });
    let answer = answer.await?;
    access.ca_pem = answer.ca_pem;
    keep(global, &access, &request.answered(answer.cert_pem))
}

/// Writes the new certificate, its key and the authorities into the context.
fn keep(global: &Global, access: &Access, pair: &KeyPair) -> Result<()> {
    credentials(access)?.check(pair)?;
    Contexts::update(&contexts::path(global.config.as_deref())?, |contexts| {
        contexts.replace_authorities(&access.context, &access.ca_pem);
        contexts.replace_identity(&access.context, pair)
    })?;
    let certificate = Certificate::of_pem(&pair.cert_pem)?;
    println!(
        "context \"{}\": the certificate of \"{}\" was renewed and is valid until {}",
        access.context, certificate.user, certificate.not_after
    );
    Ok(())
}

async fn rotate(target: Target, session: &Session) -> Result<()> {
    let request = rpc::RotateRequest {
        role: target.role.to_owned(),
        name: target.name.clone(),
    };
    let answer = session.once(session.certificates().rotate(request)).await?;
    let certificate = Certificate::of_der(&answer.der).context("the server's response")?;
    println!(
        "{} \"{}\": the certificate was renewed and is valid until {}",
        target.role, target.name, certificate.not_after
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_servers_and_nodes() {
        let parsed = Target::parse("node/n1").unwrap();
        assert_eq!((parsed.role, parsed.name.as_str()), ("node", "n1"));
        assert_eq!(Target::parse("member/s1").unwrap().role, "server");
        for wrong in ["n1", "pod/x", "node/", "node/A B"] {
            assert!(Target::parse(wrong).is_err(), "{wrong}");
        }
    }
}
