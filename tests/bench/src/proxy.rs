//! Benchmark of the proxy, compared with nginx and Traefik on the same host and before the same pod, and of the time until a
//! new route answers.
use crate::{
    autoscaling::{list, time_request},
    baseline::TIMEOUT,
    figure::{Figure, percentile, perhaps_beside},
    process::Process,
    testbed::{HOSTS, Place, Testbed, output_of, until},
};
use anyhow::{Context, Result, ensure};
use sampan_api::{Key, Object, Operation, Plan, Write};
use sampan_session::Session;
use serde_json::{Value, json};
use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

pub const ROUTES: usize = 5_000;
const NEW_ROUTES: usize = 20;
const NEW_ROUTE_TARGET_MS: f64 = 20.0;
const POLL_INTERVAL: Duration = Duration::from_micros(500);

/// The proxies take turns, so that a change of the machine's pace affects all.
const ROUNDS: usize = 5;
const WRK: [&str; 3] = ["-d2s", "-H", "Host: web.example"];

const LARGE_BYTES: usize = 10_000_000;

/// The requests of one case.
struct Load {
    case: &'static str,
    /// The name in the figures.
    title: &'static str,
    path: &'static str,
    wrk: [&'static str; 2],
}

const LOADS: [Load; 2] = [
    Load {
        case: "requests",
        title: "requests on 64 connections",
        path: "/",
        wrk: ["-t1", "-c64"],
    },
    // One thread of wrk reads more slowly than the proxies send.
    Load {
        case: "bodies",
        title: "responses of 10 MB on 8 connections",
        path: "/large",
        wrk: ["-t2", "-c8"],
    },
];

/// With its defaults nginx would pass a large body through buffers of 4 KiB and a temporary file.
const NGINX_LARGE_BUFFERS: &str = "proxy_buffering off; proxy_buffer_size 256k; proxy_buffers 4 256k;";

/// The ports for HTTP and HTTPS.
const SAMPAN: [u16; 2] = [80, 443];
const NGINX: [u16; 2] = [8080, 8443];
const TRAEFIK: [u16; 2] = [8081, 8444];
const BACKEND: [u16; 2] = [9080, 9443];

/// A process that gets SIGTERM when it is dropped. After SIGKILL the workers of nginx would stay.
struct Server(Process);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.stop();
    }
}

pub fn run(case: &str, routes: usize) -> Result<Vec<Figure>> {
    let lab = Testbed::single(&[])?;
    let pod = lab.pod("web", 0)?;
    let issued = rcgen::generate_simple_self_signed(["web.example".to_owned()])?;
    let (certificate, key) = (issued.cert.pem(), issued.signing_key.serialize_pem());
    fs::write(lab.path("tls.pem"), format!("{certificate}{key}"))?;
    fs::write(lab.path("large"), vec![b'x'; LARGE_BYTES])?;
    let _backend = nginx(&lab, &pod, BACKEND, None)?;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "web"}, "type": "kubernetes.io/tls",
        "stringData": {"tls.crt": certificate, "tls.key": key}});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": BACKEND[0]}]}});
    let mut web = ingress("web");
    // wrk sends no server name for an address, so this is the default certificate.
    web["spec"]["tls"] = json!([{"secretName": "web"}]);
    web["metadata"]["annotations"] = json!({"nginx.ingress.kubernetes.io/ssl-redirect": "false"});
    lab.apply(&list(&[secret, service, web]))?;
    until_answer(&lab.host(0), "web", SAMPAN[0])?;
    let mut figures = Vec::new();
    for load in LOADS.iter().filter(|load| load.case.contains(case)) {
        figures.extend(requests(&lab, &pod, load)?);
    }
    if "routes".contains(case) {
        figures.extend(new_routes(&lab, routes)?);
    }
    Ok(figures)
}

fn ingress(name: &str) -> Value {
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": name, "namespace": "default"},
        "spec": {"rules": [{"host": format!("{name}.example"), "http": {"paths": paths}}]}})
}

