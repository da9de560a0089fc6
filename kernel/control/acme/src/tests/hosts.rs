//! Hosts that fail, and certificates that come back or move to another Secret.
use super::*;
use crate::record::Phase;

const NONE: [&str; 0] = [];

impl Cluster {
    /// Runs the tasks that are due while these hosts fail, and returns the hosts of each order that the authority gets.
    fn settle(&mut self, dead: &[&str], is_refused: bool) -> Vec<String> {
        let mut orders = Vec::new();
        let causes_among = |hosts: &Hosts| {
            let failing = hosts.iter().filter(|host| dead.contains(&host.as_str()));
            Causes::from_iter(failing.map(|host| (host.clone(), format!("{host} is dead"))))
        };
        for _ in 0..5 {
            let Some(due) = self.review().due.pop() else { break };
            match due.task {
                Task::Ask(_) => break,
                Task::Check { hosts, .. } => {
                    let causes = causes_among(&hosts);
                    let writes = progress::checked(&due.secret, &hosts, &causes, &self.settings, &self.state, self.now);
                    self.commit(writes.unwrap());
                }
                Task::Order(Job { request, .. }) => {
                    let causes = causes_among(&request.hosts);
                    if causes.is_empty() || is_refused {
                        let mut order = self.begin(&due.secret, &request).unwrap();
                        self.place(&mut order, "url".to_owned());
                        orders.push(Vec::from_iter(request.hosts.clone()).join(" "));
                        if causes.is_empty() {
                            self.complete(&order).unwrap();
                            continue;
                        }
                    }
                    self.fail(&due.secret, &request, &Failure::Unproven { causes, is_refused });
                }
            }
        }
        orders
    }
}

fn wanting(hosts: &[&str]) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.put(&ingress("shop", "web", "tls", hosts));
    cluster
}

#[test]
fn a_dead_host_is_left_out_until_it_passes() {
    let mut cluster = wanting(&["a.test", "dead.test"]);
    assert_eq!(cluster.settle(&["dead.test"], false), ["a.test"]);
    assert!(cluster.warnings().contains("no certificate for dead.test"));

    cluster.put(&ingress("shop", "more", "tls", &["b.test"]));
    assert_eq!(cluster.settle(&["dead.test"], false), ["a.test b.test"]);
    assert!(!cluster.warnings().contains("shop/more"));
    cluster.now += HOUR;
    assert_eq!(cluster.settle(&["dead.test"], false), NONE);

    cluster.now += HOUR;
    assert_eq!(cluster.settle(&[], false), ["a.test b.test dead.test"]);
    assert_eq!(cluster.warnings(), "");
}

#[test]
fn a_host_that_the_authority_refuses_is_left_out_for_a_while() {
    let mut cluster = wanting(&["a.test", "dead.test"]);
    assert_eq!(cluster.settle(&["dead.test"], true), ["a.test dead.test", "a.test"]);

    cluster.now += HOUR;
    assert_eq!(cluster.settle(&["dead.test"], true), ["a.test dead.test"]);
    cluster.now += HOUR;
    assert_eq!(cluster.settle(&[], true), ["a.test dead.test"]);
    assert_eq!(cluster.warnings(), "");
}

#[test]
fn a_renewal_waits_for_a_host_but_not_until_the_end() {
    for (dead, renewed) in [(&[][..], "a.test b.test"), (&["b.test"], "a.test")] {
        let mut cluster = wanting(&["a.test", "b.test"]);
        cluster.issue();
        for days in [61, 13] {
            cluster.now += days * DAY;
            assert_eq!(cluster.settle(&["b.test"], false), NONE);
            assert_eq!(cluster.record("shop", "tls").phase, Phase::RenewalFailed);
        }

        cluster.now += 2 * DAY;
        assert_eq!(cluster.settle(dead, false), [renewed]);
    }
}

#[test]
fn a_new_host_waits_an_hour_for_one_that_the_certificate_has() {
    let mut cluster = wanting(&["a.test"]);
    cluster.issue();
    cluster.put(&ingress("shop", "more", "tls", &["b.test"]));
    assert_eq!(cluster.settle(&["a.test"], false), NONE);

    cluster.now += HOUR;
    assert_eq!(cluster.settle(&["a.test"], false), ["b.test"]);
}

#[test]
fn an_earlier_certificate_that_comes_back_is_renewed() {
    let mut cluster = wanting(&["a.test"]);
    let key = secret("shop", "tls");
    let expiry = |cluster: &mut Cluster| {
        cluster.review();
        Record::stored(&key, &cluster.state).issued.map(|one| one.not_after)
    };
    cluster.issue();
    let first = expiry(&mut cluster);
    let mut old = cluster.state.get(&key).unwrap().to_value();
    old["metadata"] = json!({"namespace": "shop", "name": "tls"});

    cluster.delete(key.clone());
    assert_eq!(expiry(&mut cluster), None);
    cluster.now += 30 * DAY;
    assert_eq!(cluster.issue(), ["a.test"]);

    // The next order has begun when the Secret comes back.
    cluster.delete(key.clone());
    let (_, request) = cluster.due_orders().remove(0);
    let mut order = cluster.begin(&key, &request).unwrap();
    cluster.place(&mut order, "url".to_owned());
    cluster.put(&old);
    assert!(matches!(cluster.complete(&order), Err(Failure::Outdated)));
    assert_eq!(cluster.issue(), NONE);
    assert_eq!(expiry(&mut cluster), first);
    cluster.now += 31 * DAY;
    assert_eq!(cluster.issue(), ["a.test"]);
}

#[test]
fn a_renamed_secret_gets_a_copy_and_a_deleted_one_a_new_key() {
    let mut cluster = wanting(&["a.test"]);
    cluster.issue();
    cluster.put(&ingress("shop", "web", "new", &["a.test"]));
    assert_eq!([cluster.issue(), cluster.issue()], [NONE, NONE]);
    assert_eq!(cluster.record("shop", "new").phase, Phase::Ready);

    cluster.delete(secret("shop", "new"));
    assert_eq!(cluster.issue(), ["a.test"]);
}
