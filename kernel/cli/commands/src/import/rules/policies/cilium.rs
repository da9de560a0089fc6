//! Turns one rule of a CiliumNetworkPolicy into the spec of a NetworkPolicy. Each error names the part without an exact equivalent,
//! and a field that this module does not know is such a part.
use crate::import::rules::cilium_kinds::PortProtocol;
use ipnet::IpNet;
use sampan_api::{
    pod_model::cidr,
    views::{
        IPBlock, LabelSelector, LabelSelectorRequirement, NetworkPolicyIngressRule, NetworkPolicyPort,
        NetworkPolicySpec, WrongType,
    },
};
use serde_json::{Value, json};

type Translated<T> = Result<T, String>;

const NAMESPACE: &str = "io.kubernetes.pod.namespace";
const NAMESPACE_LABEL: &str = "io.cilium.k8s.namespace.labels.";

fn only(value: &Value, known: &[&str]) -> Translated<()> {
    let fields = value.as_object().ok_or_else(|| format!("the value {value}"))?;
    let unknown = fields
        .iter()
        .find(|(name, value)| !known.contains(&name.as_str()) && !value.is_null());
    unknown.map_or(Ok(()), |(name, _)| Err(name.clone()))
}

/// Returns a list that may be missing. Cilium and Kubernetes differ in what an empty one selects.
fn items<'a>(holder: &'a Value, field: &str) -> Translated<&'a [Value]> {
    match &holder[field] {
        Value::Null => Ok(&[]),
        Value::Array(items) if !items.is_empty() => Ok(items),
        _ => Err(format!("an empty {field}")),
    }
}

fn wrong_type(wrong: WrongType) -> String {
    format!("the type of {}", wrong.path)
}

/// Returns the selectors of pods and of namespaces that a selector of endpoints consists of.
fn split(selector: &Value) -> Translated<(Value, Option<Value>)> {
    only(
        selector,
        &[LabelSelector::MATCH_LABELS.name, LabelSelector::MATCH_EXPRESSIONS.name],
    )?;
    let selector = LabelSelector::checked(selector).map_err(wrong_type)?;

    let mut parts = [json!({}), json!({})];
    let place = |key: &str| {
        let plain = key.strip_prefix("k8s:").or(key.strip_prefix("any:")).unwrap_or(key);
        match plain.strip_prefix(NAMESPACE_LABEL) {
            Some(label) => Ok((1, label.to_owned())),
            None if plain == NAMESPACE => Ok((1, "kubernetes.io/metadata.name".to_owned())),
            None if plain.contains(':') || plain.starts_with("io.cilium.") => Err(format!("the label {key}")),
            None => Ok((0, plain.to_owned())),
        }
    };

    for (key, value) in selector.match_labels().json().as_object().into_iter().flatten() {
        let (part, key) = place(key)?;
        let known = std::mem::replace(&mut parts[part][LabelSelector::MATCH_LABELS][&key], value.clone());
        if !known.is_null() && known != *value {
            return Err(format!("two values of the label {key}"));
        }
    }

    for expression in selector.match_expressions() {
        only(expression.json(), &["key", "operator", "values"])?;
        let (part, key) = place(expression.key())?;
        let mut expression = expression.json().clone();
        expression[LabelSelectorRequirement::KEY] = key.into();

        let known = LabelSelector::new(&parts[part]).match_expressions().as_slice();
        parts[part][LabelSelector::MATCH_EXPRESSIONS] = [known, &[expression]].concat().into();
    }

    let [pods, namespaces] = parts;
    Ok((pods, Some(namespaces).filter(|namespaces| *namespaces != json!({}))))
}

/// Returns the selector of the pods that a rule applies to.
pub fn own_pods(rule: &Value) -> Translated<Value> {
    let selector = &rule["endpointSelector"];
    match split(selector) {
        Ok((pods, None)) => Ok(pods),
        Ok(_) => Err("a namespace in its endpointSelector".to_owned()),
        Err(_) if selector.is_null() => Err("a missing endpointSelector".to_owned()),
        Err(why) => Err(why),
    }
}

/// Cilium's ranges match no pod and no node, so those that lie in a range become its exceptions.
pub fn block(range: &str, exceptions: &[Value], inside: Option<&[IpNet]>) -> Translated<Option<Value>> {
    let inside = inside.ok_or("a range, while the source does not tell the addresses of its pods")?;
    let parsed = cidr::parse(range).or_else(|| range.parse::<std::net::IpAddr>().ok().map(IpNet::from));
    let range = parsed.ok_or_else(|| format!("the range {range}"))?.trunc();
    if inside.iter().any(|own| own.contains(&range)) {
        return Ok(None);
    }
    let own = inside
        .iter()
        .filter(|own| range.contains(*own))
        .map(|own| Value::from(own.to_string()))
        .filter(|own| !exceptions.contains(own));
    let exceptions = Vec::from_iter(exceptions.iter().cloned().chain(own));
    let mut block = json!({"cidr": range.to_string()});
    if !exceptions.is_empty() {
        block[IPBlock::EXCEPT] = exceptions.into();
    }
    Ok(Some(json!({"ipBlock": block})))
}