fn until_answer(place: &Place, name: &str, port: u16) -> Result<()> {
    let answers = || time_request(name, (&place.address, port)).is_ok();
    place.inside(|| until(&format!("{name} answers at the port {port}"), answers))
}

/// Starts nginx as a proxy that sets three of Sampan's eight headers, or without `backend` as a web server.
fn nginx(lab: &Testbed, place: &Place, [http, https]: [u16; 2], backend: Option<&str>) -> Result<Server> {
    output_of(Command::new("nginx").arg("-v")).context("install nginx, which is also the backend")?;
    let (workers, upstream, location) = match backend {
        None => ("1", String::new(), "return 200 'hello from nginx';"),
        Some(address) => (
            "auto",
            format!("upstream web {{ server {address}; keepalive 256; keepalive_requests 1000000000; }}"),
            "proxy_pass http://web; proxy_http_version 1.1; proxy_set_header Connection '';
            proxy_set_header Host $http_host; proxy_set_header X-Forwarded-Host $http_host;
            proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme;",
        ),
    };
    let large = match backend {
        None => "root .; sendfile on;".to_owned(),
        Some(_) => format!("{location} {NGINX_LARGE_BUFFERS}"),
    };
    let config = format!(
        "daemon off; user root; pid nginx-{http}.pid; worker_processes {workers}; events {{ worker_connections 4096; }}
        http {{ access_log off; keepalive_requests 1000000000; {upstream}
            server {{ listen {http} reuseport; listen {https} ssl reuseport; ssl_protocols TLSv1.3;
                ssl_certificate tls.pem; ssl_certificate_key tls.pem;
                location / {{ {location} }} location = /large {{ {large} }} }} }}"
    );
    let (file, mut command) = (lab.path(&format!("nginx-{http}.conf")), place.command("nginx"));
    fs::write(&file, config)?;
    command
        .args(["-e", "stderr", "-p"])
        .arg(lab.path(""))
        .arg("-c")
        .arg(file);
    start(lab, &mut command, place, http)
}

/// Starts Traefik, if it is installed.
fn traefik(lab: &Testbed, backend: &str) -> Result<Option<Server>> {
    if output_of(Command::new("traefik").arg("version")).is_err() {
        return Ok(None);
    }
    let (file, pem, rule) = (lab.path("traefik.yaml"), lab.path("tls.pem"), "Host(`web.example`)");
    let config = json!({
        "http": {
            "routers": {"plain": {"rule": rule, "service": "web"}, "tls": {"rule": rule, "service": "web", "tls": {}}},
            "services": {"web": {"loadBalancer": {"servers": [{"url": format!("http://{backend}")}]}}},
        },
        "tls": {"stores": {"default": {"defaultCertificate": {"certFile": pem, "keyFile": pem}}}},
    });
    fs::write(&file, config.to_string())?;
    let mut command = lab.host(0).command("traefik");
    command
        .args(["--global.checkNewVersion=false", "--global.sendAnonymousUsage=false"])
        .args(TRAEFIK.map(|port| format!("--entryPoints.p{port}.address=:{port}")))
        .arg(format!("--providers.file.filename={}", file.display()));
    start(lab, &mut command, &lab.host(0), TRAEFIK[0]).map(Some)
}

fn start(lab: &Testbed, command: &mut Command, place: &Place, port: u16) -> Result<Server> {
    let log = lab.path(&format!("{port}.log"));
    let server = Server(Process::start(command, &log)?);
    until_answer(place, "web", port).with_context(|| fs::read_to_string(&log).unwrap_or_default())?;
    Ok(server)
}

/// Returns the requests per second. A failed request is an error.
fn wrk(lab: &Testbed, load: &Load, url: &str) -> Result<f64> {
    let mut command = lab.host(0).command("wrk");
    let report = output_of(command.args(WRK).args(load.wrk).arg(url)).context("wrk has failed")?;
    ensure!(
        !report.contains("Non-2xx") && !report.contains("Socket errors"),
        "{report}"
    );
    let rate = report.lines().find_map(|line| line.strip_prefix("Requests/sec:"));
    Ok(rate.with_context(|| report.clone())?.trim().parse()?)
}

