//! Simulates releases under traffic, with the controllers `deployment` and `replicaset`, a proxy that draws as the real one, and the
//! delays of its reports and marks.
use deployment::Deployment;
use replicaset::ReplicaSet;
use rollout_model::{ANSWERS, Answers, Mark, Samples, Trial};
use sampan_sdk::{
    controller::{Controller, FakeSnapshot, Key, Object, Plan, Query, Snapshot},
    serde_json::{Value, json},
};

const START_MS: u64 = 1_772_366_400_000;

/// The interval of the controller's looks. Counts reach it a step later, and its marks reach the proxy after half a step.
const STEP_MS: u64 = 100;

/// The chance that a request fails, by whether its pod is new and by the milliseconds since the release.
type Failing = fn(bool, u64) -> f64;

struct World {
    state: FakeSnapshot,
    dice: u64,
    now_ms: u64,
    released_ms: u64,
    requests_per_second: u64,
    failing: Failing,
    /// The chance in thousandths with which the proxy draws a new pod.
    permille: u16,
    counted: Samples,
    /// The requests that new pods have failed.
    cost: u64,
    /// The leader gets no reports at these times since the release.
    silence: std::ops::Range<u64>,
    new_pods_refuse_until: u64,
    /// Until then the proxy avoids the new pods, as on a silent node.
    new_pods_away_until: u64,
    /// The images whose pods crash.
    crashing: &'static [&'static str],
}

fn key() -> Key {
    Key::new("deployments.apps", "default", "web")
}

fn image_of(pod: &Object) -> &str {
    pod.spec()["containers"][0]["image"].as_str().unwrap_or_default()
}

