//! The targets of a route: where a share of its requests goes, and how they and their responses are changed.
use super::{InvalidRoute, options::RouteOptions};
use crate::ingress::{headers, spellings};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use sampan_node_plugins::ingress::{Action, Forward, HeaderChange, PathRewrite, Redirect, Route, Target};
use std::ops::Range;

/// It includes the changes that its route has for all targets.
pub struct CompiledTarget {
    pub outcome: Outcome,
    pub path: Option<PathRewrite>,
    pub request_headers: HeaderChanges,
    pub response_headers: HeaderChanges,
}

pub enum Outcome {
    Pool(String),
    Redirect(StatusCode, Box<Redirect>),
    Respond(StatusCode, String),
}

impl From<InvalidRoute> for Outcome {
    fn from(why: InvalidRoute) -> Self {
        Outcome::Respond(
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("the route of this request {why}"),
        )
    }
}

/// Returns at least one target, each after the sum of the weights up to it.
pub fn of_route(route: &Route) -> Result<Vec<(u64, CompiledTarget)>, InvalidRoute> {
    let outcome = match &route.action {
        Action::Forward(forward) => {
            let mut sum = 0;
            let mut targets = Vec::with_capacity(forward.targets.len());
            for target in forward.targets.iter().filter(|target| target.weight > 0) {
                sum += u64::from(target.weight);
                targets.push((sum, CompiledTarget::new(route, forward, target)?));
            }
            if !targets.is_empty() {
                return Ok(targets);
            }
            InvalidRoute::NoBackend.into()
        }
        Action::Redirect(to) => redirect(to)?,
        Action::Respond(fixed) => Outcome::Respond(status(fixed.status, 200..600)?, fixed.body.trim_end().to_owned()),
    };
    let target = CompiledTarget {
        response_headers: HeaderChanges::new(&route.response_headers, &[])?,
        ..CompiledTarget::plain(outcome)
    };
    Ok(vec![(1, target)])
}

fn redirect(to: &Redirect) -> Result<Outcome, InvalidRoute> {
    Ok(Outcome::Redirect(status(to.status, 300..400)?, Box::new(to.clone())))
}

fn status(number: u16, valid: Range<u16>) -> Result<StatusCode, InvalidRoute> {
    let status = StatusCode::from_u16(number).ok().filter(|_| valid.contains(&number));
    status.ok_or(InvalidRoute::Status(number))
}

impl CompiledTarget {
    pub fn plain(outcome: Outcome) -> Self {
        CompiledTarget {
            outcome,
            path: None,
            request_headers: HeaderChanges::default(),
            response_headers: HeaderChanges::default(),
        }
    }

    fn new(route: &Route, forward: &Forward, target: &Target) -> Result<Self, InvalidRoute> {
        let mut request_headers = HeaderChanges::new(&forward.request_headers, &target.request_headers)?;
        if let Some(host) = target.host.as_ref().or(forward.host.as_ref()) {
            request_headers.0.push(Change::Set(header::HOST, host.parse()?));
        }
        let (outcome, path) = match (&target.redirect, &target.pool) {
            (Some(to), _) => (redirect(to)?, None),
            (None, Some(pool)) => (
                Outcome::Pool(pool.clone()),
                target.path.as_ref().or(forward.path.as_ref()),
            ),
            (None, None) => (InvalidRoute::NoBackend.into(), None),
        };
        Ok(CompiledTarget {
            outcome,
            path: path.cloned(),
            request_headers,
            response_headers: HeaderChanges::new(&route.response_headers, &target.response_headers)?,
        })
    }
}

#[derive(Default)]
pub struct HeaderChanges(Vec<Change>);

enum Change {
    Set(HeaderName, HeaderValue),
    Add(HeaderName, HeaderValue),
    Remove(HeaderName),
}

impl HeaderChanges {
    fn new(of_route: &[HeaderChange], of_target: &[HeaderChange]) -> Result<Self, InvalidRoute> {
        let of_route = of_route.iter().filter(|change| !RouteOptions::is_stated_by(change));
        let changes = of_route.chain(of_target).map(Change::new);
        changes.collect::<Result<_, _>>().map(HeaderChanges)
    }

    /// Removes what a backend could take for a header that these changes set or remove. Removing `X_Role` keeps `X-Role`.
    pub fn remove_other_spellings(&self, headers: &mut HeaderMap) {
        if self.0.is_empty() {
            return;
        }
        spellings::remove_if(headers, |own| {
            self.0.iter().any(|change| match change {
                Change::Set(name, _) => own != name.as_str() && spellings::are_alike(own, name.as_str()),
                Change::Remove(name) => spellings::are_alike(own, name.as_str()) && spellings::is_unusual(own),
                Change::Add(..) => false,
            })
        });
    }

    pub fn apply(&self, headers: &mut HeaderMap) {
        for change in &self.0 {
            match change {
                Change::Set(name, value) => _ = headers.insert(name, value.clone()),
                Change::Add(name, value) => _ = headers.append(name, value.clone()),
                Change::Remove(name) => _ = headers.remove(name),
            }
        }
    }
}

impl Change {
    fn new(change: &HeaderChange) -> Result<Self, InvalidRoute> {
        let change = match change {
            HeaderChange::Set(one) => Change::Set(one.name.parse()?, one.value.parse()?),
            HeaderChange::Add(one) => Change::Add(one.name.parse()?, one.value.parse()?),
            HeaderChange::Remove(name) => Change::Remove(name.parse()?),
        };
        // Routes share connections, so none may change where a message ends.
        let (name, is_reserved) = match &change {
            Change::Set(name, _) => (name, headers::is_hop_by_hop(name.as_str())),
            Change::Add(name, _) => (name, headers::is_hop_by_hop(name.as_str()) || name == header::HOST),
            Change::Remove(name) => (name, false),
        };
        if is_reserved || name == header::CONTENT_LENGTH {
            return Err(InvalidRoute::ReservedHeader(name.clone()));
        }
        Ok(change)
    }
}
