//! Tests of the worker's loop against clusters that page, limit their responses and ask for pauses, in simulated time.
use super::*;
use federation_model::text;

const CLUSTER: &str = "hub/apis/federation.sampan/v1/managedclusters/east";
const MAX_RESPONSE: usize = 50_000;

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Value>,
    elapsed: Duration,
    /// URLs with this beginning get this status, and `Retry-After: 20`.
    refusals: Vec<(String, u16)>,
    urls: Vec<String>,
    largest_response: usize,
}

#[derive(Clone)]
struct Servers(Rc<RefCell<State>>, Instant);

impl State {
    fn answer(&mut self, request: &Request<'_>) -> Option<Value> {
        let (url, query) = request.url.split_once('?').unwrap_or((request.url, ""));
        if let Some(body) = request.body {
            let mut body: Value = serde_json::from_slice(body).unwrap();
            let object = self
                .objects
                .entry(url.trim_end_matches("/status").to_owned())
                .or_default();
            match body["status"].take() {
                Value::Object(fields) => fields
                    .into_iter()
                    .for_each(|(name, value)| object["status"][name] = value),
                _ => *object = body,
            }
            object["metadata"]["resourceVersion"] = json!(self.urls.len().to_string());
            return Some(object.clone());
        }
        let is_partial = request.headers.iter().any(|(_, value)| value.contains("as=Partial"));
        let form = |object: &Value| {
            if is_partial {
                json!({"metadata": object["metadata"]})
            } else {
                object.clone()
            }
        };
        if !["/works", "/pods", "/nodes"].iter().any(|list| url.ends_with(list)) {
            return self.objects.get(url).map(form);
        }
        let number = |name| {
            query
                .split('&')
                .find_map(|pair| pair.strip_prefix(name)?.parse::<usize>().ok())
        };
        let (start, limit) = (number("continue=").unwrap_or(0), number("limit=").unwrap_or(usize::MAX));
        let mut rest = self
            .objects
            .iter()
            .filter(|(path, _)| path.starts_with(url))
            .skip(start);
        let page: Value = rest.by_ref().take(limit).map(|(_, object)| form(object)).collect();
        Some(json!({"items": page, "metadata": {"continue": rest.next().map(|_| (start + limit).to_string())}}))
    }
}

impl Host for Servers {
    fn send(&mut self, request: &Request<'_>, _: &mut dyn FnMut()) -> Result<Response, String> {
        let mut state = self.0.borrow_mut();
        state.urls.push(request.url.to_owned());
        if let Some(&(_, status)) = state.refusals.iter().find(|(start, _)| request.url.starts_with(start)) {
            return Ok(Response {
                status,
                retry_after: Some(Duration::from_secs(20)),
                ..Response::default()
            });
        }
        if request.until_line {
            state.elapsed += request.timeout;
            return Err("timed out".to_owned());
        }
        let answer = state.answer(request);
        let status = if answer.is_some() { 200 } else { 404 };
        let body = answer.unwrap_or_default().to_string().into_bytes();
        state.largest_response = state.largest_response.max(body.len());
        if body.len() > MAX_RESPONSE {
            return Err("the response is larger than 8 MiB".to_owned());
        }
        Ok(Response {
            status,
            body,
            ..Response::default()
        })
    }

    fn now(&self) -> Instant {
        self.1 + self.0.borrow().elapsed
    }

    fn sleep(&mut self, time: Duration) {
        self.0.borrow_mut().elapsed += time;
    }
}

