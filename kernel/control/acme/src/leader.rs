//! The leader's loop: reviews the certificates after each change, and starts the tasks that are due.
use crate::{
    demand::CERT_MANAGER_CERTIFICATES,
    progress::{self, Order},
    record::full_name,
    references::GATEWAY_CLASSES,
    review::{Circumstances, Due, Review, Task},
    settings::Settings,
    stored::Stored,
    tasks::Tasks,
    term::{self, Term},
    turns::Turns,
    warnings::Warnings,
};
use instant_acme::AccountCredentials;
use jiff::Timestamp;
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key, Plan, acme, definition,
    ingress_references::{GATEWAYS, INGRESSES, LISTENER_SETS},
    views::AcmeConfigurationStatus,
};
use sampan_plugin_host::EventRecorder;
use sampan_replica::{Changes, ReplicaHandle, leader_loop::while_leading, origin};
use sampan_state::{Event, EventKind, Snapshot};
use std::{
    collections::BTreeSet,
    convert::Infallible,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::sleep};
use tokio_util::sync::CancellationToken;

const NAME: &str = "acme";

const RESOURCES: [&str; 11] = [
    acme::CONFIGURATIONS,
    acme::CERTIFICATES,
    INGRESSES,
    "ingressclasses.networking.k8s.io",
    GATEWAYS,
    GATEWAY_CLASSES,
    LISTENER_SETS,
    CERT_MANAGER_CERTIFICATES,
    definition::RESOURCE,
    "namespaces",
    "secrets",
];

/// Changes are gathered for this time, or for this many times the duration of a review, which reads all Ingresses.
const DEBOUNCE: Duration = Duration::from_millis(100);
const DEBOUNCE_FACTOR: u32 = 10;

/// The longest time between two reviews, since the clock may jump and warnings are repeated.
const MAX_SLEEP: Duration = Duration::from_secs(60);

/// Keeps the certificates whenever this member leads, until the server closes.
pub async fn run(replica: ReplicaHandle, events: EventRecorder, closing: CancellationToken) {
    let warnings = Mutex::default();
    while_leading(NAME, &replica, &closing, |term| {
        lead(&replica, term, &events, &warnings)
    })
    .await;
}

async fn lead(
    replica: &ReplicaHandle,
    number: u64,
    events: &EventRecorder,
    warnings: &Mutex<Warnings>,
) -> Result<Infallible, ApiError> {
    warnings.lock().repeat_all();
    loop {
        replica.barrier().await?;
        let state = replica.snapshot();
        let term = Term::new(replica.clone(), number);
        let Some(settings) = Settings::of(&state) else {
            warnings.lock().set(BTreeSet::new(), events, term.now());
            replica.changed_since(state, &[acme::CONFIGURATIONS]).await;
            continue;
        };

        let changes = replica.watch_only(state.revision(), RESOURCES.map(str::to_owned).into())?;
        drop(state);
        let events = events.clone();
        let leader = Leader {
            tasks: Arc::new(Tasks {
                term,
                settings,
                events,
                trusted: Arc::default(),
            }),
            running: JoinSet::new(),
            turns: Turns::default(),
            registration: Registration::default(),
        };
        leader.follow(changes, warnings).await?;
    }
}

/// The end of a task.
enum Ended {
    Registration(Registration),
    Certificate(Key),
}

#[derive(Default)]
struct Registration {
    is_running: bool,
    failures: u32,
    retry_at: Timestamp,
}

/// The state of the account for the present settings.
enum Account {
    Unknown,
    Usable { is_current: bool },
    Missing(String),
}

impl Account {
    fn of(settings: &Settings, state: &Snapshot) -> Self {
        let configuration = state.get(&acme::configuration_key());
        let status = configuration.map(|one| one.field_value("status")).unwrap_or_default();
        let status = AcmeConfigurationStatus::new(&status);
        let is_stored = AccountCredentials::read(&settings.directory, state).is_some();

        match status.message() {
            _ if status.observed_generation() != Some(settings.generation) => Account::Unknown,
            message if is_stored => Account::Usable {
                is_current: message.is_empty(),
            },
            "" => Account::Unknown,
            message => Account::Missing(format!("the cluster has no ACME account: {message}")),
        }
    }
}

/// The loop for one version of the settings. Dropping it ends its tasks, whose orders the next one resumes.
struct Leader {
    tasks: Arc<Tasks>,
    running: JoinSet<Result<Ended, ApiError>>,
    turns: Turns,
    registration: Registration,
}

