//! The steps of the demo. Each uses the cluster's gRPC API and records its checks.
use super::{
    client::{Client, deployment_key, service_key},
    load_test::get,
    pod_history::PodHistory,
    report::{Point, Report},
};
use anyhow::{Context, Result, bail};
use sampan_api::{
    Key,
    views::{JobStatus, PodStatus, ServiceSpec},
};
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::{Mutex, watch};

const WEB: &str = include_str!("../../../../images/demo/web.yaml");
const HELLO: &str = include_str!("../../../../images/demo/hello.yaml");
const FRONTEND: &str = include_str!("../../../../images/demo/front.yaml");
const DORMANT: &str = include_str!("../../../../images/demo/dormant.yaml");
const PRIMES: &str = include_str!("../../../../images/demo/primes.yaml");

/// Timeout of a step.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of requests to the Service until each app has responded.
const ASKED: usize = 200;

/// Number of pods that each scale-up adds.
pub const MORE: usize = 2;

/// State of the demo.
pub struct DemoSteps {
    pub client: Client,
    pub report: Report,
    pub history: Arc<Mutex<PodHistory>>,
    /// Without root, `web` is missing.
    pub apps: Vec<App>,
    /// The Service in front of all apps, once it responds.
    pub front: Option<watch::Receiver<Vec<SocketAddr>>>,
}

/// A deployment of the demo.
pub struct App {
    pub name: &'static str,
    pub manifest: &'static str,
    /// Prefix of the app's responses.
    pub greeting: &'static str,
    pub replicas: usize,
    pub endpoints: watch::Receiver<Vec<SocketAddr>>,
}

impl App {
    /// The native container.
    pub fn web(endpoints: watch::Receiver<Vec<SocketAddr>>) -> Self {
        App {
            name: "web",
            manifest: WEB,
            greeting: "hello from the container",
            replicas: 2,
            endpoints,
        }
    }

    /// The Wasm component.
    pub fn hello(endpoints: watch::Receiver<Vec<SocketAddr>>) -> Self {
        App {
            name: "hello",
            manifest: HELLO,
            greeting: "hello from the component",
            replicas: 2,
            endpoints,
        }
    }
}

fn dormant_key() -> Key {
    Key::new("pods", sampan_api::DEFAULT_NAMESPACE, "dormant-hello")
}

impl DemoSteps {
    /// Creates the deployments, and checks that they respond.
    pub async fn deployments(&mut self) -> Result<()> {
        for app in &mut self.apps {
            let step = self.report.step(&format!("deployment {}: two pods", app.name));
            let started = Instant::now();
            self.client
                .apply(app.manifest)
                .await
                .with_context(|| format!("cannot apply {}", app.name))?;
            self.client.wait_available(app.name, app.replicas, STEP_TIMEOUT).await?;
            let took = started.elapsed();
            let ready = app.endpoints.wait_for(|ready| ready.len() == app.replicas);
            tokio::time::timeout(STEP_TIMEOUT, ready)
                .await
                .with_context(|| format!("the pods of {} have no addresses", app.name))??;
            let endpoint = app.endpoints.borrow()[0];
            let answer = get(endpoint)
                .await
                .with_context(|| format!("{} does not answer on {endpoint}", app.name))?;
            step.done(answer.trim());
            let seen = format!("available in {} ms; \"{}\"", took.as_millis(), answer.trim());
            let point = match app.name {
                "web" => Point::ContainerAnswers,
                _ => Point::ComponentAnswers,
            };
            self.report.check(point, answer.starts_with(app.greeting), seen);
        }
        Ok(())
    }

