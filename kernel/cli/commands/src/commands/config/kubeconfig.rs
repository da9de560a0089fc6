//! `config kubeconfig`: writes the context into kubectl's config file, with the address of the Kubernetes API.
use super::forward;
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_api::{DEFAULT_NAMESPACE, SERVERS_HOST};
use sampan_session::{
    Global, Session,
    contexts::{Access, Contexts, kubeconfig_paths},
};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};
use tokio::net::TcpListener;

const EXAMPLES: &str = "Examples:
  sampan config kubeconfig && kubectl get nodes
  sampan config kubeconfig -o lab.yaml && helm --kubeconfig lab.yaml list
  sampan config kubeconfig --address api.example.com:6443
  sampan config kubeconfig --forward &";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct KubeconfigArgs {
    /// File to add the context to, or - for stdout [default: the first file of $KUBECONFIG, else ~/.kube/config]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Replace entries of the same name that belong to another cluster or user
    #[arg(long)]
    force: bool,
    /// A load balancer in front of the servers, or a DNS name with all their addresses
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port)]
    address: Option<String>,
    /// Keep running, and pass the connections to this address on to a server that answers
    #[arg(long, value_name = "IP:PORT", num_args = 0..=1, default_missing_value = "127.0.0.1:6444", conflicts_with = "address")]
    forward: Option<SocketAddr>,
}

fn host_and_port(text: &str) -> Result<String, String> {
    let address = text.trim_start_matches("https://");
    match address.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(address.to_owned()),
        _ => Err("expected HOST:PORT, as in api.example.com:6443".to_owned()),
    }
}

pub async fn run(args: KubeconfigArgs, global: &Global) -> Result<()> {
    if let Some(address) = args.forward {
        // The context learns of all servers while its own still answers.
        global.run_and_update_servers(async |_: &Session| Ok(())).await?;
        let listener = TcpListener::bind(address).await;
        let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
        let session = global.session()?;
        forward::api_address(&session).await?;
        write(args, &listener.local_addr()?.to_string(), global)?;
        return forward::serve(&listener, &session).await;
    }
    let own = forward::api_address(&global.session()?).await?;
    let address = args.address.clone().unwrap_or(own);
    write(args, &address, global)
}

fn write(args: KubeconfigArgs, address: &str, global: &Global) -> Result<()> {
    // The certificates of all servers have this name.
    let tls_server_name = (args.address.is_some() || args.forward.is_some()).then_some(SERVERS_HOST);
    let session = global.session()?;
    // A namespace that nobody chose does not replace one that was chosen with kubectl.
    let is_chosen = session.namespace_given || session.namespace != DEFAULT_NAMESPACE;
    let access = Access {
        server: format!("https://{address}"),
        tls_server_name: tls_server_name.unwrap_or_default().to_owned(),
        namespace: if is_chosen { session.namespace } else { String::new() },
        ..global.access()?
    };

    let paths = args.output.map_or_else(kubeconfig_paths, |path| vec![path]);
    let (path, later) = paths
        .split_first()
        .context("there is no home directory: name a file with --output")?;

    if path == Path::new("-") {
        let mut config = Contexts::default();
        merge(&mut config, &access, false)?;
        print!("{}", config.to_text()?);
        return Ok(());
    }

    // kubectl takes each entry from the first file that has its name.
    for other in later {
        let merged = merge(&mut Contexts::read(other).unwrap_or_default(), &access, args.force);
        merged.with_context(|| format!("the context would hide an entry of {}", other.display()))?;
    }

    Contexts::update(path, |config| {
        merge(config, &access, args.force).with_context(|| format!("cannot change {}", path.display()))
    })?;
    println!(
        "context \"{}\" for https://{address} is the current one in {}",
        access.context,
        path.display()
    );
    Ok(())
}

/// Puts a context into a config, and makes it the current one. All else stays as it is.
fn merge(config: &mut Contexts, access: &Access, force: bool) -> Result<()> {
    let name = &access.context;
    let user = format!("{}-user", access.context);
    if let Some(entry) = config.conflict(access, &user) {
        if !force {
            bail!("it has another {entry}: replace that with --force, or name another file with --output");
        }
        // Their tokens and proxies are not meant for this cluster.
        config.clusters.retain(|known| known.name != *name);
        config.users.retain(|known| known.name != user);
        config.context_mut(name).namespace.clear();
    }
    config.put_as(access, &user);
    let namespace = &mut config.context_mut(name).namespace;
    if !access.namespace.is_empty() {
        namespace.clone_from(&access.namespace);
    } else if namespace.is_empty() {
        DEFAULT_NAMESPACE.clone_into(namespace);
    }
    Ok(())
}