impl World {
    /// Returns a Deployment at rest, with the image `old`.
    fn new(replicas: u64, strategy: &Value) -> Self {
        let template =
            json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "old"}]}});
        let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": {"name": "web", "namespace": "default", "uid": "d", "generation": 1},
            "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "strategy": strategy, "template": template}});
        let mut world = World {
            state: FakeSnapshot::new(vec![Object::new(key(), 1, deployment)]),
            dice: 0,
            now_ms: START_MS,
            released_ms: START_MS,
            requests_per_second: 0,
            failing: |_, _| 0.0,
            permille: 0,
            counted: Samples::default(),
            cost: 0,
            silence: 0..0,
            new_pods_refuse_until: 0,
            new_pods_away_until: 0,
            crashing: &[],
        };
        world.settle();
        world
    }

    fn under_traffic(seed: u64, replicas: u64, failing: Failing) -> Self {
        World {
            dice: seed,
            requests_per_second: 50,
            failing,
            ..World::new(replicas, &json!({}))
        }
    }

    /// Adds an Ingress with its Service, a node that reports, and one that is away.
    fn expose(&mut self) {
        let node = |name: &str, ready: &str| json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        let mut plan = Plan::default();
        plan.create("nodes", "", node("here", "True"));
        plan.create("nodes", "", node("away", "Unknown"));
        plan.create(
            "services",
            "default",
            json!({"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}}}),
        );
        plan.create(
            "ingresses.networking.k8s.io",
            "default",
            json!({"metadata": {"name": "web"}}),
        );
        self.state.apply(&plan);
    }

    /// Returns true with a chance, by SplitMix64.
    fn happens(&mut self, chance: f64) -> bool {
        self.dice = self.dice.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.dice ^ (self.dice >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) as f64) < chance * u64::MAX as f64
    }

    fn deployment(&self) -> Object {
        self.state.get(&key()).expect("the deployment is there")
    }

    fn patch(&mut self, patch: Value) {
        let mut plan = Plan::default();
        plan.patch(&self.deployment(), patch);
        self.state.apply(&plan);
        self.settle();
    }

    fn set_image(&mut self, image: &str) {
        self.released_ms = self.now_ms;
        self.counted = Samples::default();
        self.patch(json!({"spec": {"template": {"spec": {"containers": [{"name": "c", "image": image}]}}}}));
    }

    fn pods(&self, image: &str) -> usize {
        let pods = self.state.list(&Query::all("pods"));
        pods.iter().filter(|pod| image_of(pod) == image).count()
    }

    fn reason(&self, condition: &str) -> String {
        let deployment = self.deployment();
        let reason = deployment.condition(condition).and_then(|one| one["reason"].as_str());
        reason.unwrap_or_default().to_owned()
    }

    fn sets(&self) -> Vec<Object> {
        let owned = Query {
            owner: Some("d".to_owned()),
            ..Query::all("replicasets.apps")
        };
        self.state.list(&owned)
    }

    /// Lets the controllers and the node act until the Deployment's controller has nothing to write.
    fn settle(&mut self) {
        for _ in 0..100 {
            let plan = Deployment
                .reconcile(&key(), &self.state, self.now_ms)
                .expect("it does not fail");
            if plan.writes.is_empty() {
                return;
            }
            self.state.apply(&plan);
            self.run_pods();
            self.run_pods();
        }
        panic!("the controller never stops writing");
    }

    fn run_pods(&mut self) {
        for set in self.sets() {
            let plan = ReplicaSet.reconcile(&set.key, &self.state, self.now_ms);
            self.state.apply(&plan.expect("it does not fail"));
        }

        let mut plan = Plan::default();
        for pod in self.state.list(&Query::all("pods")) {
            let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": "2026-03-01T12:00:00Z"});
            let crash = json!({"name": "c", "lastState": {"terminated": {"exitCode": 3, "reason": "Error"}}});
            let containers = Vec::from_iter(self.crashing.contains(&image_of(&pod)).then_some(crash));
            plan.patch_status(
                &pod,
                json!({"phase": "Running", "conditions": [ready], "containerStatuses": containers}),
            );
        }
        self.state.apply(&plan);
    }

    fn send_requests(&mut self, ms: u64) {
        let age = self.now_ms - self.released_ms;
        for _ in 0..ms * self.requests_per_second / 100 {
            if !self.happens(0.1) {
                continue;
            }
            let is_new = self.happens(f64::from(self.permille) / 1000.0);
            let fails = self.happens((self.failing)(is_new, age));
            let sample = self.counted.0.entry(self.permille).or_default();
            let counts = if is_new { &mut sample.new } else { &mut sample.old };
            match (is_new && age < self.new_pods_refuse_until, fails) {
                (true, _) => counts.refused += 1,
                (false, true) => counts.failed += 1,
                (false, false) => counts.succeeded += 1,
            }
            self.cost += u64::from(is_new && fails);
        }
    }

    fn step(&mut self) {
        let trial_of = |set: Object| Some((Trial::read(|key| set.labels().get(key)?.as_str())?, set));
        let Some((trial, set)) = self.sets().into_iter().find_map(trial_of) else {
            self.now_ms += STEP_MS;
            return self.settle();
        };

        let is_silent = self.silence.contains(&(self.now_ms - self.released_ms));
        let answers = Answers {
            id: trial.id,
            samples: if is_silent {
                Samples::default()
            } else {
                self.counted.clone()
            },
            watching_nodes: u64::from(!is_silent),
            has_read_log: false,
        };
        let name = format!("{}/{ANSWERS}", set.name());
        let mut plan = Plan::default();
        plan.delete(&Object::new(
            Key::new("replicasets.apps", "default", &name),
            0,
            Value::Null,
        ));
        plan.create(
            "replicasets.apps",
            "default",
            json!({"metadata": {"name": name}, ANSWERS: answers}),
        );
        self.state.apply(&plan);

        let count = |set: &Object| usize::try_from(set.spec()["replicas"].as_u64().unwrap_or(0)).expect("small");
        let all: usize = self.sets().iter().map(count).sum();
        self.send_requests(STEP_MS / 2);
        let is_away = self.now_ms - self.released_ms < self.new_pods_away_until;
        self.permille = Mark::permille(trial.percent, if is_away { 0 } else { count(&set) }, all - count(&set));
        self.send_requests(STEP_MS / 2);

        self.now_ms += STEP_MS;
        self.settle();
    }

    fn wait(&mut self, ms: u64) {
        (0..ms / STEP_MS).for_each(|_| self.step());
    }

    /// Releases the image `new`. Returns the reason for which it was stopped, or an empty text, and the length of its trial.
    fn release(&mut self) -> (String, u64) {
        self.set_image("new");
        while self.reason("Trial") == "Running" {
            self.step();
            assert!(self.now_ms - self.released_ms < 100_000, "the trial does not end");
        }
        let verdict = (self.reason("Trial"), self.now_ms - self.released_ms);
        self.step();
        verdict
    }
}

