//! The parsed objects of a kind, which an instance keeps between requests.
use gatekeeper_rego::budget;
use sampan_sdk::admission::cluster::{self, Kind, Query, ReadError};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// Work for each listed object that the budget would not see: the server copies it, and the cache compares it.
const OBJECT: u64 = 10_000;

pub struct Cache<T> {
    revision: Option<u64>,
    /// By their JSON, so that a change of one template does not compile the others again.
    objects: BTreeMap<String, T>,
}

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Cache {
            revision: None,
            objects: BTreeMap::new(),
        }
    }
}

impl<T: DeserializeOwned> Cache<T> {
    /// Makes the objects those of the request's revision, which it returns. A kind that is not served has neither. If the budget
    /// ends, the next request continues.
    pub fn refresh(&mut self, kind: &Kind) -> Result<Option<u64>, String> {
        let revision = match cluster::revision(kind) {
            Ok(revision) => Some(revision),
            Err(ReadError::UnknownKind(_)) => {
                *self = Cache::default();
                None
            }
            Err(error) => return Err(error.message().to_owned()),
        };
        if revision != self.revision {
            self.revision = None;
            self.list(kind)
                .map_err(|why| format!("cannot read {} of {}: {why}", kind.kind, kind.api_version))?;
            self.revision = revision;
        }
        Ok(revision)
    }

    fn list(&mut self, kind: &Kind) -> Result<(), String> {
        let mut texts = cluster::list(kind, &Query::default()).map_err(|error| error.message().to_owned())?;
        texts.sort_unstable();
        self.objects.retain(|text, _| texts.binary_search(text).is_ok());
        texts.retain(|text| !self.objects.contains_key(text));
        for text in texts {
            budget::check()?;
            let object = parse(&text)?;
            self.objects.insert(text, object);
        }
        budget::charge(OBJECT * self.objects.len() as u64);
        Ok(())
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.objects.values()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.objects.values_mut()
    }
}

pub fn parse<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    serde_json::from_str(json).map_err(|error| error.to_string())
}
