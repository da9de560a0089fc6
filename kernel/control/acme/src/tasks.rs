//! The tasks of the leader: each talks with the authority, and records its result.
use crate::{
    authority::Authority,
    failure::{Causes, Failure},
    order::Attempt,
    progress,
    record::{Hosts, Issued, Record},
    responder::Responder,
    review::Job,
    settings::Settings,
    step,
    term::{Term, status_write},
    transport::Trusted,
};
use futures::FutureExt;
use sampan_api::{ApiError, Key};
use sampan_plugin_host::EventRecorder;
use serde_json::json;
use std::{collections::BTreeSet, panic::AssertUnwindSafe, time::Duration};

/// The time for one attempt. An order that takes longer is resumed by the next.
const TIMEOUT: Duration = Duration::from_secs(180);

pub struct Tasks {
    pub term: Term,
    pub settings: Settings,
    pub events: EventRecorder,
    pub trusted: Trusted,
}

/// Bounds the time of an exchange. `instant-acme` panics if a directory names an invalid URL.
async fn guarded<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let away = |why: &str| Err(Failure::Away(why.to_owned()));
    match tokio::time::timeout(TIMEOUT, AssertUnwindSafe(work).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => away("it has named an invalid URL"),
        Err(_) => away("the order takes more than three minutes"),
    }
}

impl Tasks {
    /// Returns the failure that it has recorded, if there is one.
    pub async fn register(&self) -> Result<Option<Failure>, ApiError> {
        let registering = async { self.authority().await?.register().await };
        let result = guarded(registering).await;

        let message = result.as_ref().err().map(Failure::message);
        let status = json!({"account": result.as_ref().ok(), "message": message,
            "observedGeneration": self.settings.generation});
        self.term
            .commit(|_, _| Ok::<_, ApiError>(vec![status_write(&status)]))
            .await?;

        let Err(failure) = result else { return Ok(None) };
        tracing::warn!(%failure, "cannot register the ACME account");
        self.pause_for(&failure).await?;
        Ok(Some(failure))
    }

    pub async fn order(&self, secret: &Key, job: &Job, referrers: &BTreeSet<Key>) -> Result<(), ApiError> {
        let Tasks { term, settings, .. } = self;
        let attempt = Attempt {
            term,
            secret,
            job,
            responder: self.responder(secret, &job.gateways),
        };
        let ordering = async { attempt.run(self.authority().await?).await };
        let failure = match guarded(ordering).await {
            Ok(issued) => {
                self.announce(secret, &issued, referrers);
                return Ok(());
            }
            // The next review gives the order up.
            Err(Failure::Outdated) => return Ok(()),
            Err(failure) => failure,
        };

        tracing::info!(%secret, %failure, "cannot get a certificate");
        let recorded = term.commit(|state, now| {
            let mut writes = progress::fail(secret, &job.request.hosts, &failure, settings, state, now)?;
            if matches!(failure, Failure::AccountLost) {
                writes.push(status_write(&json!({"observedGeneration": null})));
            }
            Ok(writes)
        });
        recorded.await
    }

    /// Repeats the self-check of hosts that are left out.
    pub async fn check(&self, secret: &Key, hosts: &Hosts, gateways: &BTreeSet<String>) -> Result<(), ApiError> {
        let causes = match self.responder(secret, gateways).probe(hosts).await {
            Ok(()) => Causes::new(),
            Err(Failure::Unproven { causes, .. }) => causes,
            Err(failure) => hosts.iter().map(|host| (host.clone(), failure.message())).collect(),
        };
        let recorded = self
            .term
            .commit(|state, now| progress::checked(secret, hosts, &causes, &self.settings, state, now));
        recorded.await
    }

    async fn authority(&self) -> Result<Authority<'_>, Failure> {
        Authority::new(&self.term, &self.settings, self.trusted.clone()).await
    }

    fn responder<'a>(&'a self, secret: &'a Key, gateways: &'a BTreeSet<String>) -> Responder<'a> {
        let Tasks { term, settings, .. } = self;
        Responder {
            term,
            settings,
            secret,
            gateways,
        }
    }

    pub async fn ask(&self, secret: &Key, asked: &Issued) -> Result<(), ApiError> {
        let asking = async { self.authority().await?.advice(&asked.id).await };
        let advice = match guarded(asking).await {
            Ok(advice) => advice,
            Err(failure) => {
                tracing::info!(%secret, %failure, "cannot read the renewal information");
                self.pause_for(&failure).await?;
                None
            }
        };

        let recorded = self.term.commit(|state, now| {
            let mut record = Record::of(secret, state);
            let Some(issued) = record.issued.as_mut().filter(|issued| issued.id == asked.id) else {
                return Ok(Vec::new());
            };
            step::follow_advice(issued, advice, rand::random(), now);
            Ok(vec![record.write(state)?])
        });
        recorded.await
    }

    /// Records the delay that the authority has named for a request that concerns no hosts.
    async fn pause_for(&self, failure: &Failure) -> Result<(), ApiError> {
        if !matches!(failure, Failure::Deferred { .. }) {
            return Ok(());
        }
        let recorded = self.term.commit(|state, now| {
            let directory = &self.settings.directory;
            let write = progress::change_ledger(directory, state, now, |ledger| ledger.defer(&Hosts::new(), failure));
            write.map(|write| vec![write])
        });
        recorded.await
    }

    fn announce(&self, secret: &Key, issued: &Issued, referrers: &BTreeSet<Key>) {
        let hosts = Vec::from_iter(issued.hosts.clone()).join(", ");
        let Issued { not_after, .. } = issued;
        let message = format!(
            "Secret \"{}\" has a new certificate for {hosts}, until {not_after}",
            secret.name
        );
        tracing::info!(%secret, hosts, "got a certificate");
        for about in referrers {
            self.events.normal(about, "CertificateIssued", &message);
        }
    }
}
