//! Which certificates a revocation covers. No clock has a part in that.
use serde::{Deserialize, Serialize};

const URI_PREFIX: &str = "urn:sampan:lineage:";

/// What a certificate shares with all its renewals. The default is that of a certificate without one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// Random.
    pub id: u64,
    /// The highest generation of a revocation when the first certificate was issued.
    pub generation: u64,
}

impl Lineage {
    /// Reads an alternative name of a certificate.
    pub fn of_uri(uri: &str) -> Option<Self> {
        let (id, generation) = uri.strip_prefix(URI_PREFIX)?.split_once(':')?;
        Some(Lineage {
            id: u64::from_str_radix(id, 16).ok()?,
            generation: generation.parse().ok()?,
        })
    }

    /// Returns the alternative name for a certificate. Those of generation 0 have none.
    pub fn uri(self) -> Option<String> {
        (self.generation > 0).then(|| format!("{URI_PREFIX}{}:{}", self.name(), self.generation))
    }

    /// Returns the id in hexadecimal; empty for generation 0.
    pub fn name(self) -> String {
        match self.generation {
            0 => String::new(),
            _ => format!("{:016x}", self.id),
        }
    }
}

/// Covers a user's certificates below a generation.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Revocation {
    pub user: String,
    pub generation: u64,
    /// Unless it is empty, only the lineage with this [name](Lineage::name) is covered.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub lineage: String,
}

impl Revocation {
    /// Returns the revocation of one lineage. A certificate without one may have been renewed to any other without one.
    pub fn of_lineage(user: &str, lineage: Lineage) -> Self {
        Revocation {
            user: user.to_owned(),
            generation: lineage.generation.saturating_add(1),
            lineage: lineage.name(),
        }
    }

    pub fn covers(&self, user: &str, lineage: Lineage) -> bool {
        self.user == user
            && lineage.generation < self.generation
            && (self.lineage.is_empty() || self.lineage == lineage.name())
    }
}

/// The revocations in force, sorted by user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Revocation>")]
pub struct Revocations(Vec<Revocation>);

impl From<Vec<Revocation>> for Revocations {
    fn from(mut all: Vec<Revocation>) -> Self {
        all.sort_unstable();
        Revocations(all)
    }
}

impl Revocations {
    pub fn all(&self) -> &[Revocation] {
        &self.0
    }

    pub fn cover(&self, user: &str, lineage: Lineage) -> bool {
        let first = self.0.partition_point(|one| one.user.as_str() < user);
        let mut of_user = self.0[first..].iter().take_while(|one| one.user == user);
        of_user.any(|one| one.covers(user, lineage))
    }
}
