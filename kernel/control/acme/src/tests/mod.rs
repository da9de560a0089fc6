//! Tests of the decisions, on states that the steps of orders have written.
mod demands;
mod hosts;
mod renewals;
mod seeded;

use crate::{
    demand::Demands,
    failure::{Causes, Failure},
    limits::Request,
    progress::{self, Order},
    record::{Hosts, Issued, Record, certificate_digest},
    review::{Circumstances, Job, Review, Task},
    settings::Settings,
    step, stored,
};
use jiff::Timestamp;
use sampan_api::{Key, Object, Operation, Plan, Write, acme::LETS_ENCRYPT, ingress_references::INGRESSES, kinds};
use sampan_state::{Snapshot, features};
use serde_json::{Value, json};
use std::{collections::BTreeSet, time::Duration};

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// A state with a clock. Nothing here opens a connection: the directory only selects the limits.
struct Cluster {
    state: Snapshot,
    now: Timestamp,
    settings: Settings,
}

fn secret(namespace: &str, name: &str) -> Key {
    Key::new("secrets", namespace, name)
}

/// Returns an Ingress with a rule for each host.
fn ingress(namespace: &str, name: &str, secret: &str, hosts: &[&str]) -> Value {
    let rules = Vec::from_iter(hosts.iter().map(|host| json!({"host": host})));
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"namespace": namespace, "name": name},
        "spec": {"rules": rules, "tls": [{"secretName": secret, "hosts": hosts}]}})
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Cluster {
            state: Snapshot::default(),
            now: Timestamp::from_second(1_800_000_000).unwrap(),
            settings: Settings {
                directory: LETS_ENCRYPT.to_owned(),
                ..Settings::default()
            },
        };
        let object = Object::new(kinds::of_resource(features::RESOURCE).unwrap(), "", features::NAME);
        let create = Operation::Create(object.with_field("status", &json!({"level": features::LEVEL})));
        cluster.commit(vec![Write::new(features::key(), create)]);
        for name in ["kube-system", "shop", "blog", "edge"] {
            cluster.put(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}));
        }
        cluster
    }

    fn commit(&mut self, writes: Vec<Write>) {
        self.state = self
            .state
            .after(&Plan::from(writes), self.now.as_millisecond().cast_unsigned())
            .unwrap();
    }

    fn put(&mut self, object: &Value) {
        let object = Object::from_value(object).unwrap();
        let resource = match object.kind_info() {
            Ok(kind) => kind.resource.to_owned(),
            Err(_) => format!(
                "{}.{}",
                plural(&object.kind),
                object.api_version.split('/').next().unwrap()
            ),
        };
        let key = Key::new(&resource, &object.metadata.namespace, &object.metadata.name);
        self.now += Duration::from_secs(1);
        self.commit(vec![stored::put(key, object, &self.state)]);
    }

    fn define(&mut self, group: &str, kind: &str, scope: &str) {
        let plural = plural(kind);
        let version = json!({"name": "v1", "served": true, "storage": true});
        self.put(&json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{group}")},
            "spec": {"group": group, "scope": scope, "versions": [version],
                "names": {"kind": kind, "plural": plural, "singular": kind.to_lowercase(), "listKind": format!("{kind}List")}}}));
    }

    fn delete(&mut self, key: Key) {
        if self.state.get(&key).is_some() {
            self.commit(vec![stored::deletion(key)]);
        }
    }

    fn delete_ingress(&mut self, namespace: &str, name: &str) {
        self.delete(Key::new(INGRESSES, namespace, name));
    }

    fn review(&mut self) -> Review {
        let at = Circumstances {
            settings: &self.settings,
            state: &self.state,
            now: self.now,
            busy: &BTreeSet::new(),
            account_problem: None,
        };
        let mut review = Review::of(&at).unwrap();
        for write in std::mem::take(&mut review.writes) {
            self.commit(vec![write]);
        }
        for order in &review.abandoned {
            self.commit(progress::abandon(order, &self.state, self.now).unwrap());
        }
        review
    }

    fn due_orders(&mut self) -> Vec<(Key, Request)> {
        let orders = self.review().due.into_iter().filter_map(|due| match due.task {
            Task::Order(job) => Some((due.secret, job.request)),
            Task::Ask(_) | Task::Check { .. } => None,
        });
        orders.collect()
    }

    /// Returns each Secret that is wanted, with its hosts.
    fn wanted(&self) -> Vec<String> {
        let all = Demands::of(&self.state).wanted.into_iter();
        all.map(|(key, one)| {
            format!(
                "{}/{}: {}",
                key.namespace,
                key.name,
                Vec::from_iter(one.hosts).join(" ")
            )
        })
        .collect()
    }

    fn warnings(&mut self) -> String {
        let all = self.review().warnings.into_iter();
        all.map(|(about, reason, message)| format!("{}/{} {reason}: {message}\n", about.namespace, about.name))
            .collect()
    }

    fn begin(&mut self, secret: &Key, request: &Request) -> Result<Order, Failure> {
        let order = Order {
            secret_name: secret.name.to_string(),
            request: request.clone(),
            private_key: "key".to_owned(),
            url: None,
            begun: self.now,
            was_missing: self.state.get(secret).is_none(),
        };
        self.commit(progress::begin(&order, &self.state, self.now)?);
        Ok(order)
    }

    fn place(&mut self, order: &mut Order, url: String) {
        order.url = Some(url);
        self.commit(vec![order.store(&self.state).unwrap()]);
    }

    fn complete(&mut self, order: &Order) -> Result<(), Failure> {
        let pem = format!("certificate {}", self.state.revision());
        let life = self.now..self.now + 90 * DAY;
        let issued = Issued {
            directory: order.request.directory.clone(),
            hosts: order.request.hosts.clone(),
            digest: certificate_digest(&pem),
            id: "key.serial".to_owned(),
            not_after: life.end,
            renew_at: step::default_renewal(&life),
            ask_at: self.now,
        };
        self.commit(progress::complete(
            order,
            &pem,
            issued,
            &self.settings,
            &self.state,
            self.now,
        )?);
        Ok(())
    }

    fn fail(&mut self, secret: &Key, request: &Request, failure: &Failure) {
        let writes = progress::fail(secret, &request.hosts, failure, &self.settings, &self.state, self.now);
        self.commit(writes.unwrap());
    }

    /// Completes the orders that are due and allowed, and returns the hosts of each.
    fn issue(&mut self) -> Vec<String> {
        let mut issued = Vec::new();
        for (secret, request) in self.due_orders() {
            match self.begin(&secret, &request) {
                Ok(order) => {
                    self.complete(&order).unwrap();
                    issued.push(Vec::from_iter(request.hosts).join(" "));
                }
                Err(failure) => self.fail(&secret, &request, &failure),
            }
        }
        issued
    }

    fn record(&self, namespace: &str, name: &str) -> Record {
        Record::of(&secret(namespace, name), &self.state)
    }
}

fn plural(kind: &str) -> String {
    kind.to_lowercase() + if kind.ends_with('s') { "es" } else { "s" }
}
