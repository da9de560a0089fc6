//! The step of the demo in which a release that cannot run stops itself.
use super::{
    client::deployment_key,
    load_test::get,
    report::Point,
    steps::{DemoSteps, STEP_TIMEOUT},
};
use anyhow::{Context, Result};
use sampan_api::{
    Object,
    pod_model::conditions,
    views::{Condition, DeploymentStatus},
};
use serde_json::json;
use std::time::Instant;

/// Returns why a Deployment's release was stopped, once its pods are gone.
fn verdict(deployment: &Object) -> Option<String> {
    let status = deployment.field_value("status");
    let progressing = Condition::new(conditions::find(&status, "Progressing")?);
    let is_stopped = progressing.status() == "False" && DeploymentStatus::new(&status).updated_replicas() == 0;
    is_stopped.then(|| progressing.message().to_owned())
}

impl DemoSteps {
    /// Gives the Deployment `hello` an image that exits at once.
    pub async fn bad_release(&mut self) -> Result<()> {
        let step = self.report.step("deployment hello: a release that exits");
        let app = self.apps.last().context("no deployment is left")?;
        let key = deployment_key(app.name);
        let container = json!({"name": app.name, "image": "demo/primes:1", "imagePullPolicy": "Never", "args": ["10"]});

        let started = Instant::now();
        let patch = json!({"spec": {"template": {"spec": {"containers": [container]}}}});
        self.client.patch(&key, &patch).await?;
        let is_stopped = |deployment: &Object| verdict(deployment).is_some();
        self.client.wait_for(&key, STEP_TIMEOUT, "stopped", is_stopped).await?;
        let took = started.elapsed().as_millis();
        step.done(&verdict(&self.client.get(&key).await?).unwrap_or_default());

        self.client.wait_available(app.name, app.replicas, STEP_TIMEOUT).await?;
        let endpoint = app.endpoints.borrow().first().copied();
        let answer = get(endpoint.context("no old pod is left")?).await?;
        let seen = format!("after {took} ms; its {} old pods serve on", app.replicas);
        self.report
            .check(Point::BadReleaseStops, answer.starts_with(app.greeting), seen);
        Ok(())
    }
}
