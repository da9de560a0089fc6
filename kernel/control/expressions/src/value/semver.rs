//! Semantic versions, as Kubernetes' CEL reads them.

const MAX_BYTES: usize = 256;

/// A version without its build metadata, which has no precedence. The order of the fields is that of their precedence.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version {
    pub numbers: [i64; 3],
    prerelease: semver::Prerelease,
}

impl Version {
    /// With `lenient`, a leading `v`, leading zeros and missing numbers are allowed.
    pub fn parse(text: &str, lenient: bool) -> Option<Version> {
        if text.len() > MAX_BYTES {
            return None;
        }
        let text = if lenient { &normalised(text)? } else { text };
        let version = semver::Version::parse(text).ok()?;
        let [major, minor, patch] = [version.major, version.minor, version.patch].map(i64::try_from);
        Some(Version {
            numbers: [major.ok()?, minor.ok()?, patch.ok()?],
            prerelease: version.pre,
        })
    }

    pub fn bytes(&self) -> usize {
        self.prerelease.len()
    }
}

/// Returns the strict form of a lenient version.
fn normalised(text: &str) -> Option<String> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let (numbers, suffix) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    let numbers = numbers.split('.').map(|number| number.parse::<u64>().ok());
    match numbers.collect::<Option<Vec<_>>>()?[..] {
        [major] => Some(format!("{major}.0.0{suffix}")),
        [major, minor] => Some(format!("{major}.{minor}.0{suffix}")),
        [major, minor, patch] => Some(format!("{major}.{minor}.{patch}{suffix}")),
        _ => None,
    }
}
