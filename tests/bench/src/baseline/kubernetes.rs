//! Runs etcd and kube-apiserver on the loopback.
use super::{Store, etcd::Etcd, have, ports, until};
use crate::{process::Process, testbed::output_of};
use anyhow::Result;
use sampan_tls::{Dialer, Tcp};
use serde_json::{Value, json};
use std::{fs, path::PathBuf, process::Command};
use tonic::transport::Channel;

pub struct Kubernetes {
    server: Process,
    etcd: Etcd,
    port: u16,
    pub token: String,
}

impl Kubernetes {
    /// Starts etcd and the API server. `None` if a program is not installed.
    pub async fn start() -> Result<Option<Self>> {
        if ![
            "etcd",
            "kube-apiserver",
            "kube-controller-manager",
            "kubectl",
            "openssl",
        ]
        .into_iter()
        .all(have)
        {
            return Ok(None);
        }
        let (etcd, port) = (Etcd::start(1).await?, ports(1)?[0]);
        let home = etcd.home.path();
        output_of(
            Command::new("openssl")
                .args(["genrsa", "-out", "key"])
                .current_dir(home),
        )?;
        let token = output_of(Command::new("openssl").args(["rand", "-hex", "16"]))?
            .trim()
            .to_owned();
        fs::write(home.join("tokens"), format!("{token},admin,1,system:masters\n"))?;
        let cluster =
            json!({"server": format!("https://127.0.0.1:{port}"), "certificate-authority": home.join("apiserver.crt")});
        let config = json!({"apiVersion": "v1", "kind": "Config", "current-context": "a",
            "clusters": [{"name": "a", "cluster": cluster}], "users": [{"name": "a", "user": {"token": token}}],
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}]});
        fs::write(home.join("config"), config.to_string())?;
        let flags = format!(
            "--etcd-servers=http://{} --secure-port={port} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --cert-dir=. \
             --endpoint-reconciler-type=none --token-auth-file=tokens --service-account-key-file=key \
             --service-account-signing-key-file=key --service-account-issuer=bench --service-cluster-ip-range=10.43.0.0/16 \
             --disable-admission-plugins=ServiceAccount,TaintNodesByCondition --http2-max-streams-per-connection=1000",
            etcd.endpoint(0)
        );
        let mut server = Command::new("kube-apiserver");
        let server = Process::start(
            server.args(flags.split(' ')).current_dir(home),
            &home.join("output.log"),
        )?;
        let peer = Kubernetes {
            server,
            etcd,
            port,
            token,
        };
        let is_ready = || std::future::ready(output_of(&mut peer.kubectl("get --raw /readyz")).is_ok());
        until("kube-apiserver is ready", is_ready).await?;
        peer.create(&[json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}})])?;
        Ok(Some(peer))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.etcd.home.path().join(name)
    }

    pub fn kubectl(&self, line: &str) -> Command {
        let mut command = Command::new("kubectl");
        command
            .args(["--kubeconfig=config", "--cache-dir=cache"])
            .args(line.split(' '));
        command.current_dir(self.etcd.home.path());
        command
    }

    pub fn create(&self, items: &[Value]) -> Result<()> {
        fs::write(
            self.path("list.json"),
            json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string(),
        )?;
        output_of(&mut self.kubectl("create --validate=false -f list.json")).map(drop)
    }

    /// Returns an HTTP/2 connection to the API server. Its requests need the token.
    pub fn channel(&self) -> Result<Channel> {
        // The file has the server's certificate, and then that of its authority.
        let certificates = fs::read_to_string(self.path("apiserver.crt"))?;
        let authority = &certificates[certificates.rfind("-----BEGIN").unwrap_or(0)..];
        let dialer = Dialer::of_nobody(authority, Tcp(format!("127.0.0.1:{}", self.port)), "127.0.0.1")?;
        Ok(super::rest_endpoint().connect_with_connector_lazy(dialer))
    }

    /// Starts kube-controller-manager with these controllers, and without a limit on its requests.
    pub fn controllers(&self, names: &str) -> Result<Process> {
        let flags =
            "--kubeconfig=config --leader-elect=false --secure-port=0 --kube-api-qps=100000 --kube-api-burst=100000";
        let mut command = Command::new("kube-controller-manager");
        command.args(flags.split(' ')).arg(format!("--controllers={names}"));
        Process::start(command.current_dir(self.path("")), &self.path("output.log"))
    }

    /// Returns the process ids of both programs.
    pub fn ids(&self) -> [u32; 2] {
        [self.server.id(), self.etcd.id()]
    }

    /// Returns the processor time in seconds and the memory in bytes, of both programs together.
    pub fn usage(&self) -> Result<(f64, f64)> {
        let (server, etcd) = (self.server.usage()?, self.etcd.usage()?);
        Ok((server.0 + etcd.0, server.1 + etcd.1))
    }
}
