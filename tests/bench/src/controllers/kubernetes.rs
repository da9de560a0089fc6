//! Runs kube-controller-manager on the loopback, as the peer of the controllers.
//!
//! The controller manager has no limit on its requests here. Its default of 20 a second would be all that is measured.
use crate::baseline::kubernetes::Kubernetes;
use anyhow::{Context, Result, ensure};
use serde_json::json;
use std::{
    collections::HashSet,
    io::{BufRead, BufReader},
    process::Stdio,
    time::Instant,
};

/// Fewer than for Sampan, so that the benchmark ends within a minute.
const OBJECTS: usize = 100;

impl Kubernetes {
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
        let _controllers = self.controllers(controllers)?;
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