    /// Creates a Service for all deployments, and checks that each of them responds.
    pub async fn service(&mut self) -> Result<()> {
        let step = self.report.step("service front: one address for both");
        self.client.apply(FRONTEND).await?;
        let service = self.client.get(&service_key("front")).await?;
        let address = ServiceSpec::new(&service.field_value("spec")).cluster_ip().parse();
        let address: IpAddr = address.ok().context("the Service has no address")?;
        let front = SocketAddr::new(address, 80);

        let started = Instant::now();
        let mut missing: Vec<&str> = self.apps.iter().map(|app| app.greeting).collect();
        let mut failure = None;
        for _ in 0..ASKED {
            match tokio::time::timeout(Duration::from_secs(1), get(front)).await {
                Ok(Ok(answer)) => missing.retain(|greeting| !answer.starts_with(greeting)),
                Ok(Err(error)) => failure = Some(format!("{error:#}")),
                Err(_) => failure = Some("no response within a second".to_owned()),
            }
            if missing.is_empty() || started.elapsed() > STEP_TIMEOUT {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }

        let seen = match (missing.is_empty(), failure) {
            (true, _) => format!("{front}: a container and a component answer"),
            (false, Some(failure)) => format!("{front}: {failure}"),
            (false, None) => format!("{front}: not seen: \"{}\"", missing.join("\", \"")),
        };
        step.done(&seen);
        let good = missing.is_empty();
        self.report.check(Point::ServiceBalances, good, seen);
        if good {
            self.front = Some(watch::channel(vec![front]).1);
        }
        Ok(())
    }

    /// Lets a dormant pod fall asleep, and times its first answer.
    pub async fn dormant(&mut self) -> Result<()> {
        let step = self.report.step("pod dormant-hello: sleep, then a request");
        let key = dormant_key();
        self.client.apply(DORMANT).await?;
        let is_running = |pod: &sampan_api::Object| PodStatus::new(&pod.field_value("status")).phase() == "Running";
        self.client.wait_for(&key, STEP_TIMEOUT, "running", is_running).await?;
        self.client.wait_asleep(&key.name, STEP_TIMEOUT).await?;
        let status = self.client.get(&key).await?.field_value("status");
        let address = PodStatus::new(&status).pod_ip().parse();
        let address: IpAddr = address.ok().context("the dormant pod has no address")?;
        let started = Instant::now();
        let answer = tokio::time::timeout(STEP_TIMEOUT, get(SocketAddr::new(address, 8080))).await;
        let took = started.elapsed().as_secs_f64() * 1000.0;
        let answer = answer.context("the dormant pod does not wake")??;
        step.done(answer.trim());
        let seen = format!("it had no process; first answer after {took:.1} ms");
        self.report
            .check(Point::SleepingPodAnswers, answer.contains(&*key.name), seen);
        Ok(())
    }

    /// Runs a Wasm batch job to completion.
    pub async fn job(&mut self) -> Result<()> {
        let step = self.report.step("job primes: two Wasm pods");
        self.client.apply(PRIMES).await?;
        let key = Key::new("jobs.batch", sampan_api::DEFAULT_NAMESPACE, "primes");
        let complete = |job: &sampan_api::Object| JobStatus::new(&job.field_value("status")).succeeded() == 2;
        self.client.wait_for(&key, STEP_TIMEOUT, "complete", complete).await?;
        let pods = self.client.list("pods").await?;
        let pod = pods
            .iter()
            .find(|pod| pod.metadata.labels.get("app").is_some_and(|app| app == "primes"));
        let log = self
            .client
            .logs(&pod.context("the job's pods are gone")?.metadata.name)
            .await?;
        step.done(log.trim());
        let good = log.contains("78498 primes");
        self.report.check(Point::JobCompletes, good, log.trim());
        Ok(())
    }

    /// Loads a plugin with an endless loop, which must be rolled back automatically.
    pub async fn hostile(&mut self) -> Result<()> {
        let step = self.report.step("a scheduler plugin with an endless loop");
        self.client
            .load_plugin(
                "loop",
                sampan_builtin::ENDLESS_LOOP,
                sampan_api::plugin::DEFAULT_SCHEDULER,
            )
            .await?;
        self.client.activate_plugin("loop", STEP_TIMEOUT).await?;

        let app = self.apps.last_mut().context("no deployment is left")?;
        app.replicas += MORE;
        let asked = Instant::now();
        self.client.scale(app.name, app.replicas).await?;

        let mut message = String::new();
        let rolled_back = loop {
            let (_, mode, status) = self.client.plugin("loop").await?;
            if mode != "Active" {
                message = status;
                break true;
            }
            if asked.elapsed() > STEP_TIMEOUT {
                break false;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        };
        let took = asked.elapsed();

        self.client.wait_available(app.name, app.replicas, STEP_TIMEOUT).await?;
        let (_, mode, _) = self.client.plugin("scheduler").await?;
        let good = rolled_back && mode == "Active";
        step.done(&if rolled_back {
            format!("rolled back automatically: {message}")
        } else {
            "not rolled back".to_owned()
        });
        let seen = format!("after {} ms; scheduler is {mode}, and its pods run", took.as_millis());
        self.report.check(Point::EndlessLoopIsRolledBack, good, seen);
        Ok(())
    }

    /// Asks what the loss of the only node would do to the Deployment `hello`.
    pub async fn plan(&mut self) -> Result<()> {
        let step = self.report.step("plan --lose-node demo");
        let key = Some((&deployment_key("hello")).into());
        let effects = self.client.plan_loss("demo").await?;
        let harm = effects.iter().find(|effect| effect.key == key && effect.harmful);
        let seen = harm.map_or("no harm".to_owned(), |effect| {
            format!("deploy/hello {}", effect.message)
        });
        step.done(&seen);
        let summary = seen.split(": ").next().unwrap_or_default();
        self.report.check(Point::PlanForeseesHarm, harm.is_some(), summary);
        Ok(())
    }

    /// Deletes a Deployment, and takes that back.
    pub async fn undo(&mut self) -> Result<()> {
        let app = self.apps.last().context("no deployment is left")?;
        let step = self
            .report
            .step(&format!("delete deploy/{0}, then undo deploy/{0}", app.name));
        let key = deployment_key(app.name);
        self.client.delete(&key).await?;

        let started = Instant::now();
        let objects = self.client.undo(&key).await?;
        self.client.wait_available(app.name, app.replicas, STEP_TIMEOUT).await?;
        let seen = format!(
            "{objects} objects restored; available after {} ms",
            started.elapsed().as_millis()
        );
        step.done(&seen);
        self.report.check(Point::DeletionIsUndone, objects > 1, seen);
        Ok(())
    }

    /// Deletes all objects of the demo.
    pub async fn delete_all(&mut self) -> Result<()> {
        let step = self.report.step("delete everything");
        for app in &self.apps {
            self.client.delete(&deployment_key(app.name)).await?;
        }
        self.client
            .delete(&Key::new("jobs.batch", sampan_api::DEFAULT_NAMESPACE, "primes"))
            .await?;
        self.client.delete(&dormant_key()).await?;
        if self.front.take().is_some() {
            self.client.delete(&service_key("front")).await?;
        }
        let started = Instant::now();
        loop {
            let left = self.client.list("pods").await?.len();
            if left == 0 {
                break;
            }
            if started.elapsed() > STEP_TIMEOUT {
                bail!("{left} pods are still there {STEP_TIMEOUT:?} after their deployments were deleted");
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        step.done("every pod is gone");
        Ok(())
    }
}
