//! Tests filters: what they forward and change, and that a failure affects one request only.
use bytes::Bytes;
use harness::guests;
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::{Request, Response, body::Frame};
use sampan_sandbox::PluginEngine;
use sampan_wasm::{BoxError, Failed, Filter, FilterBody, FilterLimits, Pool, RequestOrigin, Upstream, WorkloadEngine};
use serde_json::{Value, json};
use std::{
    pin::Pin,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    runtime::{Builder, Runtime},
    sync::mpsc,
    time::timeout,
};

const LONG: Duration = Duration::from_secs(30);

/// Two runtimes: one for filters, one for their callers.
fn runtime() -> Runtime {
    Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap()
}

static FILTERS: LazyLock<Runtime> = LazyLock::new(runtime);
static ENGINE: LazyLock<Arc<WorkloadEngine>> = LazyLock::new(|| {
    // Compiled once for all tests.
    let cache = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("filters");
    std::fs::create_dir_all(&cache).unwrap();
    WorkloadEngine::new(Some(cache), Pool::of(40).sharing(usize::MAX)).unwrap()
});

/// Short limits, which an idle filter reaches soon, but an active one on a busy machine does not.
const LIMITS: FilterLimits = FilterLimits {
    memory: 32 << 20,
    computing: Duration::from_secs(2),
    still: Duration::from_secs(4),
    turns: 4,
    onward: 8,
};

fn gate(config: &Value, limits: FilterLimits) -> Arc<Filter> {
    // Otherwise concurrent tests would each compile the same filter.
    static ONE: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let _one = ONE.lock();
    let filter = Filter::load(&ENGINE, sampan_builtin::GATE, config, limits, FILTERS.handle().clone());
    Arc::new(filter.unwrap())
}

fn full(text: impl Into<Bytes>) -> FilterBody {
    Full::new(text.into()).map_err(|never| match never {}).boxed_unsync()
}

/// Responds with the head and the size of the request, and counts the requests.
#[derive(Default)]
struct EchoUpstream(AtomicUsize);

impl Upstream for EchoUpstream {
    fn send(&self, request: Request<FilterBody>) -> Pin<Box<dyn Future<Output = Response<FilterBody>> + Send>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let mut echoed = format!("{} {}\n", parts.method, parts.uri);
            for (name, value) in &parts.headers {
                echoed.push_str(&format!("{name}: {}\n", value.to_str().unwrap()));
            }
            let body = body.collect().await.unwrap().to_bytes();
            echoed.push_str(&format!("{} bytes", body.len()));
            Response::builder()
                .status(201)
                .header("x-own", "1")
                .body(full(echoed))
                .unwrap()
        })
    }
}

type FilterAnswer = Result<(u16, String, String), Failed>;

/// Returns the status, the filter's header, and the body.
async fn ask(filter: &Arc<Filter>, onward: &Arc<EchoUpstream>, request: Request<FilterBody>) -> FilterAnswer {
    let asked = RequestOrigin {
        authority: "Shop.example".to_owned(),
        https: true,
    };
    let answered = timeout(LONG, filter.clone().answer(asked, request, onward.clone()));
    let response = answered.await.unwrap()?;
    let status = response.status().as_u16();
    let mark = response
        .headers()
        .get("x-gated")
        .map_or("", |value| value.to_str().unwrap());
    let mark = mark.to_owned();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    Ok((status, mark, String::from_utf8(body.to_vec()).unwrap()))
}

fn get(path: &str, token: Option<&str>) -> Request<FilterBody> {
    let mut request = Request::get(path).header("x-end", "1");
    if let Some(token) = token {
        request = request.header("x-token", token);
    }
    request.body(full("")).unwrap()
}

#[test]
fn a_filter_refuses_or_changes_requests() {
    runtime().block_on(async {
        let filter = gate(&json!({"TOKEN": "sesame", "MARK": "seen"}), LIMITS);
        let onward = Arc::new(EchoUpstream::default());
        let refused = ask(&filter, &onward, get("/a", None)).await.unwrap();
        assert_eq!(refused, (401, String::new(), "show the token\n".to_owned()));
        assert_eq!(ask(&filter, &onward, get("/a", Some("wrong"))).await.unwrap().0, 401);
        assert_eq!(onward.0.load(Ordering::Relaxed), 0, "nothing went on");
        let (status, mark, body) = ask(&filter, &onward, get("/a?b=c", Some("sesame"))).await.unwrap();
        assert_eq!((status, &*mark), (201, "yes"));
        assert!(body.starts_with("GET https://Shop.example/a?b=c\n"), "{body}");
        for line in ["x-gate: seen\n", "x-end: 1\n", "0 bytes"] {
            assert!(body.contains(line), "{body}");
        }
        let much = Request::post("/up")
            .header("x-token", "sesame")
            .body(full(vec![b'x'; 3 << 20]))
            .unwrap();
        let (_, _, body) = ask(&filter, &onward, much).await.unwrap();
        assert!(body.starts_with("POST") && body.ends_with("3145728 bytes"), "{body}");
    });
}

