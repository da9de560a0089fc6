//! A machine of a cluster: its addresses, and the `sampan up` or `sampan join` that runs on it.
use crate::cluster::{forwarding, network::Network, process, record::Record};
use anyhow::{Error, Result, anyhow};
use ipnet::Ipv4Net;
use sampan_hosts::Namespace;
use std::{
    collections::BTreeMap,
    env, fs,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    process::Command,
};
use tokio::{net::TcpSocket, sync::mpsc::UnboundedSender};

pub const GRPC_PORT: u16 = 7443;
pub const API_PORT: u16 = 6443;
pub const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// Number of lines of a machine's log in an error.
const LOG_LINES: usize = 10;

pub struct Machine {
    pub name: String,
    pub is_server: bool,
    ip: Ipv4Addr,
    /// With root, until the start.
    network: Option<(Namespace, Ipv4Net)>,
    /// Without root, the free ports in place of the usual ones. A socket that does not listen keeps each from other programs.
    ports: BTreeMap<u16, (u16, TcpSocket)>,
}

impl Machine {
    /// Prepares the machines of a cluster: in its network, or else on the loopback.
    pub fn all(record: &Record, network: Option<&Network>) -> Result<Vec<Self>> {
        let prepare = |(index, name): (u8, String)| -> Result<Self> {
            let mut machine = Machine {
                name,
                is_server: index < record.spec.servers,
                ip: Ipv4Addr::LOCALHOST,
                network: None,
                ports: BTreeMap::new(),
            };
            if let Some(network) = network {
                let (host, ip) = network.add_host(index)?;
                forwarding::share_loopback(&host, &record.spec.host_port)?;
                (machine.ip, machine.network) = (ip, Some((host, network.subnet)));
                return Ok(machine);
            }
            for port in [GRPC_PORT, API_PORT, HTTP_PORT, HTTPS_PORT] {
                let socket = TcpSocket::new_v4()?;
                socket.set_reuseaddr(true)?;
                socket.bind((machine.ip, 0).into())?;
                machine.ports.insert(port, (socket.local_addr()?.port(), socket));
            }
            Ok(machine)
        };
        (0..).zip(record.machines()).map(prepare).collect()
    }

    /// Returns the address that stands for one of the machine's ports.
    pub fn address(&self, port: u16) -> SocketAddr {
        (self.ip, self.ports.get(&port).map_or(port, |(free, _)| *free)).into()
    }

    pub fn role(&self) -> &'static str {
        if self.is_server { "server" } else { "node" }
    }

    /// Returns the file into which a server writes its administrator's context.
    pub fn config(&self, record: &Record) -> PathBuf {
        record.data_dir(&self.name).join("config")
    }

    /// Starts the machine, which joins the server at an address with a token, or else founds the cluster. Its end is sent to
    /// `ended`.
    pub fn start(
        &mut self,
        record: &Record,
        join: Option<(SocketAddr, &str)>,
        ended: UnboundedSender<Error>,
    ) -> Result<()> {
        let mut command = process::sampan(&record.log(&self.name))?;
        match join {
            Some((server, token)) => command
                .args(["join", &server.to_string(), "--role", self.role()])
                .env("SAMPAN_TOKEN", token),
            None => command.args(["up", "--cluster-name", &record.name]),
        };
        self.add_flags(&mut command, record);
        let name = self.name.clone();
        let record = record.clone();
        let network = self.network.take();
        std::thread::Builder::new().spawn(move || {
            let _ = ended.send(
                match process::run_machine(command, &name, network.as_ref().map(|(host, _)| host)) {
                    Ok(status) => anyhow!("{name} has ended ({status}){}", end_of_log(&record, &name)),
                    Err(error) => anyhow!("cannot start {name}: {error}"),
                },
            );
        })?;
        Ok(())
    }

    fn add_flags(&self, command: &mut Command, record: &Record) {
        command
            .args(["--name", &self.name, "--data-dir"])
            .arg(record.data_dir(&self.name));
        command.env("SAMPAN_CONFIG", self.config(record));
        if self.is_server {
            command.arg(format!("--listen={}", self.address(GRPC_PORT)));
            command.arg(format!("--kube-api={}", self.address(API_PORT)));
            // The snapshots would be deleted with the cluster.
            let has_schedule = record.spec.up_flag.iter().any(|flag| flag.starts_with("--snapshot-"));
            command.args((!has_schedule).then_some("--snapshot-every=off"));
        }
        if let Some((_, subnet)) = &self.network {
            command.arg(format!("--cgroup-root={}/{}", record.unique_name(), self.name));
            let direct = ["NO_PROXY", "no_proxy"].into_iter().flat_map(env::var);
            command.env("NO_PROXY", Vec::from_iter(direct.chain([subnet.to_string()])).join(","));
        } else {
            command.args(["--rootless", "--agent-port=0"]);
            command.arg(format!("--ingress-http={}", self.address(HTTP_PORT).port()));
            command.arg(format!("--ingress-https={}", self.address(HTTPS_PORT).port()));
        }
        command.args(&record.spec.up_flag);
    }
}

/// Returns the last lines of a machine's log, each after a line break.
pub fn end_of_log(record: &Record, name: &str) -> String {
    let log = fs::read_to_string(record.log(name)).unwrap_or_default();
    let lines = log.lines().skip(log.lines().count().saturating_sub(LOG_LINES));
    lines.flat_map(|line| ["\n  ", name, ": ", line]).collect()
}
