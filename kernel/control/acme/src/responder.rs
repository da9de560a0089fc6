//! Makes the nodes answer the challenges of one Secret, and checks that they do.
use crate::{
    failure::Failure,
    record::{Hosts, full_name},
    self_check,
    settings::Settings,
    term::Term,
};
use sampan_api::{Key, rpc::AcmeChallenge};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::sleep;

/// The time that the other nodes get to learn a challenge: after one has answered it, and without a self-check.
const SPREAD: Duration = Duration::from_millis(250);
const UNCHECKED_SPREAD: Duration = Duration::from_secs(2);

pub struct Responder<'a> {
    pub term: &'a Term,
    pub settings: &'a Settings,
    pub secret: &'a Key,
    pub gateways: &'a BTreeSet<String>,
}

impl Responder<'_> {
    pub fn challenge(&self, host: &str, token: String, answer: String) -> AcmeChallenge {
        AcmeChallenge {
            host: host.to_owned(),
            token,
            answer,
            secret: full_name(self.secret),
            gateways: self.gateways.iter().cloned().collect(),
        }
    }

    /// Tries random challenges, which cost nothing at the authority.
    pub async fn probe(&self, hosts: &Hosts) -> Result<(), Failure> {
        // The answer is not part of the request, so a server that echoes its requests does not pass.
        let random = || format!("{:032x}", rand::random::<u128>());
        let probes = hosts.iter().map(|host| self.challenge(host, random(), random()));
        self.publish(probes.collect()).await
    }

    pub async fn publish_everywhere(&self, challenges: Vec<AcmeChallenge>) -> Result<(), Failure> {
        self.publish(challenges).await?;
        if self.settings.checks_self {
            sleep(SPREAD).await;
        }
        Ok(())
    }

    /// Returns once the cluster answers these challenges.
    async fn publish(&self, challenges: Vec<AcmeChallenge>) -> Result<(), Failure> {
        self.term.publish(self.secret, challenges.clone()).await?;
        if !self.settings.checks_self {
            sleep(UNCHECKED_SPREAD).await;
            return Ok(());
        }

        let causes = self_check::check(&challenges).await;
        if causes.is_empty() {
            return Ok(());
        }
        Err(Failure::Unproven {
            causes,
            is_refused: false,
        })
    }
}
