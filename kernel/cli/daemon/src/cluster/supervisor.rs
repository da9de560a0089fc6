//! The process in the background that starts a cluster's machines, holds its network, and deletes the cluster at its own end.
use crate::{
    cluster::{
        contexts,
        forwarding::forward,
        launch::POLL_INTERVAL,
        machine::{API_PORT, GRPC_PORT, HTTP_PORT, Machine, end_of_log},
        network::Network,
        record::{Record, Urls},
        removal,
    },
    in_container, up,
};
use anyhow::{Context, Error, Result, bail};
use sampan_api::rpc;
use sampan_output::terminal;
use sampan_session::{
    Session,
    contexts::{Access, Contexts},
};
use std::{
    fs, io,
    net::{Ipv4Addr, TcpListener},
    path::Path,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc::{UnboundedSender, unbounded_channel},
    time::sleep,
};

pub async fn run(dir: &Path) -> Result<()> {
    let mut record = Record::load(dir)?.context("the cluster was deleted")?;
    let mut terminate = signal(SignalKind::terminate())?;
    let result = tokio::select! {
        result = serve(&mut record) => result,
        _ = terminate.recv() => Ok(()),
    };
    removal::remove_or_warn(&record);
    result
}

/// Returns when the cluster is no longer wanted.
async fn serve(record: &mut Record) -> Result<()> {
    up::raise_file_limit();
    let mut command_ended = tokio::task::spawn_blocking(|| io::copy(&mut io::stdin(), &mut io::sink()));
    let network = if record.spec.rootless {
        None
    } else {
        // A machine cannot do this: it sees only its own processes.
        in_container::delegate_cgroups();
        Some(Network::create(&record.unique_name())?)
    };
    let mut machines = Machine::all(record, network.as_ref())?;
    let servers = publish(record, &machines)?;
    let (ended, mut ends) = unbounded_channel();
    let admin = tokio::select! {
        admin = start(record, &mut machines, &servers[0], &ended) => admin?,
        Some(error) = ends.recv() => return Err(error),
        _ = &mut command_ended => return Ok(()),
        () = sleep(record.spec.timeout) => {
            let logs = String::from_iter(record.machines().iter().map(|name| end_of_log(record, name)));
            bail!("the cluster is not ready after {:?}: see `sampan doctor`, or raise --timeout{logs}", record.spec.timeout);
        }
    };
    announce(record, &machines[0], &admin, &servers)?;
    if record.context_files.is_some() {
        std::future::pending::<()>().await;
    }
    let _ = command_ended.await;
    Ok(())
}

/// Opens this machine's ports to the cluster, and returns the URLs for sampan and for kubectl. These are on the loopback, for which
/// clients use no proxy, and work while any server does.
fn publish(record: &Record, machines: &[Machine]) -> Result<[String; 2]> {
    let targets = |machines: &[Machine], port| machines.iter().map(|machine| machine.address(port)).collect();
    for (from, to) in &record.spec.publish {
        let listener = TcpListener::bind(from).with_context(|| format!("cannot listen on {from} for --publish"))?;
        forward(listener, targets(machines, *to))?;
    }
    let url = |port| -> Result<String> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot listen on 127.0.0.1")?;
        let servers = &machines[..usize::from(record.spec.servers)];
        Ok(format!("https://{}", forward(listener, targets(servers, port))?))
    };
    Ok([url(GRPC_PORT)?, url(API_PORT)?])
}

/// Starts the first server and then all others at once, and waits until each node is ready and each server votes. Returns the
/// administrator's access.
async fn start(record: &Record, machines: &mut [Machine], url: &str, ended: &UnboundedSender<Error>) -> Result<Access> {
    let (first, others) = machines.split_first_mut().context("a cluster needs a server")?;
    first.start(record, None, ended.clone())?;
    while !first.config(record).exists() {
        sleep(POLL_INTERVAL).await;
    }

    let admin = Access {
        server: url.to_owned(),
        ..Contexts::read(&first.config(record))?.access(None)?
    };
    let session = Session::open(&admin, record.spec.timeout)?;

    for same_role in others.chunk_by_mut(|one, next| one.is_server == next.is_server) {
        let request = rpc::CreateTokenRequest {
            role: same_role[0].role().to_owned(),
            ttl_seconds: 3600,
            ..Default::default()
        };
        let token = session.once(session.membership().create_token(request)).await?.token;
        for machine in same_role {
            machine.start(record, Some((first.address(GRPC_PORT), &token)), ended.clone())?;
        }
    }

    for machine in machines {
        while !up::is_node_ready(&admin, &machine.name).await? {}
    }
    while record.spec.servers > 1
        && session
            .status()
            .await?
            .members
            .iter()
            .any(|member| member.role == "learner")
    {
        sleep(POLL_INTERVAL).await;
    }
    Ok(admin)
}

/// Writes the contexts, and tells the command that the cluster is ready.
fn announce(record: &mut Record, first: &Machine, admin: &Access, servers: &[String; 2]) -> Result<()> {
    // The other machines have the same kernel, disk and flags, and so the same warnings.
    let log = fs::read_to_string(record.log(&first.name)).unwrap_or_default();
    log.lines()
        .filter_map(|line| line.strip_prefix("Warning: "))
        .for_each(terminal::warn);
    let _lock = record.lock()?;
    contexts::add(record, admin, servers)?;
    record.urls = Some(Urls {
        api: servers[1].clone(),
        ingress: format!("http://{}", first.address(HTTP_PORT))
            .trim_end_matches(":80")
            .to_owned(),
    });
    record.save()
}