#[test]
fn a_filter_can_send_requests_to_its_backend_only() {
    runtime().block_on(async {
        let (filter, onward) = (gate(&json!({}), LIMITS), Arc::new(EchoUpstream::default()));
        let (_, _, body) = ask(&filter, &onward, get("/gate/away", None)).await.unwrap();
        assert!(body.contains("HttpRequestDenied"), "{body}");
        assert_eq!(onward.0.load(Ordering::Relaxed), 0);
        let (_, _, body) = ask(&filter, &onward, get("/gate/often", None)).await.unwrap();
        assert_eq!((&*body, onward.0.load(Ordering::Relaxed)), ("8", 8));
    });
}

#[test]
fn a_filter_that_misbehaves_harms_its_own_request_alone() {
    runtime().block_on(async {
        let (filter, onward) = (gate(&json!({}), LIMITS), Arc::new(EchoUpstream::default()));
        let loops = ask(&filter, &onward, get("/gate/loop", None));
        // Other requests are answered while one loops: each has its own instance.
        let (looped, others) = futures_of(loops, async {
            let mut statuses = Vec::new();
            for _ in 0..20 {
                statuses.push(ask(&filter, &onward, get("/", Some("any"))).await.unwrap().0);
            }
            statuses
        })
        .await;
        assert_eq!(looped.unwrap_err(), Failed::Late(LIMITS.computing));
        assert_eq!(others, [201; 20]);
        let trapped = ask(&filter, &onward, get("/gate/trap", None)).await.unwrap_err();
        assert!(
            matches!(&trapped, Failed::Trapped(why) if why.contains("unreachable")),
            "{trapped}"
        );
        let hoarded = ask(&filter, &onward, get("/gate/memory", None)).await.unwrap_err();
        assert_eq!(hoarded, Failed::OutOfMemory(LIMITS.memory));
        assert_eq!(
            ask(&filter, &onward, get("/gate/silent", None)).await.unwrap_err(),
            Failed::Silent
        );
        assert_eq!(
            ask(&filter, &onward, get("/", Some("any"))).await.unwrap().0,
            201,
            "and it goes on"
        );
    });
}

#[test]
fn filters_share_memory_and_what_one_took_is_there_again() {
    const SHARED: usize = 16 << 20;
    let cache = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("filters");
    let engine = WorkloadEngine::new(Some(cache), Pool::of(4).sharing(SHARED)).unwrap();
    let load = || {
        Arc::new(
            Filter::load(
                &engine,
                sampan_builtin::GATE,
                &json!({}),
                LIMITS,
                FILTERS.handle().clone(),
            )
            .unwrap(),
        )
    };
    let (one, other, onward) = (load(), load(), Arc::new(EchoUpstream::default()));
    runtime().block_on(async {
        for _ in 0..3 {
            let hoarded = ask(&one, &onward, get("/gate/memory", None)).await.unwrap_err();
            assert_eq!(hoarded, Failed::Crowded(SHARED));
            assert_eq!(ask(&other, &onward, get("/", Some("any"))).await.unwrap().0, 201);
        }
    });
}

