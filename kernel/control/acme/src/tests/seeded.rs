//! Runs restless tenants and a leader that dies between any two steps against a model of Let's Encrypt.
use super::*;
use crate::record::Phase;
use std::collections::BTreeMap;
use test_support::seeded::Random;

/// Enforces the published limits with its own arithmetic, and without the exemptions for renewals of a domain.
#[derive(Default)]
struct Model {
    /// The tokens that each bucket lacked at a time.
    buckets: BTreeMap<String, (f64, Timestamp)>,
    /// The outcome of each order: whether it is issued.
    orders: Vec<Option<bool>>,
    issued: BTreeSet<Hosts>,
}

impl Model {
    fn take(&mut self, name: String, tokens: f64, period: Duration, now: Timestamp) {
        let (used, at) = self.buckets.get(&name).copied().unwrap_or((0.0, now));
        let refilled = at.duration_until(now).as_secs_f64() * tokens / period.as_secs_f64();
        let used = (used - refilled).max(0.0) + 1.0;
        assert!(used <= tokens, "{name} is exceeded");
        self.buckets.insert(name, (used, now));
    }

    fn order(&mut self, now: Timestamp) -> String {
        self.take("account".to_owned(), 300.0, 3 * HOUR, now);
        self.orders.push(None);
        (self.orders.len() - 1).to_string()
    }

    /// Returns whether an order is issued. The first call decides that.
    fn validate(&mut self, order: &Order, passes: bool, now: Timestamp) -> bool {
        let number: usize = order.url.as_ref().unwrap().parse().unwrap();
        if let Some(outcome) = self.orders[number] {
            return outcome;
        }
        self.orders[number] = Some(passes);

        let hosts = &order.request.hosts;
        if !passes {
            hosts
                .iter()
                .for_each(|host| self.take(format!("failures of {host}"), 5.0, HOUR, now));
            return false;
        }
        self.take(format!("{hosts:?}"), 5.0, 7 * DAY, now);
        if self.issued.insert(hosts.clone()) || !order.request.is_renewal {
            self.take("domain".to_owned(), 50.0, 7 * DAY, now);
        }
        true
    }
}

/// Makes one attempt as `order.rs` does. Each early return is the death of the leader, which keeps nothing in memory.
fn attempt(cluster: &mut Cluster, model: &mut Model, key: &Key, request: &Request, mut fails: impl FnMut() -> bool) {
    let order = match Order::of(key, &cluster.state) {
        Some(order) => order,
        None => {
            let mut order = match cluster.begin(key, request) {
                Ok(order) => order,
                Err(failure) => return cluster.fail(key, request, &failure),
            };
            let url = model.order(cluster.now);
            if fails() {
                return;
            }
            cluster.place(&mut order, url);
            order
        }
    };
    if fails() {
        return cluster.fail(key, request, &Failure::Away("timeout".into()));
    }

    let is_issued = model.validate(&order, !fails() && !fails(), cluster.now);
    if fails() {
        return;
    }
    if is_issued {
        cluster.complete(&order).unwrap();
    } else {
        cluster.fail(key, request, &Failure::Refused("no answer".into()));
    }
}

fn change(cluster: &mut Cluster, random: &mut Random, names: u64) {
    let namespace = random.pick(&["shop", "blog"]);
    let name = format!("n{}", random.below(2));
    let host = format!("{namespace}{}.site.test", random.below(names));
    match random.below(4) {
        0 => cluster.delete(secret(namespace, &name)),
        1 => {
            cluster.delete(secret(namespace, &name));
            cluster.delete_ingress(namespace, &name);
        }
        _ => cluster.put(&ingress(namespace, &name, &name, &[&host])),
    }
}

#[test]
fn no_history_exceeds_a_limit_and_each_ends_with_all_certificates() {
    for (seed, names) in [(1, 1), (2, 2), (3, 1000), (4, 1000)] {
        let mut random = Random::new(seed);
        let mut cluster = Cluster::new();
        let mut model = Model::default();
        for _ in 0..400 {
            change(&mut cluster, &mut random, names);
            cluster.now += Duration::from_secs(random.pick(&[0, 1, 30, 120]));
            for (key, request) in cluster.due_orders() {
                attempt(&mut cluster, &mut model, &key, &request, || random.chance(1, 5));
            }
        }

        // Nothing changes or fails any more.
        let calm_until = cluster.now + 10 * DAY;
        while cluster.now < calm_until {
            for (key, request) in cluster.due_orders() {
                attempt(&mut cluster, &mut model, &key, &request, || false);
            }
            cluster.now += 6 * HOUR;
        }
        for key in cluster.review().demands.wanted.keys() {
            assert_eq!(
                Record::of(key, &cluster.state).phase,
                Phase::Ready,
                "seed {seed}: {key}"
            );
        }
    }
}

#[test]
fn a_certificate_that_was_issued_before_a_crash_is_not_ordered_again() {
    let mut cluster = Cluster::new();
    let mut model = Model::default();
    cluster.put(&ingress("shop", "web", "tls", &["a.test"]));

    for mut fails in [vec![true, false, false, false, false], vec![false; 5]] {
        let (key, request) = cluster.due_orders().remove(0);
        attempt(&mut cluster, &mut model, &key, &request, || fails.pop().unwrap());
    }
    assert!(cluster.state.get(&secret("shop", "tls")).is_some());
    assert_eq!(model.orders, [Some(true)]);
}