/// Returns the cost, the verdict and the length of many releases, for one, two and four replicas in turn.
fn releases(count: u64, failing: Failing) -> Vec<(u64, String, u64)> {
    let one = |seed: u64| {
        let mut world = World::under_traffic(seed << 32, 1 << (seed % 3), failing);
        let (reason, ms) = world.release();
        (world.cost, reason, ms)
    };
    (0..count).map(one).collect()
}

fn stopped(releases: &[(u64, String, u64)]) -> usize {
    releases.iter().filter(|(_, reason, _)| !reason.is_empty()).count()
}

#[test]
fn a_release_that_always_fails_costs_at_most_ten_requests() {
    let all = releases(100, |is_new, _| if is_new { 1.0 } else { 0.01 });
    let costs = Vec::from_iter(all.iter().map(|(cost, ..)| *cost));
    let most = costs.iter().max().unwrap();
    println!(
        "always failing: {} of 100 stopped; failed requests: {} in all, at most {most}",
        stopped(&all),
        costs.iter().sum::<u64>()
    );
    assert!(stopped(&all) == 100 && *most <= 10);
}

#[test]
fn a_release_that_fails_a_fifth_is_stopped() {
    let all = releases(100, |is_new, _| if is_new { 0.2 } else { 0.01 });
    println!("failing a fifth: {} of 100 stopped", stopped(&all));
    assert!(stopped(&all) >= 95);
}

#[test]
fn no_good_release_is_stopped() {
    let all = releases(200, |_, _| 0.01);
    let longest = all.iter().map(|(.., ms)| *ms).max().unwrap();
    println!(
        "good: {} of 200 stopped; the longest trial took {longest} ms",
        stopped(&all)
    );
    assert!(stopped(&all) == 0 && longest <= 15_000);
}

#[test]
fn neither_an_outage_nor_provoked_errors_stop_a_release() {
    let outage_at_the_larger_share: Failing = |_, age| if age > 2500 { 1.0 } else { 0.0 };
    for failing in [outage_at_the_larger_share, |_, _| 0.3] {
        assert_eq!(stopped(&releases(12, failing)), 0);
    }

    let fixes = releases(6, |is_new, _| if is_new { 0.0 } else { 1.0 });
    assert!(
        fixes.iter().all(|(_, reason, ms)| reason.is_empty() && *ms < 6000),
        "{fixes:?}"
    );
}

#[test]
fn missing_reports_neither_stop_a_good_release_nor_pass_a_bad_one() {
    let bad: Failing = |is_new, _| if is_new { 0.5 } else { 0.0 };
    for (failing, expected) in [(bad, "RequestsFail"), (|_, _| 0.01, "")] {
        let mut world = World::under_traffic(1, 2, failing);
        world.silence = 500..12_000;
        assert_eq!(world.release().0, expected);
    }
}

#[test]
fn late_reports_are_not_taken_for_a_lack_of_traffic() {
    let mut busy = World::under_traffic(1, 2, |is_new, _| if is_new { 1.0 } else { 0.0 });
    busy.expose();
    busy.silence = 0..20_000;
    assert_eq!(busy.release().0, "RequestsFail");

    for (silence, length) in [(0, 1500), (u64::MAX, 30_000)] {
        let mut quiet = World::new(2, &json!({}));
        quiet.expose();
        quiet.silence = 0..silence;
        assert_eq!(quiet.release(), (String::new(), length));
    }
}

#[test]
fn pods_that_get_no_requests_do_not_pass_before_the_loss_of_their_node_is_noticed() {
    for patience in ["10", "2"] {
        let mut world = World::under_traffic(1, 2, |is_new, _| if is_new { 1.0 } else { 0.0 });
        world.patch(json!({"metadata": {"annotations": {"rollout.sampan.dev/patience-seconds": patience}}}));
        world.new_pods_away_until = 60_000;
        assert_eq!(world.release().0, "RequestsFail", "{patience}");
    }
}

#[test]
fn a_program_may_listen_late_but_must_listen() {
    for (until, expected) in [(20_000, ""), (u64::MAX, "NotListening")] {
        let mut world = World::under_traffic(1, 2, |_, _| 0.0);
        world.new_pods_refuse_until = until;
        let (reason, ms) = world.release();
        assert!(reason == expected && ms > 20_000, "{reason} after {ms} ms");
    }
}

