//! URLs: absolute ones, and absolute paths.
use crate::{
    Budget, Value as V,
    error::{EvalError, Evaluated},
};
use std::{collections::BTreeMap, rc::Rc};

/// The parts of a URL as they were written. The crate `url` would drop a default port and add a path.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Url {
    scheme: String,
    /// With the port.
    host: String,
    path: String,
    query: String,
}

impl Url {
    pub fn parse(text: &str) -> Option<Url> {
        let rest = text.split('#').next()?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (scheme, rest) = if rest.starts_with('/') {
            ("", rest)
        } else {
            rest.split_once(':')?
        };
        let (authority, path) = match rest.strip_prefix("//").filter(|_| !scheme.is_empty()) {
            Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
            None => ("", if rest.starts_with('/') { rest } else { "" }),
        };
        let url = Url {
            scheme: scheme.to_ascii_lowercase(),
            host: authority.rsplit('@').next()?.to_owned(),
            path: path.to_owned(),
            query: query.to_owned(),
        };
        let is_valid = (text.starts_with('/') || text.starts_with(|c: char| c.is_ascii_alphabetic()))
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
            && !text.contains(|c: char| c.is_ascii_control())
            && !url.host.contains([' ', '\\', '^', '`', '{', '|', '}'])
            && url.name_and_port().1.bytes().all(|byte| byte.is_ascii_digit());
        is_valid.then_some(url)
    }

    pub fn bytes(&self) -> usize {
        self.scheme.len() + self.host.len() + self.path.len() + self.query.len()
    }

    fn name_and_port(&self) -> (&str, &str) {
        let split = self.host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
        let (name, port) = split.unwrap_or((&self.host, ""));
        (name.trim_start_matches('[').trim_end_matches(']'), port)
    }
}

pub(super) fn call<'a>(name: &str, arguments: &[V<'a>], budget: &mut Budget) -> Evaluated<V<'a>> {
    let invalid = |text: &str| EvalError::failed(format!("\"{text}\" is not an absolute URL or path"));
    Ok(match (name, arguments) {
        ("isURL", [V::String(text)]) => V::Bool(Url::parse(text).is_some()),
        ("url", [V::String(text)]) => V::Url(Rc::new(Url::parse(text).ok_or_else(|| invalid(text))?)),
        ("getScheme", [V::Url(url)]) => V::string(url.scheme.as_str()),
        ("getHost", [V::Url(url)]) => V::string(url.host.as_str()),
        ("getHostname", [V::Url(url)]) => V::string(url.name_and_port().0),
        ("getPort", [V::Url(url)]) => V::string(url.name_and_port().1),
        ("getEscapedPath", [V::Url(url)]) => V::string(url.path.bytes().map(escaped).collect::<String>()),
        ("getQuery", [V::Url(url)]) => {
            let mut values = BTreeMap::<_, Vec<_>>::new();
            for (name, value) in url::form_urlencoded::parse(url.query.as_bytes()) {
                budget.charge(1)?;
                values.entry(name).or_default().push(V::string(value));
            }
            V::map(
                values
                    .into_iter()
                    .map(|(name, values)| (V::string(name), V::list(values)))
                    .collect(),
            )
        }
        _ => return Err(EvalError::NoOverload),
    })
}

fn escaped(byte: u8) -> String {
    if byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/%[]".contains(&byte) {
        char::from(byte).to_string()
    } else {
        format!("%{byte:02X}")
    }
}
