//! The process that serves: it applies the rows to the overlay, the DNS server, the ingress and the node's ports. It has no
//! privileges, and ends with its connection to the supervisor.
mod dns;
mod ingress;
mod overlay;

use crate::{
    Changes, Event,
    announcer::Announcer,
    frame::{Frame, FrameReader},
    ports::Ports,
    process,
    report::{Question, State},
    reporter::Reporter,
    rows::json,
    signals,
    tables::{Process, Settings},
};
use dns::DnsService;
use ingress::IngressService;
use overlay::OverlayService;
use parking_lot::Mutex;
use sampan_metrics::Exposition;
use sampan_overlay::OverlayEvent;
use std::{
    io,
    net::Shutdown,
    os::unix::net::UnixStream,
    sync::{
        Arc,
        mpsc::{self, Receiver, RecvTimeoutError, Sender},
    },
    thread,
    time::{Duration, Instant},
};
use tokio_util::task::TaskTracker;

/// Time after which a worker that has retired closes connections between two requests, so that old code does not serve
/// forever.
const RETIRED_KEEP_ALIVE: Duration = Duration::from_secs(60 * 60);

/// Time after which the code of the start is no longer needed.
const START_TIME: Duration = Duration::from_secs(10);

/// Time in which the tasks end and close their sockets.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(200);

/// Interval of the look at the failures of requests.
const FAILURES_INTERVAL: Duration = Duration::from_secs(2);

enum Input {
    Frame(Frame),
    Overlay(OverlayEvent),
    /// The supervisor has gone, or the last connection after the retirement.
    End,
}

struct Worker {
    settings: Settings,
    reporter: Reporter,
    inputs: Sender<Input>,
    overlay: OverlayService,
    dns: DnsService,
    ingress: IngressService,
    ports: Ports,
    announcer: Announcer,
    /// The listeners and connections of the DNS server and the ports.
    tasks: TaskTracker,
    state: State,
    /// The state that the supervisor has. None: the worker may not proceed yet.
    reported: Option<State>,
    is_retired: bool,
}

/// Serves until the connection ends. Without `rows` they are its first frame.
pub(crate) fn run(socket: UnixStream, rows: Option<Changes>) -> io::Result<()> {
    let mut reader = FrameReader::default();
    let rows = match rows.map_or_else(|| reader.read(&socket), |rows| Ok(Frame::Changes(rows))) {
        Ok(Frame::Changes(rows)) => rows,
        _ => return Ok(()),
    };

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_name("data-plane")
        .on_thread_start(process::reset_priority)
        .on_thread_park(sampan_heap::trim_if_due)
        .enable_all()
        .build()?;
    runtime.spawn(async {
        tokio::time::sleep(START_TIME).await;
        sampan_heap::release_code()
    });

    let (inputs, receiver) = mpsc::channel();
    let served = {
        let _runtime = runtime.enter();
        Worker::new(&socket, rows, inputs.clone()).and_then(|worker| {
            let socket = socket.try_clone()?;
            thread::Builder::new().name("rows".to_owned()).spawn(move || {
                process::reset_priority();
                while reader
                    .read(&socket)
                    .is_ok_and(|frame| inputs.send(Input::Frame(frame)).is_ok())
                {}
                let _ = inputs.send(Input::End);
            })?;
            worker.serve(&receiver);
            Ok(())
        })
    };

    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    let _ = socket.shutdown(Shutdown::Both);
    served
}

impl Worker {
    fn new(socket: &UnixStream, rows: Changes, inputs: Sender<Input>) -> io::Result<Self> {
        let process = rows.values::<Process>().find_map(|(_, process)| process);
        let settings = process.ok_or_else(|| io::Error::other("it has no settings"))?.settings;
        let reporter = Reporter(Arc::new(Mutex::new(socket.try_clone()?)));
        let tasks = TaskTracker::new();
        let events = inputs.clone();
        let dns = DnsService::new(&settings, tasks.clone())?;
        let mut worker = Worker {
            overlay: OverlayService::new(&settings, move |event| drop(events.send(Input::Overlay(event)))),
            ingress: IngressService::new(&settings, &reporter, dns.server().resolver()),
            dns,
            ports: Ports::new(tasks.clone()),
            announcer: Announcer::new(&reporter),
            settings,
            reporter,
            inputs,
            tasks,
            state: State::default(),
            reported: None,
            is_retired: false,
        };
        worker.apply(&rows);
        Ok(worker)
    }

