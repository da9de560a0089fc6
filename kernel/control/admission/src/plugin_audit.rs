//! `plugin audit`: shows a plugin the objects of one state as if they were created, and collects its objections.
use super::{
    new_pods,
    plugin_context::context,
    plugins::{POD_SECURITY_SLOT, change, input, wants},
    pod_security,
    request::Request,
    review::Review,
};
use sampan_api::{
    Key, Object, Selection,
    rpc::{PluginAuditPiece, PluginAuditRequest, PluginFinding},
};
use sampan_auth::{authorization::may_get, pki::Identity};
use sampan_custom::Converters;
use sampan_kinds::Document;
use sampan_sandbox::{CallError, Loaded};
use sampan_state::Snapshot;
use sampan_worlds::admission::{AdmissionCall, AdmissionPlugin, AdmissionResponse, Context};
use std::{
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

/// The audit ends after this many findings, or failures of the plugin. Each failure may take its whole deadline.
const MAX_FINDINGS: usize = 50_000;
const MAX_FAILURES: usize = 20;

/// A piece ends after this time, or with this many findings.
const PIECE_TIME: Duration = Duration::from_millis(100);
const PIECE_FINDINGS: usize = 500;

/// The user of the requests. It is not the caller, since policies often exempt administrators.
static AUDITOR: LazyLock<Identity> = LazyLock::new(|| {
    Identity::new(
        "system:plugin-audit".to_owned(),
        vec!["system:authenticated".to_owned()],
    )
});

/// An audit in progress. Each step blocks for a moment.
pub struct PluginAudit {
    name: String,
    is_pod_security: bool,
    plugin: Loaded,
    instance: Option<AdmissionPlugin>,
    state: Snapshot,
    converters: Converters,
    objects: std::vec::IntoIter<(Key, Arc<Object>)>,
    /// The numbers so far, without findings. `None` after the last piece.
    progress: Option<PluginAuditPiece>,
    findings: usize,
    failures: usize,
}

impl PluginAudit {
    /// Selects the objects that the plugin's rules name and that `caller` may read. Blocks.
    pub fn new(
        request: PluginAuditRequest,
        caller: &Identity,
        slot: &str,
        plugin: Loaded,
        state: Snapshot,
        converters: Converters,
    ) -> Self {
        let is_reviewed = |(key, _): &(Key, Arc<Object>)| {
            let creation = Request::create(&AUDITOR, key, true);
            !creation.is_exempt() && wants(&plugin, AdmissionCall::Validate, &creation)
        };
        let selection = Selection::within("*", &request.namespace);
        let (objects, unreadable): (Vec<_>, Vec<_>) = state
            .list(&selection)
            .filter(is_reviewed)
            .partition(|(key, _)| may_get(caller, key, &state));

        PluginAudit {
            progress: Some(PluginAuditPiece {
                revision: state.revision(),
                total: objects.len() as u64,
                unreadable: unreadable.len() as u64,
                ..PluginAuditPiece::default()
            }),
            name: request.name,
            is_pod_security: slot == POD_SECURITY_SLOT,
            plugin,
            instance: None,
            state,
            converters,
            objects: objects.into_iter(),
            findings: 0,
            failures: 0,
        }
    }

    fn findings_of(&mut self, key: &Key, object: &Object) -> Vec<PluginFinding> {
        let finding = |result: &str, message: String| PluginFinding {
            resource: key.resource.to_string(),
            namespace: key.namespace.to_string(),
            name: key.name.to_string(),
            result: result.to_owned(),
            message,
        };
        match self.review(key, object) {
            Ok(answer) => {
                let denial = answer.denial.into_iter().map(|why| finding("denied", why));
                denial
                    .chain(answer.warnings.into_iter().map(|warning| finding("warning", warning)))
                    .collect()
            }
            Err(error) => {
                (self.instance, self.failures) = (None, self.failures + 1);
                vec![finding("failed", error.to_string())]
            }
        }
    }

    /// Returns the plugin's verdict on an object after its own mutation.
    fn review(&mut self, key: &Key, object: &Object) -> Result<AdmissionResponse, CallError> {
        let request = Request::create(&AUDITOR, key, true);
        let mut document = Document::from(object);
        if new_pods::creates_pod(&request) {
            new_pods::complete(&request, &mut document, &self.state);
        }
        let mut review = Review::new(&self.converters, &self.state, &request, Some(document.into_object())).untimed();

        let instance = self
            .instance
            .take()
            .map_or_else(|| AdmissionPlugin::new(&self.plugin), Ok)?;
        let instance = self.instance.insert(instance);
        let context = |review: &Review<'_>| {
            Some(Context {
                is_audit: true,
                ..context(&self.name, &self.plugin, review)?
            })
        };

        let mut given = input(&review);
        if self.is_pod_security {
            let Some(labels) = pod_security::labels_for(&mut review) else {
                return Ok(AdmissionResponse::default());
            };
            given.namespace_labels = labels.into_iter().collect();
        } else if wants(&self.plugin, AdmissionCall::Mutate, &request) {
            let answer = instance.review(AdmissionCall::Mutate, &given, context(&review))?;
            if answer.denial.is_some() {
                return Ok(answer);
            }
            if let Some(json) = answer.object {
                change(&mut review, &json).map_err(CallError::invalid)?;
                given = input(&review);
            }
        }
        instance.review(AdmissionCall::Validate, &given, context(&review))
    }
}

impl Iterator for PluginAudit {
    type Item = PluginAuditPiece;

    fn next(&mut self) -> Option<PluginAuditPiece> {
        let mut piece = self.progress.take()?;
        let started = Instant::now();
        let mut findings = Vec::new();
        while let Some((key, object)) = self.objects.next() {
            if self.failures >= MAX_FAILURES {
                piece.why = format!("the plugin has failed {MAX_FAILURES} times");
                break;
            }
            if self.findings + findings.len() >= MAX_FINDINGS {
                piece.why = format!("{MAX_FINDINGS} findings are the limit: audit one namespace at a time");
                break;
            }
            findings.extend(self.findings_of(&key, &object));
            piece.reviewed += 1;
            if findings.len() >= PIECE_FINDINGS || started.elapsed() >= PIECE_TIME {
                self.progress = Some(piece.clone());
                break;
            }
        }
        self.findings += findings.len();
        Some(PluginAuditPiece { findings, ..piece })
    }
}