fn requests(lab: &Testbed, pod: &Place, load: &Load) -> Result<Vec<Figure>> {
    let backend = format!("{}:{}", pod.address, BACKEND[0]);
    let (_nginx, traefik) = (
        nginx(lab, &lab.host(0), NGINX, Some(&backend))?,
        traefik(lab, &backend)?,
    );
    let mut targets = vec![(&pod.address[..], BACKEND), (HOSTS[0], SAMPAN), (HOSTS[0], NGINX)];
    targets.extend(traefik.as_ref().map(|_| (HOSTS[0], TRAEFIK)));
    let mut figures = Vec::new();
    for (index, scheme) in ["http", "https"].into_iter().enumerate() {
        let mut samples: [Vec<f64>; 4] = Default::default();
        for _ in 0..ROUNDS {
            for ((address, ports), samples) in targets.iter().zip(&mut samples) {
                let url = format!("{scheme}://{address}:{}{}", ports[index], load.path);
                samples.push(wrk(lab, load, &url)?);
            }
        }
        let [direct, own, nginx, traefik] = samples.map(|mut all| (!all.is_empty()).then(|| percentile(&mut all, 0.5)));
        let case = format!("{scheme} {}, median of {ROUNDS}", load.title);
        figures.extend(
            [("nginx", nginx, nginx), ("Traefik", traefik, None)].map(|(peer, value, target)| Figure {
                lower_is_better: false,
                peer: perhaps_beside(peer, value),
                floor: direct,
                target,
                ..Figure::new("proxy", &case, own.unwrap_or_default(), "/s")
            }),
        );
    }
    Ok(figures)
}

fn new_routes(lab: &Testbed, routes: usize) -> Result<[Figure; 2]> {
    let ingresses = Vec::from_iter((1..=routes).map(|number| ingress(&format!("old-{number}"))));
    ingresses.chunks(1_000).try_for_each(|part| lab.apply(&list(part)))?;
    until_answer(&lab.host(0), &format!("old-{routes}"), SAMPAN[0])?;
    until("all Ingresses have their status", || {
        lab.run(&["get", "ingresses"])
            .is_ok_and(|table| table.matches(HOSTS[0]).count() > routes)
    })?;
    let (access, mut written, mut answered) = (lab.access()?, Vec::new(), Vec::new());
    let measure = async {
        let session = Session::open(&access, TIMEOUT)?;
        // Opens the connection before the measurement.
        session.get(&Key::new("nodes", "", "h0")).await?;
        for name in (0..NEW_ROUTES).map(|number| format!("new-{number}")) {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let key = Key::new("ingresses.networking.k8s.io", "default", &name);
            let plan = Plan::from(Write::new(key, Operation::Create(Object::from_value(&ingress(&name))?)));
            let began = Instant::now();
            session.writer().commit((&plan).into()).await?;
            written.push(began.elapsed().as_secs_f64() * 1e3);
            while time_request(&name, (HOSTS[0], SAMPAN[0])).is_err() {
                ensure!(began.elapsed() < TIMEOUT, "the route {name} does not answer");
                std::thread::sleep(POLL_INTERVAL);
            }
            answered.push(began.elapsed().as_secs_f64() * 1e3);
        }
        Ok(())
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    lab.host(0).inside(|| runtime.enable_all().build()?.block_on(measure))?;
    Ok([("median", 0.5), ("slowest", 1.0)].map(|(word, share)| {
        let case = format!("{routes} routes, from the write of another to its answer, {word} of {NEW_ROUTES}");
        Figure {
            floor: Some(percentile(&mut written, share)),
            target: Some(NEW_ROUTE_TARGET_MS),
            ..Figure::new("proxy", &case, percentile(&mut answered, share), "ms")
        }
    }))
}
