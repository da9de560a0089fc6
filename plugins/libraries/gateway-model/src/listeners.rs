//! Merges the listeners of a Gateway and its ListenerSets, and finds their conflicts.
use crate::{
    Cluster, Problem, check_fields, hostnames,
    parents::{ListenerSpec, Parent, route_kinds},
    precedence, read, tls,
    views::{self, GatewaySpec, ListenerTls},
};
use sampan_sdk::{
    Value,
    ingress_02::{ClientValidation, HostName, ListenerProtocol, Termination, TlsMode},
};
use std::collections::BTreeMap;

/// A port's number, and true for UDP.
pub type Port = (u16, bool);

#[derive(Default)]
pub struct Listener {
    pub name: String,
    pub group: String,
    pub hostname: String,
    pub port: Port,
    pub route_kinds: Vec<&'static str>,
    /// `None` if the listener has no entry. One with unusable certificates has one, so that no other gets its connections.
    pub binding: Option<(ListenerProtocol, HostName)>,
    pub tls: Option<TlsMode>,
    /// The reason why it is not accepted, besides a conflict.
    pub refusal: Option<Problem>,
    pub conflict: Option<Problem>,
    pub unresolved: Option<Problem>,
    /// The reason why it refuses every handshake.
    pub unusable: Option<Problem>,
}

fn binding(spec: &ListenerSpec<'_>, json: &Value) -> Result<(ListenerProtocol, HostName), Problem> {
    let protocol = match spec.protocol {
        "HTTP" => ListenerProtocol::Http,
        "HTTPS" | "TLS" => ListenerProtocol::Tls,
        "TCP" => ListenerProtocol::Tcp,
        "UDP" => ListenerProtocol::Udp,
        other => {
            let message = format!("the protocol is {other}, but must be HTTP, HTTPS, TLS, TCP or UDP");
            return Err(Problem::new("UnsupportedProtocol", &message));
        }
    };
    check_fields(json, "name hostname port protocol tls allowedRoutes")?;
    let host = hostnames::parse(spec.hostname).ok_or_else(|| Problem::unsupported("this hostname"))?;
    Ok((protocol, host))
}

impl Listener {
    fn new(parent: &Parent, view: views::Listener<'_>, cluster: &dyn Cluster) -> Self {
        let spec: ListenerSpec<'_> = match read(view.json()) {
            Ok(spec) => spec,
            Err(problem) => {
                return Listener {
                    name: view.name().unwrap_or_default().to_owned(),
                    refusal: Some(problem),
                    ..Listener::default()
                };
            }
        };

        let (route_kinds, unresolved) = route_kinds(&spec);
        let binding = binding(&spec, view.json());
        let mut listener = Listener {
            name: spec.name.to_owned(),
            group: parent.group(spec.name),
            hostname: spec.hostname.to_owned(),
            port: (spec.port, spec.protocol == "UDP"),
            route_kinds,
            refusal: binding.as_ref().err().cloned(),
            binding: binding.ok(),
            unresolved,
            ..Listener::default()
        };
        if matches!(listener.binding, Some((ListenerProtocol::Tls, _))) {
            listener.resolve_tls(parent, view.tls(), spec.protocol == "HTTPS", cluster);
        }
        listener
    }

    fn resolve_tls(&mut self, parent: &Parent, own: ListenerTls<'_>, is_https: bool, cluster: &dyn Cluster) {
        let unknown = check_fields(own.json(), "mode certificateRefs options").and(check_fields(own.options(), ""));
        self.refusal = unknown.err();
        if !is_https && own.mode() == "Passthrough" && self.refusal.is_none() {
            self.tls = Some(TlsMode::Passthrough);
            return;
        }

        let (mut certificates, problem) = tls::certificates(&parent.object, own.certificate_refs().json(), cluster);
        self.unusable = problem.clone().filter(|_| certificates.is_empty());
        self.unresolved = problem.or(self.unresolved.take());

        let validation = is_https.then(|| tls::client_validation(&parent.gateway, self.port.0, cluster));
        let clients = validation.flatten().map(|(authorities, mode)| {
            self.refusal = authorities.refusal().or(self.refusal.take());
            self.unresolved = authorities.unresolved.clone().or(self.unresolved.take());
            self.unusable = authorities.unresolved.or(self.unusable.take());
            ClientValidation {
                authorities: authorities.valid,
                mode,
            }
        });

        if self.problem().is_some() {
            certificates.clear();
        }
        let mode = if is_https { TlsMode::Https } else { TlsMode::Terminate };
        self.tls = Some(mode(Termination { certificates, clients }));
    }

    /// Returns why the listener serves nobody.
    pub fn problem(&self) -> Option<&Problem> {
        [&self.conflict, &self.refusal, &self.unusable]
            .into_iter()
            .flatten()
            .next()
    }

    fn conflict_with(&self, other: &Listener) -> Option<Problem> {
        let ((protocol, host), (other_protocol, other_host)) = self.binding.as_ref().zip(other.binding.as_ref())?;
        let (reason, what) = match self.port == other.port && self.group != other.group {
            true if protocol != other_protocol => ("ProtocolConflict", "another protocol"),
            true if host == other_host => ("HostnameConflict", "the same hostname"),
            _ => return None,
        };
        Some(Problem::new(
            reason,
            &format!("{} has {what} at this port", other.group),
        ))
    }

    fn set_conflict(&mut self, conflict: Option<Problem>) {
        if conflict.is_some() {
            (self.conflict, self.binding) = (conflict, None);
        }
    }
}

/// Returns a Gateway and then its ListenerSets, each with its listeners. A refused parent has none.
///
/// In a conflict the earlier parent wins. Within one parent no listener wins.
pub fn merge(gateway: Parent, cluster: &dyn Cluster) -> Vec<(Parent, Vec<Listener>)> {
    let sets = cluster.listener_sets(&gateway.object.key).into_iter();
    let mut by_age = BTreeMap::new();
    by_age.extend(sets.map(|set| (precedence(&set), gateway.of_set(set, cluster))));

    let mut merged: Vec<(Parent, Vec<Listener>)> = Vec::new();
    // The positions in `merged` of the listener for each host of a port, and under `None` of any at that port.
    let mut taken: BTreeMap<(Port, Option<HostName>), (usize, usize)> = BTreeMap::new();
    let claims = |one: &Listener| {
        let claims = one
            .binding
            .clone()
            .map(|(_, host)| [(one.port, None), (one.port, Some(host))]);
        claims.into_iter().flatten()
    };

    for parent in [gateway].into_iter().chain(by_age.into_values()) {
        let specs = GatewaySpec::new(parent.object.spec())
            .listeners()
            .iter()
            .filter(|_| parent.refusal.is_none());
        let mut own = Vec::from_iter(specs.map(|spec| Listener::new(&parent, spec, cluster)));
        for one in &mut own {
            let mut earlier = claims(one).filter_map(|claim| taken.get(&claim));
            one.set_conflict(earlier.find_map(|(parent, index)| one.conflict_with(&merged[*parent].1[*index])));
        }

        let conflicts = Vec::from_iter(
            own.iter()
                .map(|one| own.iter().find_map(|other| one.conflict_with(other))),
        );
        for (index, (one, conflict)) in own.iter_mut().zip(conflicts).enumerate() {
            one.set_conflict(conflict);
            taken.extend(claims(one).map(|claim| (claim, (merged.len(), index))));
        }
        merged.push((parent, own));
    }
    merged
}

/// Returns the name of a port in the Gateway's Service.
pub fn port_name((number, is_udp): Port) -> String {
    format!("{}-{number}", if is_udp { "udp" } else { "tcp" })
}
