//! Hands out each annotation once, and collects the problems of the invalid ones and of those that are left.
use super::{
    PREFIX, Problem, Rules,
    values::{self, Parsed},
};
use crate::{Meaning, ingress, is_off};
use std::collections::BTreeMap;

/// Restrictions that are recognised with a typo, which may remove the word that `meaning` looks for.
const MAY_BE_MISSPELT: [&str; 7] = [
    "auth-url",
    "auth-type",
    "auth-secret",
    "auth-tls-secret",
    "ssl-passthrough",
    "proxy-ssl-verify",
    "whitelist-source-range",
];

/// The beginnings of names that are left, each with the likely cause.
#[rustfmt::skip]
const CAUSES: &[(&[&str], &str)] = &[
    (&["auth-snippet"], "snippets are not run: remove it if it only sets X-Forwarded-Host, -Method, -Proto or -Uri, which are sent anyway"),
    (&["auth-secret", "auth-realm"], "it needs auth-type: basic"),
    (&["auth-signin", "auth-method", "auth-response-headers"], "it needs a valid auth-url"),
    (&["auth-tls-"], "it is unknown, or needs a valid auth-tls-secret"),
    (&["cors-"], "it is unknown, or needs enable-cors: \"true\""),
    (&["canary-"], "it is unknown, or needs canary: \"true\""),
    (&["session-cookie-"], "it is not supported, or needs affinity: cookie"),
    (&["proxy-ssl-"], "it is not supported, or needs backend-protocol: HTTPS"),
    (&["proxy-connect-timeout"], "the proxy tries the next backend after 3 seconds"),
    (&["proxy-buffer"], "the proxy streams the bodies of all responses"),
    (&["client-body-buffer-size"], "the buffers of proxy-request-buffering have fixed limits"),
];

pub struct Reader<'a> {
    pub rules: &'a Rules<'a>,
    /// The unread annotations of ingress-nginx, without their prefix.
    unread: BTreeMap<&'a str, &'a str>,
    others: BTreeMap<&'a str, &'a str>,
    problems: Vec<Problem>,
}

impl<'a> Reader<'a> {
    pub fn new(annotations: impl Iterator<Item = (&'a str, &'a str)>, rules: &'a Rules<'a>) -> Self {
        let mut unread = BTreeMap::new();
        let mut others = BTreeMap::new();
        for (key, value) in annotations {
            match key.strip_prefix(PREFIX) {
                Some(name) => unread.insert(name, value.trim()),
                None => others.insert(key, value),
            };
        }
        Reader {
            rules,
            unread,
            others,
            problems: Vec::new(),
        }
    }

    /// Closes the Ingress if its values have more bytes than this.
    pub fn limit_size(&mut self, max: usize) {
        let sizes = || self.unread.iter().map(|(name, value)| (value.len(), *name));
        if sizes().map(|(size, _)| size).sum::<usize>() > max
            && let Some((_, name)) = sizes().max()
        {
            self.close(name, "it is too long for so many paths: split the Ingress");
        }
    }

    pub fn has(&self, name: &str) -> bool {
        self.unread.contains_key(name)
    }

    pub fn is_empty(&self, name: &str) -> bool {
        self.unread.get(name) == Some(&"")
    }

    /// Takes a misspelling of an absent list, and returns whether there was one.
    pub fn take_misspelt(&mut self, name: &str) -> bool {
        let found = self.unread.keys().copied().find(|own| ingress::resembles(own, name));
        if let Some(own) = found {
            self.unread.remove(own);
            self.ignore(own, &format!("did you mean {name}? Until then that list is empty"));
        }
        found.is_some()
    }

    pub fn has_filter(&self) -> bool {
        self.others.contains_key(ingress::FILTER)
    }