impl Servers {
    /// Returns clusters with `count` large Works and as many large pods, after ten seconds of their worker.
    fn start(count: usize) -> (Self, Worker<Self>) {
        let mut objects = Clusters::new(None).objects.take();
        let node = json!({"metadata": {"name": "a"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        objects.insert("member/api/v1/nodes/a".to_owned(), node);
        objects.extend(["member/api", CLUSTER].map(|url| (url.to_owned(), json!({}))));
        let filler = "a".repeat(MAX_RESPONSE / 10);
        for name in (0..count).map(|number| number.to_string()) {
            let mut work = work(&name, &filler);
            work["spec"]["manifests"][0]["metadata"]["name"] = json!(name);
            objects.insert(format!("hub{}/{name}", work::collection()), work);
            objects.insert(
                format!("member/api/v1/pods/{name}"),
                json!({"spec": {"nodeName": "a", "hostname": filler}}),
            );
        }
        let servers = Servers(Rc::default(), Instant::now());
        servers.0.borrow_mut().objects = objects;
        let period = Duration::from_secs(5);
        let api = |name: &str| Api::new(servers.clone(), vec![name.to_owned()], PathBuf::new(), period);
        let member = MemberCluster::new(api("member"), "ours".to_owned());
        let mut worker = Worker::new("east".to_owned(), api("hub"), member, period);
        servers.run(&mut worker, 10);
        (servers, worker)
    }

    /// Runs a worker for a time, and returns the member's status.
    fn run(&self, worker: &mut Worker<Self>, seconds: u64) -> Value {
        let end = self.now() + Duration::from_secs(seconds);
        while self.now() < end {
            worker.step();
        }
        self.0.borrow().objects[CLUSTER]["status"].clone()
    }

    fn refuse(&self, start: &str, status: u16) {
        self.0.borrow_mut().refusals.push((start.to_owned(), status));
    }

    fn requests(&self, start: &str) -> usize {
        self.0.borrow().urls.iter().filter(|url| url.starts_with(start)).count()
    }
}

#[test]
fn lists_larger_than_a_response_are_read_and_unchanged_objects_are_not_read_again() {
    let (servers, mut worker) = Servers::start(18);
    assert_eq!(
        servers
            .0
            .borrow()
            .objects
            .keys()
            .filter(|url| url.contains("/configmaps/"))
            .count(),
        18
    );
    servers.0.borrow_mut().largest_response = 0;
    assert_eq!(
        servers.run(&mut worker, 30)["resourceSummary"]["allocated"]["pods"],
        "18"
    );
    assert!(servers.0.borrow().largest_response < MAX_RESPONSE / 10);
}

#[test]
fn the_probe_does_not_depend_on_the_list_of_works() {
    let (servers, mut worker) = Servers::start(1);
    servers.refuse(&format!("hub{}", work::collection()), 403);
    servers.refuse("member", 401);
    assert_eq!(servers.run(&mut worker, 10)["conditions"][0]["reason"], "Unauthorized");
}

#[test]
fn a_server_gets_the_pause_that_it_asks_for() {
    for (server, status, reason) in [
        ("member", 429, "Ready"),
        ("member", 503, "Unreachable"),
        ("hub", 429, "Ready"),
    ] {
        let (servers, mut worker) = Servers::start(2);
        let before = servers.requests(server);
        servers.refuse(server, status);
        assert_eq!(servers.run(&mut worker, 16)["conditions"][0]["reason"], reason);
        assert_eq!(servers.requests(server), before + 1);
        servers.0.borrow_mut().refusals.clear();
        assert_eq!(servers.run(&mut worker, 16)["conditions"][0]["reason"], "Ready");
        assert!(servers.requests(server) > before + 1);
    }
}

#[test]
fn a_long_pause_is_reported() {
    let (servers, mut worker) = Servers::start(1);
    servers.refuse("member", 429);
    let ready = &servers.run(&mut worker, 70)["conditions"][0];
    assert!(
        ready["status"] == "True" && text(&ready["message"]).contains("stale"),
        "{ready}"
    );
}

#[test]
fn a_ping_is_answered_and_the_mark_of_a_missed_one_is_removed() {
    let (servers, mut worker) = Servers::start(1);
    assert_eq!(servers.run(&mut worker, 0)["pong"], 0);
    let ready = json!({"type": "Ready", "status": "True", "reason": "Ready", "message": "its reports are stale"});
    servers.0.borrow_mut().objects.get_mut(CLUSTER).unwrap()["status"] = json!({"ping": 7, "conditions": [ready]});
    let status = servers.run(&mut worker, 6);
    assert!(
        status["pong"] == 7 && text(&status["conditions"][0]["message"]).is_empty(),
        "{status}"
    );
}