#[test]
fn the_pools_of_a_node_and_a_workload_fit_into_39_bits() {
    use rustix::process::{Resource, Rlimit, setrlimit};
    const LIMITED: &str = "SAMPAN_TEST_LIMITED";
    // The limit holds for a whole process, so the test starts itself again.
    if std::env::var_os(LIMITED).is_none() {
        // The other process finds the compiled filter in the cache.
        gate(&json!({}), LIMITS);
        let name = std::thread::current().name().unwrap().to_owned();
        let mut again = std::process::Command::new(std::env::current_exe().unwrap());
        let output = again.args(["--exact", &name]).env(LIMITED, "1").output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        return assert!(stdout.contains(" 1 passed"), "{stdout}");
    }
    let most = Some(1 << 39);
    setrlimit(
        Resource::As,
        Rlimit {
            current: most,
            maximum: most,
        },
    )
    .unwrap();
    let cache = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("filters");
    let engine = WorkloadEngine::new(Some(cache), Pool::of(400).sharing(1 << 30)).unwrap();
    let _workload = WorkloadEngine::new(None, Pool::of(0)).unwrap();
    let limits = FilterLimits::default();
    let filter = Filter::load(
        &engine,
        sampan_builtin::GATE,
        &json!({}),
        limits,
        FILTERS.handle().clone(),
    );
    let (filter, onward) = (Arc::new(filter.unwrap()), Arc::new(EchoUpstream::default()));
    runtime().block_on(async {
        assert_eq!(ask(&filter, &onward, get("/", Some("any"))).await.unwrap().0, 201);
        let hoarded = ask(&filter, &onward, get("/gate/memory", None)).await.unwrap_err();
        assert_eq!(hoarded, Failed::OutOfMemory(limits.memory));
    });
}

/// Runs both futures at the same time.
async fn futures_of<A: Future, B: Future>(one: A, other: B) -> (A::Output, B::Output) {
    let (mut one, mut other) = (std::pin::pin!(one), std::pin::pin!(other));
    let (mut first, mut second) = (None, None);
    std::future::poll_fn(move |cx| {
        if first.is_none()
            && let Poll::Ready(output) = one.as_mut().poll(cx)
        {
            first = Some(output);
        }
        if second.is_none()
            && let Poll::Ready(output) = other.as_mut().poll(cx)
        {
            second = Some(output);
        }
        match (first.is_some(), second.is_some()) {
            (true, true) => Poll::Ready((first.take().unwrap(), second.take().unwrap())),
            _ => Poll::Pending,
        }
    })
    .await
}

/// A body whose pieces come from a channel.
struct Chunks(mpsc::Receiver<&'static str>);

impl hyper::body::Body for Chunks {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        self.0
            .poll_recv(cx)
            .map(|piece| piece.map(|piece| Ok(Frame::data(piece.into()))))
    }
}

/// Responds with pieces from a channel.
struct Dripping(std::sync::Mutex<Option<mpsc::Receiver<&'static str>>>);

impl Upstream for Dripping {
    fn send(&self, _: Request<FilterBody>) -> Pin<Box<dyn Future<Output = Response<FilterBody>> + Send>> {
        let pieces = self.0.lock().unwrap().take().unwrap();
        Box::pin(async move { Response::new(UnsyncBoxBody::new(Chunks(pieces))) })
    }
}

/// Each piece arrives before the next is sent. In total this takes longer than `still`, which counts from the last
/// piece.
#[test]
fn long_responses_are_streamed() {
    runtime().block_on(async {
        let limits = FilterLimits {
            computing: Duration::from_secs(2),
            still: Duration::from_secs(2),
            ..LIMITS
        };
        let filter = gate(&json!({}), limits);
        let (pieces, receiver) = mpsc::channel(1);
        let onward = Arc::new(Dripping(std::sync::Mutex::new(Some(receiver))));
        let asked = RequestOrigin {
            authority: "shop.example".to_owned(),
            https: false,
        };
        let response = filter.answer(asked, get("/", Some("any")), onward).await.unwrap();
        let mut body = response.into_body();
        for piece in ["one", "two", "three", "four", "five", "six", "seven", "eight"] {
            tokio::time::sleep(Duration::from_millis(350)).await;
            pieces.send(piece).await.unwrap();
            let frame = timeout(LONG, body.frame()).await.unwrap().unwrap().unwrap();
            assert_eq!(frame.into_data().unwrap(), piece);
        }
        drop(pieces);
        assert!(timeout(LONG, body.frame()).await.unwrap().is_none(), "whole");
    });
}

#[test]
fn only_filters_are_loaded_as_filters() {
    let engine = PluginEngine::compiled_by(Default::default(), None, sampan_node_plugins::WORLDS).unwrap();
    let found = engine.inspect(sampan_builtin::GATE);
    assert_eq!(found.world.map(|world| world.to_string()).as_deref(), Some("filter"));
    assert!(found.problems.is_empty(), "{:?}", found.problems);
    let command = std::fs::read(guests::workload("command")).unwrap();
    let problems = engine.inspect(&command).problems.join("; ");
    assert!(problems.contains("exports no world"), "{problems}");
    let refused = Filter::load(&ENGINE, &command, &Value::Null, LIMITS, FILTERS.handle().clone());
    assert!(refused.is_err_and(|error| error.to_string().contains("it is a command")));
}
