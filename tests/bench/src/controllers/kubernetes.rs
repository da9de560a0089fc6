//! Runs etcd, kube-apiserver and kube-controller-manager on the loopback, as the peer of the controllers.
//!
//! The controller manager has no limit on its requests here. Its default of 20 a second would be all that is measured.
use crate::{
    baseline::{Process, Store, etcd::Etcd, have, ports, until},
    testbed::said,
};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::{
    collections::HashSet,
    fs,
    io::{BufRead, BufReader},
    path::PathBuf,
    process::{Command, Stdio},
    time::Instant,
};

/// Fewer than for Sampan, so that the benchmark ends within a minute.
const OBJECTS: usize = 100;

pub struct Kubernetes {
    _server: Process,
    etcd: Etcd,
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
        said(
            Command::new("openssl")
                .args(["genrsa", "-out", "key"])
                .current_dir(home),
        )?;
        let token = said(Command::new("openssl").args(["rand", "-hex", "16"]))?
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
             --disable-admission-plugins=ServiceAccount,TaintNodesByCondition",
            etcd.endpoint(0)
        );
        let mut server = Command::new("kube-apiserver");
        let _server = Process::start(server.args(flags.split(' ')).current_dir(home), &home.join("said"))?;
        let peer = Kubernetes { _server, etcd };
        let is_ready = || std::future::ready(said(&mut peer.kubectl("get --raw /readyz")).is_ok());
        until("kube-apiserver is ready", is_ready).await?;
        peer.create(&[json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}})])?;
        Ok(Some(peer))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.etcd.home.path().join(name)
    }

    fn kubectl(&self, line: &str) -> Command {
        let mut command = Command::new("kubectl");
        command
            .args(["--kubeconfig=config", "--cache-dir=cache"])
            .args(line.split(' '));
        command.current_dir(self.etcd.home.path());
        command
    }

    fn create(&self, items: &[Value]) -> Result<()> {
        fs::write(
            self.path("list.json"),
            json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string(),
        )?;
        said(&mut self.kubectl("create --validate=false -f list.json")).map(drop)
    }

    /// Creates objects, then starts their controllers. Returns the rate from the first awaited object to the last.
    pub fn rate(&self, kind: &str, awaited: &str, controllers: &str) -> Result<f64> {
        let namespace = kind.to_lowercase();
        let mut items = vec![json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})];
        for number in 0..=OBJECTS {
            items.push(super::workload(kind, &namespace, number, "@every 1s")?.to_value());
        }
        self.create(&items)?;
        let mut watch = self.kubectl(&format!(
            "get {awaited} -n {namespace} --watch -o name --request-timeout=60s"
        ));
        let mut watch = watch.stdout(Stdio::piped()).spawn()?;
        let lines = BufReader::new(watch.stdout.take().context("no output")?).lines();
        let flags =
            "--kubeconfig=config --leader-elect=false --secure-port=0 --kube-api-qps=100000 --kube-api-burst=100000";
        let mut manager = Command::new("kube-controller-manager");
        manager
            .args(flags.split(' '))
            .arg(format!("--controllers={controllers}"));
        let _manager = Process::start(manager.current_dir(self.etcd.home.path()), &self.path("said"))?;
        let mut names = HashSet::new();
        let new = lines.map_while(Result::ok).filter(|name| names.insert(name.clone()));
        let times: Vec<Instant> = new.map(|_| Instant::now()).take(OBJECTS + 1).collect();
        watch.kill()?;
        watch.wait()?;
        ensure!(
            times.len() > OBJECTS,
            "kube-controller-manager reconciled {} {kind}s",
            times.len()
        );
        Ok(OBJECTS as f64 / (times[OBJECTS] - times[0]).as_secs_f64())
    }
}