/// Returns a port of a NetworkPolicy for each protocol of Cilium's port.
fn port_by_protocol(port: PortProtocol<'_>) -> Translated<Vec<Value>> {
    only(port.json(), &["port", "endPort", "protocol"])?;
    let name = port
        .port()
        .as_str()
        .map_or_else(|| port.port().to_string(), str::to_owned);

    let protocols = match port.protocol().as_str() {
        None if !port.protocol().is_null() => return Err(format!("the protocol {}", port.protocol())),
        None | Some("" | "ANY") => vec!["TCP", "UDP", "SCTP"],
        Some(protocol @ ("TCP" | "UDP" | "SCTP")) => vec![protocol],
        Some(other) => return Err(format!("the protocol {other}")),
    };

    let with_protocol = |protocol: &str| {
        let mut one = json!({"protocol": protocol});
        match name.parse::<u16>() {
            Ok(0) => {}
            Ok(number) => one[NetworkPolicyPort::PORT] = number.into(),
            Err(_) => one[NetworkPolicyPort::PORT] = name.as_str().into(),
        }
        if port.end_port().as_u64().is_some_and(|end| end > 0) {
            one[NetworkPolicyPort::END_PORT] = port.end_port().clone();
        }
        one
    };
    Ok(protocols.into_iter().map(with_protocol).collect())
}

fn ports(rule: &Value) -> Translated<Vec<Value>> {
    let mut all = Vec::new();
    for group in items(rule, "toPorts")? {
        only(group, &["ports", "rules"])?;
        let content = &group["rules"];
        // This rule only lets Cilium see the names that pods look up.
        if !content.is_null() && *content != json!({"dns": [{"matchPattern": "*"}]}) {
            return Err("rules for the content of requests".to_owned());
        }

        let ports = items(group, "ports")?;
        if ports.is_empty() {
            return Err("toPorts without ports".to_owned());
        }
        for port in ports {
            all.extend(port_by_protocol(PortProtocol::new(port))?);
        }
    }
    Ok(all)
}

/// Translates a rule of one direction, whose fields begin with `from` or `to`. It returns nothing for one that allows nothing.
fn allowance(rule: &Value, way: &str, inside: Option<&[IpNet]>) -> Translated<Option<Value>> {
    let [endpoints, ranges, sets, entities] =
        ["Endpoints", "CIDR", "CIDRSet", "Entities"].map(|name| format!("{way}{name}"));
    only(rule, &[&endpoints, &ranges, &sets, &entities, "toPorts"])?;

    let mut is_any = [&endpoints, &ranges, &sets, &entities]
        .iter()
        .all(|field| rule[field.as_str()].is_null());
    let ports = ports(rule)?;
    if is_any && ports.is_empty() {
        return Ok(None);
    }

    let mut peers = Vec::new();
    for selector in items(rule, &endpoints)? {
        peers.push(match split(selector)? {
            (pods, Some(namespaces)) => json!({"podSelector": pods, "namespaceSelector": namespaces}),
            (pods, None) => json!({"podSelector": pods}),
        });
    }
    for range in items(rule, &ranges)? {
        peers.extend(block(range.as_str().unwrap_or_default(), &[], inside)?);
    }
    for set in items(rule, &sets)? {
        only(set, &["cidr", "except"])?;
        let set = IPBlock::checked(set).map_err(wrong_type)?;
        peers.extend(block(set.cidr(), set.except().as_slice(), inside)?);
    }
    for entity in items(rule, &entities)? {
        match entity.as_str().unwrap_or_default() {
            "all" => is_any = true,
            "world" => peers.extend(
                [block("0.0.0.0/0", &[], inside)?, block("::/0", &[], inside)?]
                    .into_iter()
                    .flatten(),
            ),
            _ => return Err(format!("the entity {entity}")),
        }
    }

    let mut allowed = json!({});
    if !is_any {
        allowed[way] = peers.clone().into();
    }
    if !ports.is_empty() {
        allowed[NetworkPolicyIngressRule::PORTS] = ports.into();
    }
    Ok((is_any || !peers.is_empty()).then_some(allowed))
}

/// `inside` has the addresses of the cluster's pods and nodes, if they are known.
pub fn translate(rule: &Value, inside: Option<&[IpNet]>) -> Translated<Value> {
    only(
        rule,
        &["endpointSelector", "ingress", "egress", "description", "labels"],
    )?;

    let mut spec = json!({"podSelector": own_pods(rule)?});
    let mut types = Vec::new();
    for (direction, way, name) in [("ingress", "from", "Ingress"), ("egress", "to", "Egress")] {
        let rules = items(rule, direction)?;
        if !rules.is_empty() {
            let allowed: Translated<Vec<_>> = rules.iter().map(|rule| allowance(rule, way, inside)).collect();
            spec[direction] = allowed?.into_iter().flatten().collect();
            types.push(name);
        }
    }

    if types.is_empty() {
        return Err("a rule without ingress and egress".to_owned());
    }
    spec[NetworkPolicySpec::POLICY_TYPES] = types.into();
    Ok(spec)
}
