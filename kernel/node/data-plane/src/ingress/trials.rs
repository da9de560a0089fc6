//! The rollouts that are on trial: which pods of a Service are new and which are old, and when their counts are reported. `draw`
//! fills the counts, and the controller `deployment` judges them.
use parking_lot::Mutex;
use rollout_model::{Mark, Report, WATCH_MS};
use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

/// The intervals of reports: after a failure of a new pod, after other changes, and without any, for a new leader.
pub const URGENT_INTERVAL: Duration = Duration::from_millis(50);
const USUAL_INTERVAL: Duration = Duration::from_millis(250);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The trials of each Service that has any, by `NAMESPACE/NAME`.
pub type Trials = imbl::HashMap<String, Arc<[ServiceTrial]>>;

/// One trial among the endpoints of a Service.
pub struct ServiceTrial {
    replica_set: String,
    id: u64,
    pub percent: u64,
    pub max_latency: Duration,
    /// True for the address of a new pod.
    pub sides: HashMap<IpAddr, bool>,
    is_ready: bool,
    /// These two stay while the marks change.
    pub report: Arc<Mutex<Report>>,
    ready_since: Arc<OnceLock<Instant>>,
}

impl ServiceTrial {
    fn new(service: &str, mark: &Mark, before: &[ServiceTrial]) -> Self {
        let known = before.iter().find(|trial| trial.is_of(mark));
        let first = || Report {
            namespace: service.split('/').next().unwrap_or_default().to_owned(),
            replica_set: mark.replica_set.clone(),
            id: mark.id,
            source: rand::random(),
            ..Report::default()
        };
        ServiceTrial {
            replica_set: mark.replica_set.clone(),
            id: mark.id,
            percent: mark.percent,
            max_latency: Duration::from_millis(mark.max_latency_ms),
            sides: HashMap::new(),
            is_ready: false,
            ready_since: known.map(|known| known.ready_since.clone()).unwrap_or_default(),
            report: known.map_or_else(|| Arc::new(Mutex::new(first())), |known| known.report.clone()),
        }
    }

    /// Returns `None` while there is nothing to tell.
    fn report_at(&self, now: Instant) -> Option<Report> {
        let watch = Duration::from_millis(WATCH_MS);
        let report = Report {
            has_watched: self.is_ready && now >= *self.ready_since.get_or_init(|| now) + watch,
            ..self.report.lock().clone()
        };
        (report.has_watched || !report.samples.0.is_empty()).then_some(report)
    }

    fn is_of(&self, mark: &Mark) -> bool {
        self.id == mark.id && self.replica_set == mark.replica_set
    }

    fn add(&mut self, mark: &Mark) {
        // The slices of a Service change one after the other.
        self.percent = self.percent.min(mark.percent);
        self.is_ready |= mark.is_ready;
        self.sides.extend(mark.old.iter().map(|address| (*address, false)));
        self.sides.extend(mark.new.iter().map(|address| (*address, true)));
    }
}

/// The marks of the EndpointSlices, and what was last reported of their trials.
#[derive(Default)]
pub struct TrialMarks {
    /// By Service and slice.
    marks: BTreeMap<(String, String), Vec<Mark>>,
    reported: Vec<Report>,
    reported_at: Option<Instant>,
}

impl TrialMarks {
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    /// Sets or removes the marks of a slice, and updates the trials of its Service.
    pub fn set(&mut self, key: (String, String), marks: Option<Vec<Mark>>, trials: &mut Trials) {
        let service = key.0.clone();
        match marks {
            Some(marks) => self.marks.insert(key, marks),
            None => self.marks.remove(&key),
        };

        let before = trials.remove(&service).unwrap_or_default();
        let slices = self.marks.range((service.clone(), String::new())..);
        let slices = slices.take_while(|((of, _), _)| *of == service);
        let mut merged: Vec<ServiceTrial> = Vec::new();
        for mark in slices.flat_map(|(_, marks)| marks) {
            if !merged.iter().any(|trial| trial.is_of(mark)) {
                merged.push(ServiceTrial::new(&service, mark, &before));
            }
            let same = merged.iter_mut().filter(|trial| trial.is_of(mark));
            same.for_each(|trial| trial.add(mark));
        }

        if !merged.is_empty() {
            trials.insert(service, merged.into());
        }
    }

    /// Returns the reports of all trials that have had requests or time for them, if they are due.
    pub fn due_reports(&mut self, trials: &Trials, now: Instant) -> Option<Vec<Report>> {
        let age = self.reported_at.map_or(Duration::MAX, |at| now.duration_since(at));
        if age < URGENT_INTERVAL {
            return None;
        }

        let all = trials.values().flat_map(|trials| trials.iter());
        let reports = Vec::from_iter(all.filter_map(|trial| trial.report_at(now)));

        let interval = if failures(&reports) > failures(&self.reported) {
            URGENT_INTERVAL
        } else if reports != self.reported {
            USUAL_INTERVAL
        } else {
            IDLE_INTERVAL
        };
        if reports.is_empty() || age < interval {
            return None;
        }
        self.reported.clone_from(&reports);
        self.reported_at = Some(now);
        Some(reports)
    }
}

fn failures(reports: &[Report]) -> u64 {
    reports.iter().map(|report| report.samples.sum_from(0).new.failed).sum()
}
