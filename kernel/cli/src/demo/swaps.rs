//! Swaps of the scheduler plugin in the demo, during requests and scale-ups.
use super::{
    load_test::LoadTest,
    pod_history::PodHistory,
    report::Point,
    steps::{App, DemoSteps, MORE, STEP_TIMEOUT},
};
use anyhow::Result;
use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

/// Number of swaps between two scheduler plugins.
const SWAPS: usize = 4;

/// Number of requests that must be answered before the first swap, and after each.
const REQUESTS: u64 = 25;

/// Delay between two looks at the requests, or at the history of the pods.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Common prefix of the apps' responses.
const GREETING: &str = "hello from the ";

impl DemoSteps {
    /// Swaps the scheduler plugin during requests and scale-ups. Each must bind the pods that are created after its
    /// activation.
    pub async fn swaps(&mut self) -> Result<()> {
        let loads = self.loads();
        until_answered(&loads).await;
        let mut slowest = Duration::ZERO;
        let mut idle = Vec::new();
        for swap in 0..SWAPS {
            let policy = if swap % 2 == 0 { "binpack" } else { "scheduler" };
            let step = self
                .report
                .step(&format!("swap to {policy}, and {MORE} more pods each"));
            let swapped = Instant::now();
            self.client.activate_plugin(policy, STEP_TIMEOUT).await?;
            slowest = slowest.max(swapped.elapsed());
            if !self.scale_up(policy).await? {
                idle.push(policy);
            }
            let answered = until_answered(&loads).await;
            step.done(&format!("{answered} requests answered so far"));
        }
        self.check_requests(loads);
        self.check_pods().await;
        let details = if idle.is_empty() {
            format!("{SWAPS} swaps, the slowest in {:.1} ms", slowest.as_secs_f64() * 1000.0)
        } else {
            format!("new pods were not bound by {} after its activation", idle.join(", "))
        };
        self.report.check(Point::PolicyIsSwapped, idle.is_empty(), details);
        Ok(())
    }

    /// Starts the load tests: against the Service or, if there is none, against each app's pods.
    fn loads(&self) -> Vec<LoadTest> {
        match &self.front {
            Some(front) => vec![LoadTest::start(6, front.clone(), GREETING)],
            None => {
                let of = |app: &App| LoadTest::start(3, app.endpoints.clone(), app.greeting);
                self.apps.iter().map(of).collect()
            }
        }
    }

    /// Scales up each app, and waits until all its pods are ready. Returns whether the policy has bound the new ones.
    async fn scale_up(&mut self, policy: &str) -> Result<bool> {
        let (digest, ..) = self.client.plugin(policy).await?;
        let bound = |history: &PodHistory| history.bound_by().get(&digest).copied().unwrap_or_default();
        let wanted = bound(&*self.history.lock().await) + MORE * self.apps.len();
        for app in &mut self.apps {
            app.replicas += MORE;
            self.client.scale(app.name, app.replicas).await?;
        }
        for app in &self.apps {
            self.client.wait_available(app.name, app.replicas, STEP_TIMEOUT).await?;
        }
        Ok(self.until_history(|history| bound(history) >= wanted).await)
    }

    /// Waits until a condition holds for the history, which follows the cluster's pods with a delay. Returns whether it
    /// does.
    async fn until_history(&self, holds: impl Fn(&PodHistory) -> bool) -> bool {
        let started = Instant::now();
        loop {
            let is_met = holds(&*self.history.lock().await);
            if is_met || started.elapsed() > STEP_TIMEOUT {
                return is_met;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn check_requests(&mut self, loads: Vec<LoadTest>) {
        let mut answered = 0;
        let mut failed = 0;
        let mut worst = 0;
        let mut failures = Vec::new();
        for load in loads {
            let errors = load.stop();
            answered += errors.answered.load(Ordering::Relaxed);
            failed += errors.failed.load(Ordering::Relaxed);
            worst = worst.max(errors.slowest.load(Ordering::Relaxed));
            let first = errors.failures.lock().map(|failures| failures.clone());
            failures.extend(first.unwrap_or_default());
        }
        let details = match failures.first() {
            Some(first) => format!("{failed} of {} failed, first: {first}", answered + failed),
            None => format!("{answered} answered, {failed} failed, the slowest in {worst} ms"),
        };
        let enough = answered >= REQUESTS * (SWAPS as u64 + 1);
        self.report.check(Point::NoRequestFails, failed == 0 && enough, details);
    }

    async fn check_pods(&mut self) {
        let apps: Vec<(&str, usize)> = self.apps.iter().map(|app| (app.name, app.replicas)).collect();
        let is_whole =
            |history: &PodHistory, (name, replicas): (&str, usize)| history.count(name) == (replicas, replicas);
        self.until_history(|history| apps.iter().all(|app| is_whole(history, *app)))
            .await;
        let history = self.history.lock().await;
        let partial = apps.iter().filter(|app| !is_whole(&history, **app));
        let wrong: Vec<String> = partial
            .map(|(name, replicas)| format!("{name}: {:?} of {replicas}", history.count(name)))
            .chain(history.lost().into_iter().map(|pod| format!("{pod} went")))
            .collect();
        let details = if wrong.is_empty() {
            let all: usize = apps.iter().map(|(_, replicas)| replicas).sum();
            let policies = history.bound_by().len();
            format!("{all} of {all} ready, each named its policy ({policies} policies)")
        } else {
            wrong.join("; ")
        };
        self.report.check(Point::NoPodIsLost, wrong.is_empty(), details);
        let twice: Vec<String> = history.bound_twice.iter().cloned().collect();
        let details = if twice.is_empty() {
            "none".to_owned()
        } else {
            twice.join(", ")
        };
        self.report.check(Point::NoPodIsBoundTwice, twice.is_empty(), details);
    }
}

/// Waits until the load tests have enough new responses, or one has failed. Returns the number of all responses.
async fn until_answered(loads: &[LoadTest]) -> u64 {
    let started = Instant::now();
    let answered = || -> u64 {
        loads
            .iter()
            .map(|load| load.errors.answered.load(Ordering::Relaxed))
            .sum()
    };
    let failed = || loads.iter().any(|load| load.errors.failed.load(Ordering::Relaxed) > 0);
    let wanted = answered() + REQUESTS;
    while answered() < wanted && !failed() && started.elapsed() < STEP_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    answered()
}
