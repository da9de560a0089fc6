//! Reads the labels of pods from the Kubernetes API.
use crate::logs::Origin;
use object_views::Pod;
use sampan_image_http::{Host, Request};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

/// Age at which the labels of a pod that writes are read again.
const MAX_AGE: Duration = Duration::from_secs(60);

const TIMEOUT: Duration = Duration::from_secs(3);

/// Time for which the lines of a new pod wait for an API that fails. Then they are sent without labels.
const MAX_WAIT: Duration = Duration::from_secs(15);

pub type PodLabels = BTreeMap<String, String>;

pub struct Labels {
    /// The URL of the API. None: lines have no labels.
    server: Option<String>,
    token: PathBuf,
    /// By the pod's UID, with the time at which they were read.
    known: BTreeMap<String, (PodLabels, Instant)>,
    /// The first and the last of the failures in a row.
    failures: Option<(Instant, Instant)>,
    /// The end of the API's last `Retry-After`.
    not_before: Option<Instant>,
}

impl Labels {
    pub fn new(server: Option<String>, token: PathBuf) -> Labels {
        Labels {
            server,
            token,
            known: BTreeMap::new(),
            failures: None,
            not_before: None,
        }
    }

    /// Returns the labels of a pod. None: its lines should wait.
    pub fn get(&mut self, origin: Origin<'_>, host: &mut impl Host) -> Option<PodLabels> {
        let now = host.now();
        let is_fresh = self
            .known
            .get(origin.uid)
            .is_some_and(|(_, read)| now - *read < MAX_AGE);
        // The longer the API is away, the less time goes into requests that time out.
        let may_ask = self
            .failures
            .is_none_or(|(first, last)| now - last > (last - first).min(MAX_AGE));

        if !is_fresh && may_ask && self.not_before.is_none_or(|time| now >= time) {
            match self.fetch(origin, host) {
                Ok(labels) => {
                    let known = self.known.entry(origin.uid.to_owned());
                    let known = known.or_insert_with(|| (PodLabels::new(), now));
                    known.1 = now;
                    if let Some(labels) = labels {
                        known.0 = labels;
                    }
                    self.failures = None;
                }
                Err(error) => {
                    eprintln!("cannot read the labels of {}/{}: {error}", origin.namespace, origin.pod);
                    self.failures = Some((self.failures.map_or(now, |(first, _)| first), host.now()));
                }
            }
        }

        let known = self.known.get(origin.uid).map(|(labels, _)| labels.clone());
        let has_waited = self.failures.is_some_and(|(first, _)| now - first >= MAX_WAIT);
        known.or(has_waited.then(PodLabels::new))
    }

    pub fn knows(&self, uid: &str) -> bool {
        self.known.contains_key(uid)
    }

    /// Forgets all other pods.
    pub fn retain(&mut self, has_logs: impl Fn(&str) -> bool) {
        self.known.retain(|uid, _| has_logs(uid));
    }

    /// None: the pod does not exist any more.
    fn fetch(&mut self, origin: Origin<'_>, host: &mut impl Host) -> Result<Option<PodLabels>, String> {
        let Some(server) = &self.server else {
            return Ok(None);
        };
        // The node renews the token.
        let token = fs::read_to_string(&self.token).map_err(|error| format!("{}: {error}", self.token.display()))?;
        let url = format!("{server}/api/v1/namespaces/{}/pods/{}", origin.namespace, origin.pod);
        let accept = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";
        let request = Request {
            method: "GET",
            url: &url,
            headers: vec![
                ("authorization", format!("Bearer {}", token.trim())),
                ("accept", accept.to_owned()),
            ],
            body: None,
            timeout: TIMEOUT,
            until_line: false,
        };
        let response = host.send(&request, &mut || {})?;
        self.not_before = response.retry_after.map(|delay| host.now() + delay);
        let pod: Value = match response.status {
            200 => serde_json::from_slice(&response.body).map_err(|error| error.to_string())?,
            404 => return Ok(None),
            _ => return Err(response.summary()),
        };

        let metadata = Pod::new(&pod).metadata();
        let labels = serde_json::from_value(metadata.labels().json().clone()).unwrap_or_default();
        // A StatefulSet gives a new pod the same name.
        Ok((metadata.uid() == origin.uid).then_some(labels))
    }
}
