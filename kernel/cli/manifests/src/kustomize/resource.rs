//! Objects of a kustomization, with the names that they had before they were renamed.
use crate::{
    build_error::{Error, Result, refuse},
    doc::AnyObject,
    manifest::Manifest,
};
use sampan_api::views::ObjectMeta;
use std::collections::{BTreeSet, HashMap, HashSet};

/// The namespace of objects that name none, where namespaces are compared.
const DEFAULT_NAMESPACE: &str = "default";

/// A name that an object has or had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub namespace: String,
    pub name: String,
}

/// An object that a kustomization changes.
#[derive(Clone, Debug)]
pub struct Resource {
    pub manifest: Manifest,
    /// Earlier names, the original first. References and patches use any of them.
    pub earlier: Vec<Name>,
    /// Prefixes and suffixes of the kustomizations that the object went through, innermost first.
    pub prefixes: Vec<String>,
    pub suffixes: Vec<String>,
    /// True if a hash of the object's data is appended to its name.
    pub needs_hash: bool,
}

impl Resource {
    pub fn new(manifest: Manifest) -> Self {
        Resource {
            manifest,
            earlier: Vec::new(),
            prefixes: Vec::new(),
            suffixes: Vec::new(),
            needs_hash: false,
        }
    }

    pub fn api_version(&self) -> &str {
        AnyObject::new(&self.manifest.value).api_version()
    }

    pub fn kind(&self) -> &str {
        AnyObject::new(&self.manifest.value).kind()
    }

    pub fn name(&self) -> &str {
        AnyObject::new(&self.manifest.value).metadata().name()
    }

    /// Returns the namespace, or the default one.
    pub fn namespace(&self) -> &str {
        or_default(AnyObject::new(&self.manifest.value).metadata().namespace())
    }

    pub fn is_deleted(&self) -> bool {
        self.manifest.value.is_null()
    }

    /// Returns the names that the object had, and the current one.
    pub fn names(&self) -> impl Iterator<Item = (&str, &str)> {
        let earlier = self.earlier.iter();
        earlier
            .map(|earlier| (earlier.namespace.as_str(), earlier.name.as_str()))
            .chain([(self.namespace(), self.name())])
    }

    /// Records the current name, before it is changed.
    pub fn remember_name(&mut self) {
        let name = Name {
            namespace: self.namespace().to_owned(),
            name: self.name().to_owned(),
        };
        if self.earlier.last() != Some(&name) {
            self.earlier.push(name);
        }
    }

    /// Renames the object.
    pub fn rename(&mut self, name: String) {
        self.remember_name();
        if let Some(metadata) = super::fields::ensure(&mut self.manifest.value, &[AnyObject::METADATA]) {
            metadata.insert(ObjectMeta::NAME.into(), name.into());
        }
    }
}

/// Returns the namespace, or the default one if it is empty.
pub fn or_default(namespace: &str) -> &str {
    if namespace.is_empty() {
        DEFAULT_NAMESPACE
    } else {
        namespace
    }
}

/// The objects of a kustomization, in the order in which they were named.
#[derive(Debug, Default)]
pub struct Resources {
    pub all: Vec<Resource>,
    /// Identities of all objects at the time when they were added.
    known: HashSet<[String; 4]>,
    /// The positions in `all` by each name that an object has or had.
    positions: HashMap<String, BTreeSet<usize>>,
}

impl Resources {
    /// Adds an object.
    ///
    /// # Errors
    /// If there is another of that kind and name, or it has no name.
    pub fn add(&mut self, resource: Resource) -> Result<()> {
        if resource.name().is_empty() {
            refuse!(
                Invalid,
                "{}: metadata.name is not set",
                resource.manifest.place("metadata")
            );
        }
        if !self.known.insert(identity(&resource)) {
            refuse!(
                Invalid,
                "{}: {}",
                resource.manifest.place("metadata.name"),
                is_double(&resource)
            );
        }
        self.all.push(resource);
        self.note_names(self.all.len() - 1);
        Ok(())
    }

    /// Returns the positions of the objects that have or had a name.
    pub fn named(&self, name: &str) -> Vec<usize> {
        Vec::from_iter(self.positions.get(name).into_iter().flatten().copied())
    }

    /// Lets [`Resources::named`] find an object that may have a new name.
    pub fn note_names(&mut self, position: usize) {
        for (_, name) in self.all[position].names() {
            self.positions.entry(name.to_owned()).or_default().insert(position);
        }
    }

    /// Removes the objects that patches have deleted, and notes the positions and names of all others.
    pub fn compact(&mut self) {
        self.all.retain(|resource| !resource.is_deleted());
        self.positions.clear();
        (0..self.all.len()).for_each(|position| self.note_names(position));
    }

    /// Adds the objects of a base.
    ///
    /// # Errors
    /// As [`Resources::add`].
    pub fn extend(&mut self, other: Resources) -> Result<()> {
        other.all.into_iter().try_for_each(|resource| self.add(resource))
    }

    /// Checks that renamed objects differ.
    ///
    /// # Errors
    /// If two have the same kind and name.
    pub fn check_unique(&self) -> Result<()> {
        let mut known = HashSet::new();
        match self.all.iter().find(|resource| !known.insert(identity(resource))) {
            Some(resource) => Err(Error::Invalid(is_double(resource))),
            None => Ok(()),
        }
    }
}

fn identity(resource: &Resource) -> [String; 4] {
    let parts = [
        resource.api_version(),
        resource.kind(),
        resource.namespace(),
        resource.name(),
    ];
    parts.map(str::to_owned)
}

fn is_double(resource: &Resource) -> String {
    format!(
        "two objects of the kustomization are the {} \"{}\"",
        resource.kind(),
        resource.name()
    )
}