impl Leader {
    /// Returns when the settings have changed.
    async fn follow(mut self, mut changes: Changes, warnings: &Mutex<Warnings>) -> Result<(), ApiError> {
        let tasks = self.tasks.clone();
        let term = &tasks.term;
        while Settings::of(&term.replica.snapshot()).as_ref() == Some(&tasks.settings) {
            while let Some(ended) = self.running.try_join_next() {
                self.take(ended)?;
            }

            let account = Account::of(&tasks.settings, &term.replica.snapshot());
            let (mut review, cost) = self.review(&account).await?;
            let current = std::mem::take(&mut review.warnings);
            warnings.lock().set(current, &tasks.events, term.now());

            let registration_at = self.register_if_due(&account);
            if matches!(account, Account::Usable { .. }) {
                self.start(&mut review);
            }

            let wake_at = review.wake_at.into_iter().chain(registration_at).min();
            let wait = wake_at.map_or(MAX_SLEEP, |at| {
                term.now().duration_until(at).try_into().unwrap_or_default()
            });
            tokio::select! {
                () = sleep(wait.min(MAX_SLEEP)) => {}
                Some(ended) = self.running.join_next() => self.take(ended)?,
                changed = relevant_change(&mut changes, &review.demands.named) => changed?,
            }
            sleep(DEBOUNCE.max(cost * DEBOUNCE_FACTOR)).await;
        }
        Ok(())
    }

    /// Commits the writes of a review. Returns it with the time that it took.
    async fn review(&self, account: &Account) -> Result<(Review, Duration), ApiError> {
        let Tasks { term, settings, .. } = &*self.tasks;
        let busy = self.turns.busy();
        let account_problem = match account {
            Account::Missing(problem) => Some(problem.as_str()),
            _ => None,
        };

        let reviewed = term.commit_each(|state, now| {
            let began = Instant::now();
            let at = Circumstances {
                settings,
                state,
                now,
                busy,
                account_problem,
            };
            let mut review = Review::of(&at)?;

            let ordered = Order::all(state).into_iter().map(|order| order.secret());
            let pending = BTreeSet::from_iter(ordered.chain(busy.iter().cloned()).map(|secret| full_name(&secret)));
            let challenges = term::change_challenges(state, |all| all.retain(|one| pending.contains(&one.secret)));

            let writes = std::mem::take(&mut review.writes).into_iter().chain(challenges);
            Ok::<_, ApiError>((writes.map(Plan::from).collect(), (review, began.elapsed())))
        });
        let (mut review, cost) = reviewed.await?;

        for order in std::mem::take(&mut review.abandoned) {
            term.commit(|state, now| progress::abandon(&order, state, now)).await?;
            review.wake_at = Some(term.now());
        }
        Ok((review, cost))
    }

    /// Returns the time of the next registration, if one has to wait.
    fn register_if_due(&mut self, account: &Account) -> Option<Timestamp> {
        let Registration {
            is_running,
            failures,
            retry_at,
        } = self.registration;
        if is_running || matches!(account, Account::Usable { is_current: true }) {
            return None;
        }
        if retry_at > self.tasks.term.now() {
            return Some(retry_at);
        }

        self.registration.is_running = true;
        let tasks = self.tasks.clone();
        self.spawn(async move {
            let failure = tasks.register().await?;
            let next = failure.map(|failure| Registration {
                is_running: false,
                failures: failures + 1,
                retry_at: failure.retry_at(failures + 1, tasks.term.now()),
            });
            Ok(Ended::Registration(next.unwrap_or_default()))
        });
        None
    }

    fn start(&mut self, review: &mut Review) {
        for Due { secret, task, .. } in self.turns.admit(std::mem::take(&mut review.due)) {
            let demand = review.demands.wanted.get(&secret);
            let referrers = demand.map(|demand| demand.referrers.clone()).unwrap_or_default();
            let tasks = self.tasks.clone();
            self.spawn(async move {
                match task {
                    Task::Order(job) => tasks.order(&secret, &job, &referrers).await?,
                    Task::Check { hosts, gateways } => tasks.check(&secret, &hosts, &gateways).await?,
                    Task::Ask(issued) => tasks.ask(&secret, &issued).await?,
                }
                Ok(Ended::Certificate(secret))
            });
        }
    }

    fn spawn(&mut self, task: impl Future<Output = Result<Ended, ApiError>> + Send + 'static) {
        self.running.spawn(origin::scope(origin::of_component(NAME), task));
    }

    fn take(&mut self, ended: Result<Result<Ended, ApiError>, tokio::task::JoinError>) -> Result<(), ApiError> {
        match ended.map_err(|error| ApiError::internal(error.to_string()))?? {
            Ended::Registration(next) => self.registration = next,
            Ended::Certificate(secret) => self.turns.end(&secret),
        }
        Ok(())
    }
}

async fn relevant_change(changes: &mut Changes, named: &BTreeSet<Key>) -> Result<(), ApiError> {
    // The tasks write the records and the status, and their ends cause a review anyway.
    let is_relevant = |event: &Event| match &*event.key.resource {
        "secrets" => named.contains(&event.key),
        acme::CERTIFICATES => event.kind == EventKind::Deleted,
        acme::CONFIGURATIONS => {
            let before = event.previous.as_ref().map(|previous| previous.metadata.generation);
            event.kind == EventKind::Deleted || before != Some(event.object.metadata.generation)
        }
        _ => true,
    };

    while let Some(batch) = changes.next().await {
        if batch.events.iter().any(|event| is_relevant(event)) {
            return Ok(());
        }
    }
    Err(ApiError::unavailable("changes of the state were missed"))
}
