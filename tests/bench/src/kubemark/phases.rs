//! The work of each phase: the load, and the faults.
use super::{
    machines::{Machines, SERVERS},
    observer::Progress,
    probe::apply,
    report::figure,
    workloads::{self, Workload},
};
use crate::figure::Figure;
use anyhow::Result;
use futures::{StreamExt, TryStreamExt, future::try_join_all, stream};
use sampan_client::ControlPlane;
use sampan_session::Session;
use serde_json::json;
use std::time::Duration;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

/// A further Deployment is written while the unfinished ones have fewer pods than this.
const MAX_UNFINISHED_PODS: usize = 500;

const CONCURRENT_WRITES: usize = 32;

/// Services that are written before all nodes must have received them.
const SERVICES_AT_ONCE: usize = 100;

/// The servers declare a node dead after 40 s of silence, so a fault is watched for longer.
const AFTERMATH: Duration = Duration::from_secs(50);

pub struct SimulatedCluster<'a> {
    pub machines: Machines<'a>,
    pub nodes: Vec<ControlPlane>,
    pub session: Session,
    pub progress: watch::Receiver<Progress>,
    /// The figures of the current phase.
    pub figures: Vec<Figure>,
    /// The port of the objects of [`SimulatedCluster::until_current`], which each call changes.
    pub sentinel: u16,
}

impl SimulatedCluster<'_> {
    /// Waits until all nodes are ready, and each simulated one has received a new change of a Service and of an EndpointSlice.
    pub async fn until_current(&mut self) -> Result<()> {
        self.sentinel += 1;
        let ports = json!([{"port": self.sentinel}]);
        let metadata = json!({"name": "sentinel", "labels": {"kubernetes.io/service-name": "sentinel"}});
        let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": ports}});
        let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
            "addressType": "IPv4", "endpoints": [], "ports": ports});
        for (resource, object) in [("services", service), ("endpointslices.discovery.k8s.io", slice)] {
            let revision = apply(&self.session, &object).await?;
            for node in &self.nodes {
                while node.watch_counts().of(resource).revision < revision {
                    sleep(Duration::from_millis(10)).await;
                }
            }
        }
        self.progress.wait_for(|now| now.ready.len() > self.nodes.len()).await?;
        Ok(())
    }

    pub async fn create_pods(&mut self, all: &[Workload]) -> Result<()> {
        for same in all.chunk_by(|one, next| one.namespace == next.namespace) {
            apply(&self.session, &workloads::namespace(&same[0].namespace)).await?;
        }
        self.roll_out(&Vec::from_iter(all), "1", f64::INFINITY).await
    }

    /// Gives Deployments a version, for at most `rate` pods a second, and waits until those are ready.
    pub async fn roll_out(&mut self, all: &[&Workload], version: &str, rate: f64) -> Result<()> {
        let (began, earlier, mut pods) = (Instant::now(), self.progress.borrow().pods, 0_usize);
        let writes = all.iter().map(|workload| {
            let (ahead, session, mut progress) = (pods, &self.session, self.progress.clone());
            pods += workload.replicas;
            async move {
                sleep_until(began + Duration::from_secs_f64(ahead as f64 / rate)).await;
                progress
                    .wait_for(|now| earlier + ahead < now.pods + MAX_UNFINISHED_PODS)
                    .await?;
                for object in workload.objects(version) {
                    apply(session, &object).await?;
                }
                anyhow::Ok(())
            }
        });
        stream::iter(writes)
            .buffer_unordered(CONCURRENT_WRITES)
            .try_collect::<()>()
            .await?;
        self.progress.wait_for(|now| now.pods >= earlier + pods).await?;
        self.figures.push(figure("started", pods as f64, "pods"));
        self.until_current().await
    }

    /// Creates the Services after their pods, so that each EndpointSlice goes to all nodes once, and not for each pod.
    pub async fn create_services(&mut self, all: &[Workload]) -> Result<()> {
        let services = Vec::from_iter(all.iter().filter(|one| one.has_service()).map(Workload::service));
        for some in services.chunks(SERVICES_AT_ONCE) {
            try_join_all(some.iter().map(|service| apply(&self.session, service))).await?;
            self.until_current().await?;
        }
        self.figures.push(figure("created", services.len() as f64, "Services"));
        Ok(())
    }

    /// Kills the leader, and starts it again once the nodes do without it.
    pub async fn lose_leader(&mut self) -> Result<()> {
        let leader = self.machines.leader().await?;
        let killed = Instant::now();
        self.machines.servers[leader].kill()?;
        self.recover(killed).await?;
        self.machines.again(leader)?;
        self.watch_aftermath().await
    }

    /// Kills all servers at once, and starts them again.
    pub async fn restart_servers(&mut self) -> Result<()> {
        let killed = Instant::now();
        self.machines.servers.iter_mut().try_for_each(|server| server.kill())?;
        (0..SERVERS.len()).try_for_each(|member| self.machines.again(member))?;
        self.recover(killed).await?;
        self.watch_aftermath().await
    }

    async fn recover(&mut self, killed: Instant) -> Result<()> {
        apply(
            &self.session,
            &workloads::namespace(&format!("fault-{}", self.sentinel)),
        )
        .await?;
        self.figures
            .push(figure("until the next write", killed.elapsed().as_secs_f64(), "s"));
        self.until_current().await?;
        self.figures.push(figure(
            "until all nodes get changes",
            killed.elapsed().as_secs_f64(),
            "s",
        ));
        Ok(())
    }

    async fn watch_aftermath(&mut self) -> Result<()> {
        sleep(AFTERMATH).await;
        self.machines.leader().await?;
        self.until_current().await
    }
}