#[test]
fn without_traffic_a_trial_takes_less_than_two_seconds() {
    for strategy in [
        json!({}),
        json!({"type": "Recreate"}),
        json!({"rollingUpdate": {"maxSurge": 0}}),
    ] {
        for replicas in [1, 4] {
            let mut world = World::new(replicas, &strategy);
            assert_eq!(world.release(), (String::new(), 1500), "{strategy}");
            assert_eq!(world.reason("Progressing"), "NewReplicaSetAvailable");
            assert_eq!((world.pods("old"), world.pods("new") as u64), (0, replicas));
        }
    }
}

#[test]
fn a_stopped_release_leaves_the_spec_and_follows_scaling_until_it_is_promoted() {
    for strategy in [
        json!({}),
        json!({"rollingUpdate": {"maxSurge": 0}}),
        json!({"rollingUpdate": {"maxSurge": "100%"}}),
    ] {
        let mut world = World::new(4, &strategy);
        world.crashing = &["new"];
        assert_eq!(world.release().0, "Crashed");
        world.wait(1000);

        for replicas in [4, 7, 0, 2] {
            world.patch(json!({"spec": {"replicas": replicas}}));
            assert_eq!((world.pods("old"), world.pods("new")), (replicas, 0), "{strategy}");
            assert_eq!(world.reason("Progressing"), "ProgressDeadlineExceeded");
        }
        assert_eq!(
            world.deployment().spec()["template"]["spec"]["containers"][0]["image"],
            "new"
        );

        let promotion = |revision: &str| json!({"metadata": {"annotations": {rollout_model::PROMOTE: revision}}});
        world.patch(promotion("1"));
        assert_eq!(world.pods("new"), 0);
        world.patch(promotion("2"));
        assert_eq!((world.pods("old"), world.pods("new")), (0, 2));
        assert_eq!(world.reason("Progressing"), "NewReplicaSetAvailable");
        assert_eq!(world.deployment().annotation(rollout_model::PROMOTE), None);
    }
}

#[test]
fn a_rollback_is_complete_at_once_and_a_template_that_returns_starts_afresh() {
    let mut world = World::new(4, &json!({}));
    world.crashing = &["new"];
    world.release();
    world.set_image("old");
    assert_eq!(
        (world.reason("Progressing"), world.pods("new")),
        ("NewReplicaSetAvailable".to_owned(), 0)
    );

    world.crashing = &[];
    assert_eq!(world.release(), (String::new(), 1500));
}

#[test]
fn a_template_that_replaces_one_on_trial_keeps_the_proven_pods() {
    let mut world = World::new(4, &json!({}));
    world.set_image("between");
    world.set_image("new");
    assert_eq!(["old", "between", "new"].map(|image| world.pods(image)), [4, 0, 1]);

    world.patch(json!({"spec": {"replicas": 8}}));
    assert_eq!((world.pods("old"), &*world.reason("Trial")), (8, "Running"));
}

#[test]
fn a_crash_is_no_verdict_while_the_old_pods_crash_too() {
    let mut world = World::new(2, &json!({}));
    world.crashing = &["old", "new"];
    world.set_image("new");
    world.wait(3000);
    assert_eq!((world.pods("old"), &*world.reason("Trial")), (2, "Running"));

    world.crashing = &[];
    world.run_pods();
    world.wait(2000);
    assert_eq!(world.pods("new"), 2);
}

#[test]
fn without_old_pods_a_crash_is_reported_until_it_ends() {
    let mut world = World::new(1, &json!({"type": "Recreate"}));
    world.crashing = &["new"];
    assert_eq!(world.release().0, "Crashing");
    assert_eq!(
        (world.pods("new"), &*world.reason("Progressing")),
        (1, "ProgressDeadlineExceeded")
    );
    assert!(world.deployment().status()["availableReplicas"].is_null());

    world.crashing = &[];
    world.run_pods();
    world.wait(2000);
    assert_eq!(world.reason("Progressing"), "NewReplicaSetAvailable");
}

#[test]
fn an_annotation_turns_the_trial_off() {
    let mut world = World::new(2, &json!({}));
    world.patch(json!({"metadata": {"annotations": {rollout_model::JUDGE: "false"}}}));
    assert_eq!((world.release(), world.pods("new")), ((String::new(), 0), 2));
}