    /// Takes an annotation. An empty one counts as absent.
    fn take(&mut self, name: &str) -> Option<&'a str> {
        self.unread.remove(name).filter(|value| !value.is_empty())
    }

    /// Takes an annotation that has no effect if it is invalid.
    pub fn option<T>(&mut self, name: &str, parse: impl FnOnce(&str) -> Parsed<T>) -> Option<T> {
        parse(self.take(name)?).map_err(|why| self.ignore(name, &why)).ok()
    }

    /// As `option`, for the whole key of one of Sampan's annotations.
    pub fn own_option<T>(&mut self, key: &str, parse: impl FnOnce(&str) -> Parsed<T>) -> Option<T> {
        let value = self
            .others
            .remove(key)
            .map(str::trim)
            .filter(|value| !value.is_empty())?;
        parse(value).map_err(|why| self.add(key.to_owned(), false, why)).ok()
    }

    /// Returns the value of a whole key, and leaves it unread.
    pub fn peek(&self, key: &str) -> Option<&'a str> {
        let of_nginx = key.strip_prefix(PREFIX).and_then(|name| self.unread.get(name));
        of_nginx.or(self.others.get(key)).copied()
    }

    pub fn flag(&mut self, name: &str) -> bool {
        self.option(name, values::boolean).unwrap_or(false)
    }

    /// Takes an annotation that closes the Ingress if it is invalid.
    pub fn strict<T>(&mut self, name: &str, parse: impl FnOnce(&str) -> Parsed<T>) -> Option<T> {
        parse(self.take(name)?).map_err(|why| self.close(name, &why)).ok()
    }

    /// As `strict`, for an annotation that may be turned off.
    pub fn restriction<T>(&mut self, name: &str, parse: impl FnOnce(&str) -> Parsed<T>) -> Option<T> {
        self.strict(name, |text| (!is_off(text)).then(|| parse(text)).transpose())?
    }

    /// Takes the name of a Secret.
    pub fn secret(&mut self, name: &str) -> Option<String> {
        let namespace = self.rules.namespace;
        self.restriction(name, |text| values::secret(text, namespace))
    }

    /// Takes annotations that have no effect.
    pub fn skip(&mut self, names: &[&str], why: &str) {
        for name in names {
            self.option::<()>(name, |_| Err(why.to_owned()));
        }
    }

    pub fn ignore(&mut self, name: &str, why: &str) {
        self.add(format!("{PREFIX}{name}"), false, why.to_owned());
    }

    pub fn close(&mut self, name: &str, why: &str) {
        let key = format!("{PREFIX}{name}");
        let message = format!("{}: {why}", ingress::consequence(&key));
        self.add(key, true, message);
    }

    fn add(&mut self, key: String, closes: bool, message: String) {
        self.problems.push(Problem { key, closes, message });
    }

    /// Returns all problems.
    pub fn finish(&mut self) -> Vec<Problem> {
        for (name, value) in std::mem::take(&mut self.unread) {
            self.judge_unread(name, value);
        }
        for (key, value) in std::mem::take(&mut self.others) {
            match ingress::meaning(key, value) {
                Meaning::Accepted => {}
                Meaning::NoEffect => self.add(key.to_owned(), false, ingress::FOR_ANOTHER.to_owned()),
                Meaning::Restriction => self.add(key.to_owned(), true, ingress::refusal(key)),
            }
        }
        std::mem::take(&mut self.problems)
    }

    fn judge_unread(&mut self, name: &str, value: &str) {
        let is_meant = |known: &&str| *known != name && ingress::resembles(name, known) && !is_off(value);
        if let Some(meant) = MAY_BE_MISSPELT.into_iter().find(is_meant) {
            return self.close(name, &format!("did you mean {meant}?"));
        }
        let key = format!("{PREFIX}{name}");
        let mut causes = CAUSES.iter();
        let cause = causes.find(|(starts, _)| starts.iter().any(|start| name.starts_with(start)));
        match (ingress::meaning(&key, value), cause.map(|(_, cause)| *cause)) {
            (Meaning::Accepted, _) => {}
            (Meaning::NoEffect, _) if name.ends_with("-buffering") && is_off(value) => {}
            (Meaning::NoEffect, cause) => self.ignore(name, cause.unwrap_or("Sampan does not support it")),
            (Meaning::Restriction, Some(cause)) => self.close(name, cause),
            (Meaning::Restriction, None) => self.add(key.clone(), true, ingress::refusal(&key)),
        }
    }
}
