//! Tests of the worker against a hub and a member that are maps of paths.
mod removal;
mod requests;

use crate::{api::Api, clock, member::MemberCluster, work, worker::Worker};
use base64::{Engine, prelude::*};
use federation_model::{FINALIZER, HUB, token_path};
use sampan_image_http::{Host, Request, Response};
use serde_json::{Value, json};
use std::{
    cell::RefCell,
    collections::BTreeMap,
    path::PathBuf,
    rc::Rc,
    time::{Duration, Instant},
};

const MAP: &str = "member/api/v1/namespaces/shop/configmaps/settings";

/// The method, URL and body of a request.
type Write = (&'static str, String, Value);

#[derive(Clone, Default)]
struct Clusters {
    /// The responses to GET and POST, by URLs without scheme and query.
    objects: Rc<RefCell<BTreeMap<String, Value>>>,
    writes: Rc<RefCell<Vec<Write>>>,
}

impl Host for Clusters {
    fn send(&mut self, request: &Request<'_>, _: &mut dyn FnMut()) -> Result<Response, String> {
        let url = request.url.split('?').next().unwrap().to_owned();
        let mut answer = self.objects.borrow().get(&url).cloned();
        if let Some(body) = request.body {
            let body: Value = serde_json::from_slice(body).unwrap();
            answer = answer.or(Some(body.clone()));
            self.writes.borrow_mut().push((request.method, url, body));
        }
        Ok(Response {
            status: if answer.is_some() { 200 } else { 404 },
            body: answer.unwrap_or_default().to_string().into_bytes(),
            ..Response::default()
        })
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn sleep(&mut self, _: Duration) {}
}

impl Clusters {
    /// `owner` is the label of the member's ConfigMap, if that exists.
    fn new(owner: Option<&str>) -> Self {
        let clusters = Clusters::default();
        clusters.put(
            "member/api/v1",
            json!({"resources": [{"name": "configmaps", "kind": "ConfigMap"}]}),
        );
        if let Some(owner) = owner {
            clusters.put(MAP, json!({"metadata": {"uid": "7", "labels": {HUB: owner}}}));
        }
        clusters
    }

    fn put(&self, url: &str, object: Value) {
        self.objects.borrow_mut().insert(url.to_owned(), object);
    }

    fn apis(&self, token: PathBuf) -> (Api<Self>, MemberCluster<Self>) {
        let api = |name: &str| Api::new(self.clone(), vec![name.to_owned()], token.clone(), Duration::ZERO);
        (api("hub"), MemberCluster::new(api("member"), "ours".to_owned()))
    }

    /// Carries out the last of the Works, and returns the writes.
    fn sync(&self, works: &[Value]) -> Vec<Write> {
        let (mut hub, mut member) = self.apis(PathBuf::new());
        work::sync(works.last().unwrap(), &Vec::from_iter(works), &mut hub, &mut member).unwrap();
        self.writes.take()
    }
}

fn work(name: &str, value: &str) -> Value {
    let metadata = json!({"name": "settings", "namespace": "shop"});
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"key": value}});
    json!({"metadata": {"name": name, "generation": 1, "finalizers": [FINALIZER]}, "spec": {"manifests": [map]}})
}

fn deleted(mut work: Value) -> Value {
    work["metadata"]["deletionTimestamp"] = json!("2026-03-01T12:00:00Z");
    work["status"] = work["spec"].clone();
    work
}

#[test]
fn an_object_is_recorded_before_it_is_created_and_each_write_has_a_precondition() {
    let writes = Clusters::new(None).sync(&[work("a", "1")]);
    assert_eq!(
        writes[0].2["status"]["manifests"].as_array().unwrap().len(),
        1,
        "{writes:?}"
    );
    assert_eq!(
        (&*writes[1].1, &writes[1].2["metadata"]["resourceVersion"]),
        (MAP, &json!("1"))
    );
    let writes = Clusters::new(Some("ours")).sync(&[work("a", "1")]);
    assert_eq!(writes[1].2["metadata"]["uid"], "7");
    let writes = Clusters::new(Some("ours")).sync(&[deleted(work("a", "1"))]);
    assert_eq!(
        (writes[0].0, &writes[0].2["preconditions"]["uid"]),
        ("DELETE", &json!("7"))
    );
    assert_eq!(writes[1].2["metadata"]["finalizers"], json!([]));
}

#[test]
fn objects_of_others_are_neither_changed_nor_deleted() {
    let cases = [
        ("theirs", vec![work("a", "1")], json!("NameTaken")),
        ("theirs", vec![deleted(work("a", "1"))], Value::Null),
        ("ours", vec![work("a", "1"), work("b", "2")], json!("PolicyConflict")),
        ("ours", vec![work("a", "1"), deleted(work("b", "1"))], Value::Null),
    ];
    for (owner, works, reason) in cases {
        let writes = Clusters::new(Some(owner)).sync(&works);
        assert!(writes.len() == 1 && writes[0].1.starts_with("hub/"), "{writes:?}");
        assert_eq!(writes[0].2["status"]["conditions"][0]["reason"], reason);
    }
}

#[test]
fn a_retained_copy_yields_to_another_work_and_an_optional_one_to_the_member() {
    let listing = |list: &str| {
        let mut work = work("a", "1");
        work["spec"]["objects"][list] = json!(["ConfigMap/settings"]);
        work
    };
    for works in [
        [listing("retained"), work("b", "2")],
        [work("b", "2"), listing("retained")],
    ] {
        assert_eq!(Clusters::new(Some("ours")).sync(&works)[1].2["data"]["key"], "2");
    }
    let writes = Clusters::new(Some("theirs")).sync(&[listing("optional")]);
    assert_eq!(writes.len(), 1);
    assert_eq!(writes[0].2["status"]["conditions"][0]["reason"], "Applied");
}

#[test]
fn a_token_is_renewed_after_a_third_of_its_time() {
    let file = std::env::temp_dir().join(format!("federation-token-{}", std::process::id()));
    for (age, is_due) in [(100, false), (1100, true)] {
        let issued_at = clock::now_seconds() - age;
        let claims = json!({"iat": issued_at, "exp": issued_at + 3000}).to_string();
        std::fs::write(&file, format!("a.{}.c", BASE64_URL_SAFE_NO_PAD.encode(claims))).unwrap();
        let clusters = Clusters::default();
        let works = format!("hub{}", work::collection());
        for url in [
            "member/api",
            &works,
            "hub/apis/federation.sampan/v1/managedclusters/east",
        ] {
            clusters.put(url, json!({}));
        }
        clusters.put(
            &format!("member{}", token_path("ours")),
            json!({"status": {"token": "new"}}),
        );
        let (hub, member) = clusters.apis(file.clone());
        Worker::new("east".to_owned(), hub, member, Duration::from_secs(1)).step();
        std::fs::remove_file(&file).unwrap();
        let secret = json!({"data": {"token": BASE64_STANDARD.encode("new")}});
        assert_eq!(clusters.writes.take().iter().any(|write| write.2 == secret), is_due);
    }
}