    fn serve(mut self, inputs: &Receiver<Input>) {
        self.reporter.send(&Frame::Ready);
        let mut checked = Instant::now();
        loop {
            let due = self
                .overlay
                .due()
                .map(|due| due.saturating_duration_since(Instant::now()));
            let interval = self.ingress.proxy().report_interval().unwrap_or(FAILURES_INTERVAL);
            match inputs.recv_timeout(due.unwrap_or(Duration::MAX).min(interval)) {
                Ok(Input::Frame(frame)) => self.take(frame),
                Ok(Input::Overlay(OverlayEvent::Silent(peers))) => self.avoid(|state| state.silent = Some(peers)),
                Ok(Input::Overlay(OverlayEvent::Starting(pods))) => self.avoid(|state| state.starting = pods),
                Ok(Input::Overlay(OverlayEvent::Isolated(is_isolated))) => self.announcer.set_isolated(is_isolated),
                Ok(Input::Overlay(OverlayEvent::Ended)) => {
                    self.overlay.ended();
                    self.reporter.event(Event::OverlayEnded);
                }
                Ok(Input::End) | Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) => {}
            }

            if let Some(reports) = self.ingress.proxy().due_reports(Instant::now()) {
                self.reporter.event(Event::Trials(reports));
            }

            self.state.problem = self.overlay.settle();
            if checked.elapsed() >= FAILURES_INTERVAL {
                checked = Instant::now();
                self.state.failures = [
                    self.ingress.proxy().lasting_failures(checked),
                    self.dns.server().lasting_failures(checked),
                ]
                .concat();
            }

            if self.reported.as_ref().is_some_and(|known| *known != self.state) {
                self.report();
            }
            sampan_heap::trim_if_due();
        }
    }

    fn avoid(&mut self, change: impl FnOnce(&mut State)) {
        change(&mut self.state);
        if let Some(avoided) = self.state.avoided(&self.settings.own_ranges) {
            self.ingress.proxy().set_avoided(avoided);
        }
    }

    fn report(&mut self) {
        self.reporter.send(&Frame::State(json(&self.state)));
        self.reported = Some(self.state.clone());
    }

    fn take(&mut self, frame: Frame) {
        match frame {
            Frame::Changes(changes) => self.apply(&changes),
            Frame::Question(text) => self.answer(&text),
            Frame::Proceed if !self.is_retired => {
                self.overlay.proceed();
                self.announcer.proceed();
                self.state.problem = self.overlay.settle();
                self.report();
            }
            Frame::Retire => self.retire(),
            // Only the successor's overlay hears the peers now.
            Frame::State(text) if self.is_retired => {
                self.avoid(|state| *state = serde_json::from_str(&text).unwrap_or_default());
            }
            Frame::WithoutAgent if !self.is_retired => {
                signals::send(
                    self.state.silent.as_deref().unwrap_or_default(),
                    &self.settings.own_ranges,
                );
            }
            // The answer also shows that the runtime has a thread that is not stuck.
            Frame::Ping => {
                let reporter = self.reporter.clone();
                tokio::spawn(async move { reporter.send(&Frame::Ping) });
            }
            _ => {}
        }
    }

    fn apply(&mut self, changes: &Changes) {
        self.ingress.apply_tables(changes, self.is_retired);
        if !self.is_retired {
            self.ingress.apply_sockets(changes);
            self.overlay.apply(changes);
            self.dns.apply(changes);
            self.ports.apply(changes);
            self.announcer.apply(changes);
        }
    }

    fn answer(&mut self, text: &str) {
        // The agent gives up a question that this version does not know.
        let Ok((number, question)) = serde_json::from_str(text) else {
            return;
        };
        match question {
            Question::Overlay => self.reporter.answer(number, self.overlay.status()),
            Question::Applied => self.reporter.answer(number, ()),
            Question::Metrics => {
                let mut exposition = Exposition::default();
                self.dns.server().add_metrics(&mut exposition);
                self.ingress.proxy().add_metrics(&mut exposition);
                self.reporter.answer(number, exposition.text());
            }
            Question::IngressClosed => {
                let reporter = self.reporter.clone();
                let drained = self.ingress.proxy().drained();
                tokio::spawn(async move {
                    drained.await;
                    reporter.answer(number, ());
                });
            }
        }
    }

    fn retire(&mut self) {
        (self.is_retired, self.reported) = (true, None);
        self.overlay.retire();
        self.announcer.retire();
        self.reporter.send(&Frame::Retired);
        self.dns.retire();
        self.ports.retire();
        self.ingress.retire();
        self.tasks.close();
        let tasks = self.tasks.clone();
        let inputs = self.inputs.clone();
        let finished = self.ingress.proxy().finished(RETIRED_KEEP_ALIVE);
        tokio::spawn(async move {
            tokio::join!(tasks.wait(), finished);
            let _ = inputs.send(Input::End);
        });
    }
}
