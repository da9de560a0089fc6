//! One effect of a change, with the objects that a caller must be allowed to get to see it.
use sampan_api::{
    Key, Object, kinds, rpc, storage,
    views::{ObjectReference, PersistentVolumeSpec},
};

pub struct Finding {
    pub key: Key,
    kind: &'static str,
    /// What happens, in words that are the same in two runs that do the same.
    what: String,
    /// The reason, which may have generated names.
    why: String,
    pub harmful: bool,
    pods: Vec<String>,
    /// The other objects that the words tell of. One without a name stands for all of its resource and namespace.
    pub mentions: Vec<Key>,
    /// The same effect in other words, for a caller who may not get all of these objects.
    pub substitute: Option<Box<Finding>>,
}

impl Finding {
    pub fn note(key: &Key, kind: &'static str, what: impl Into<String>) -> Self {
        Finding {
            key: key.clone(),
            kind,
            what: what.into(),
            why: String::new(),
            harmful: false,
            pods: Vec::new(),
            mentions: Vec::new(),
            substitute: None,
        }
    }

    pub fn harm(key: &Key, kind: &'static str, what: impl Into<String>) -> Self {
        Finding {
            harmful: true,
            ..Finding::note(key, kind, what)
        }
    }

    pub fn because(self, why: &str) -> Self {
        Finding {
            why: format!(": {why}"),
            ..self
        }
    }

    /// Marks the effect as one about the pods of its namespace, and names those that exist. A caller who may get only the
    /// workload learns what its status would tell.
    pub fn of_pods(mut self, pods: Vec<String>) -> Self {
        self.substitute = Some(Box::new(Finding {
            harmful: self.harmful,
            ..Finding::note(&self.key, self.kind, &self.what)
        }));
        self.mentions.push(Key::new("pods", &self.key.namespace, ""));
        Finding { pods, ..self }
    }

    /// Returns what a plan that has stopped early may say. It has not seen the end, so only what cannot be reversed is certain.
    pub fn unfinished(mut self) -> Option<Self> {
        match self.kind {
            "DataUnused" => return None,
            "Deleted" | "DataDeleted" | "DataUnavailable" | "NoQuorum" | "Preempted" | "PluginFails" => {}
            "JobFails" | "ScratchDeleted" => {}
            _ => self.what.insert_str(0, "so far: "),
        }
        self.substitute = self.substitute.and_then(|other| other.unfinished().map(Box::new));
        Some(self)
    }

    pub fn identity(&self) -> (&Key, &str, &str) {
        (&self.key, self.kind, &self.what)
    }

    /// Returns the effect for a caller who may get these objects.
    pub fn shown(self, may_get: &dyn Fn(&Key) -> bool) -> Option<rpc::Effect> {
        if !may_get(&self.key) || !self.mentions.iter().all(may_get) {
            return self.substitute?.shown(may_get);
        }
        Some(rpc::Effect {
            key: Some((&self.key).into()),
            r#type: self.kind.to_owned(),
            message: self.what + &self.why,
            harmful: self.harmful,
            pods: self.pods,
        })
    }
}

/// Returns the name of an object in a sentence, such as `namespace shop`.
pub fn named(key: &Key) -> String {
    let kind = kinds::of_resource(&key.resource).map_or(&*key.resource, |kind| kind.singular);
    format!("{kind} {}", key.name)
}

/// Returns `1 pod` or `3 pods`.
pub fn count_pods(count: usize) -> String {
    format!("{count} pod{}", if count == 1 { "" } else { "s" })
}

/// Returns the claim that a volume is bound to.
pub fn claim_of(volume: &Object) -> Option<Key> {
    let spec = volume.field_value("spec");
    let claim = PersistentVolumeSpec::new(&spec).claim_ref();
    let is_named = claim.has(ObjectReference::NAMESPACE) && claim.has(ObjectReference::NAME);
    is_named.then(|| Key::new(storage::CLAIMS, claim.namespace(), claim.name()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_that_has_stopped_early_promises_nothing() {
        let key = Key::new(storage::CLAIMS, "shop", "data");
        let text = |kind, what: &str| {
            let finding = Finding::note(&key, kind, what).of_pods(Vec::new()).unfinished()?;
            Some(finding.shown(&|key| key.resource != "pods")?.message)
        };
        assert_eq!(text("DataUnused", "keeps its data"), None);
        assert_eq!(text("NotRestarting", "runs on").unwrap(), "so far: runs on");
        assert_eq!(text("DataDeleted", "DATA DELETED").unwrap(), "DATA DELETED");
    }
}
