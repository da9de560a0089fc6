//! Determines a Service's IP families and its address in each, from `ipFamilyPolicy`, `ipFamilies`, `clusterIPs` and the
//! cluster's ranges. The rules are those of Kubernetes:
//! <https://kubernetes.io/docs/concepts/services-networking/dual-stack/#services>.
use super::addresses::ServiceRanges;
use crate::Causes;
use sampan_api::{
    ApiError,
    views::{List, ServiceSpec},
};
use serde_json::{Value, json};
use std::net::IpAddr;

const SINGLE: &str = "SingleStack";
const PREFER: &str = "PreferDualStack";
const REQUIRE: &str = "RequireDualStack";

/// The `clusterIP` of a headless Service.
const NONE: &str = "None";

/// The families and addresses of a Service.
#[derive(Debug)]
pub struct Wanted {
    policy: &'static str,
    /// For each family whether it is IPv6, the primary one first.
    families: Vec<bool>,
    /// The requested addresses, in the order of the families. None for a headless Service.
    addresses: Option<Vec<IpAddr>>,
}

fn name(is_v6: bool) -> &'static str {
    if is_v6 { "IPv6" } else { "IPv4" }
}

/// Returns the non-empty strings of a list.
fn texts<'a>(list: List<'a, &'a str>) -> Vec<&'a str> {
    list.iter().filter(|text| !text.is_empty()).collect()
}

/// Returns the addresses in a spec: `clusterIPs`, with `clusterIP` as the first.
fn named(spec: ServiceSpec<'_>) -> Vec<&str> {
    let first = Some(spec.cluster_ip()).filter(|text| !text.is_empty());
    let mut all = texts(spec.cluster_ips());
    if let Some(first) = first {
        match all.first_mut() {
            Some(known) => *known = first,
            None => all.push(first),
        }
    }
    all
}

/// The requested spec and the previous one, while they are evaluated.
struct Reading<'a> {
    spec: ServiceSpec<'a>,
    before: ServiceSpec<'a>,
    ranges: &'a ServiceRanges,
    causes: &'a mut Causes,
}

/// Determines the families and addresses of a Service from its spec and the previous one.
pub fn wanted(spec: ServiceSpec<'_>, before: ServiceSpec<'_>, ranges: &ServiceRanges, causes: &mut Causes) -> Wanted {
    Reading {
        spec,
        before,
        ranges,
        causes,
    }
    .read()
}

impl Reading<'_> {
    fn cause(&mut self, field: &str, message: String) {
        self.causes.add(format!("spec.{field}"), message);
    }

    fn read(&mut self) -> Wanted {
        let Reading { spec, before, .. } = *self;
        let is_dual = self.ranges.addresses.is_dual();

        let had = named(before);
        let mut named = named(spec);
        if named.is_empty() {
            named.clone_from(&had);
        }
        let is_headless = named.first() == Some(&NONE);
        let mut addresses = if is_headless {
            Vec::new()
        } else {
            self.addresses(&named, &had)
        };

        let (mut families, has_requested_families) = self.families(&addresses);
        let asked = self.policy(families.len().max(addresses.len()));
        if families.is_empty() {
            families.push(false);
        }

        // A request for a single family drops the second one if that was assigned automatically, and is an error if it names
        // two itself.
        if asked == SINGLE && families.len().max(addresses.len()) > 1 {
            let kept = texts(before.ip_families()).starts_with(&texts(spec.ip_families())) && had.starts_with(&named);
            if !kept {
                let field = if families.len() > 1 { "ipFamilies" } else { "clusterIPs" };
                let message = format!("may have one value only unless ipFamilyPolicy is {PREFER} or {REQUIRE}");
                self.cause(field, message);
            }
            families.truncate(1);
            addresses.truncate(1);
        }

        // As in Kubernetes, the endpoints of a headless Service without a selector may be of any family.
        let needs_no_range = is_headless && spec.selector().is_empty();
        let policy = match asked {
            "" if needs_no_range && !has_requested_families && is_dual => REQUIRE,
            "" => SINGLE,
            policy => policy,
        };
        if policy == REQUIRE && !is_dual && !needs_no_range {
            self.cause(
                "ipFamilyPolicy",
                format!("this cluster only has {}: use {PREFER} instead", name(false)),
            );
        } else if (policy == REQUIRE || (policy == PREFER && is_dual)) && families.len() == 1 {
            families.push(!families[0]);
        }

        if !needs_no_range {
            self.check_ranges(&families);
        }
        self.check(&families, &addresses);
        Wanted {
            policy,
            families,
            addresses: (!is_headless).then_some(addresses),
        }
    }

    /// Returns the requested addresses, and reports those outside the ranges. A Service keeps an address whose ServiceCIDR is gone.
    fn addresses(&mut self, named: &[&str], had: &[&str]) -> Vec<IpAddr> {
        let mut found = Vec::new();
        for (at, text) in named.iter().enumerate() {
            let message = match text.parse::<IpAddr>() {
                Ok(address) if had.contains(text) => {
                    found.push(address);
                    continue;
                }
                Ok(address) if self.ranges.contains(address) => {
                    found.push(address);
                    let Some(machine) = self.ranges.machine_at(address) else {
                        continue;
                    };
                    format!("\"{text}\" is an address of {machine}: leave it out to get a free one")
                }
                Ok(address) if self.ranges.is_reserved(address) => format!(
                    "\"{text}\" is reserved, as the first or last address of its range: leave it out to get a free one"
                ),
                parsed => match self.ranges.describe(parsed.is_ok_and(|address| address.is_ipv6())) {
                    Some(all) => format!(
                        "\"{text}\" is not an address in {all}: leave it out to get a free one, or add its range with a ServiceCIDR. A new cluster takes its range from --service-cidr"
                    ),
                    None => format!("\"{text}\" is an IPv6 address, and this cluster has no such range"),
                },
            };
            match at {
                0 => self.cause("clusterIP", message),
                _ => self.cause(&format!("clusterIPs[{at}]"), message),
            }
        }

        if named.len() > 2 {
            self.cause("clusterIPs", "at most one of each family".to_owned());
        }
        found
    }

    /// Returns the families, requested or implied by addresses, and whether any were requested.
    fn families(&mut self, addresses: &[IpAddr]) -> (Vec<bool>, bool) {
        let mut requested_families = texts(self.spec.ip_families());
        if requested_families.is_empty() {
            requested_families = texts(self.before.ip_families());
        }

        let mut families = Vec::new();
        for (at, text) in requested_families.iter().enumerate() {
            let field = format!("ipFamilies[{at}]");
            let is_v6 = *text == name(true);
            if !is_v6 && *text != name(false) {
                self.cause(&field, format!("\"{text}\" is not an IP family: expected IPv4 or IPv6"));
            } else if families.contains(&is_v6) {
                self.cause(&field, format!("duplicate value {text}"));
            } else {
                families.push(is_v6);
            }
        }

        let is_requested = !families.is_empty();
        for address in addresses.iter().skip(families.len()) {
            if !families.contains(&address.is_ipv6()) {
                families.push(address.is_ipv6());
            }
        }
        (families, is_requested)
    }

    /// Returns the requested policy; empty if there is none. Two families or addresses imply that both are required.
    fn policy(&mut self, count: usize) -> &'static str {
        let Some(text) = self.spec.ip_family_policy().or(self.before.ip_family_policy()) else {
            return if count > 1 { REQUIRE } else { "" };
        };

        let known = [SINGLE, PREFER, REQUIRE].into_iter().find(|known| *known == text);
        known.unwrap_or_else(|| {
            let message = format!("\"{text}\" is not a policy: expected {SINGLE}, {PREFER} or {REQUIRE}");
            self.cause("ipFamilyPolicy", message);
            SINGLE
        })
    }

    fn check_ranges(&mut self, families: &[bool]) {
        for (at, is_v6) in families.iter().enumerate() {
            if *is_v6 && !self.ranges.addresses.is_dual() {
                let message = format!("this cluster has no {} range", name(*is_v6));
                self.cause(&format!("ipFamilies[{at}]"), message);
            }
        }
    }

    fn check(&mut self, families: &[bool], addresses: &[IpAddr]) {
        for (at, (is_v6, address)) in families.iter().zip(addresses).enumerate() {
            if address.is_ipv6() != *is_v6 {
                let message = format!(
                    "{address} is not an {} address, as ipFamilies[{at}] requires",
                    name(*is_v6)
                );
                self.cause(&format!("clusterIPs[{at}]"), message);
            }
        }

        let primary = texts(self.before.ip_families()).first().map(|text| *text == name(true));
        let had_address = !named(self.before).is_empty();
        if had_address && primary.is_some_and(|primary| Some(&primary) != families.first()) {
            let message = "field is immutable: delete the Service and create it again".to_owned();
            self.cause("ipFamilies[0]", message);
        }
    }
}

impl Wanted {
    /// Writes the families and addresses into a spec, with free addresses for those not requested.
    ///
    /// # Errors
    /// `Forbidden` if no address is free.
    pub fn assign_to(self, spec: &mut Value, ranges: &ServiceRanges) -> Result<(), ApiError> {
        let mut given: Vec<String> = Vec::new();
        match &self.addresses {
            None => given.push(NONE.to_owned()),
            Some(addresses) => {
                for (at, is_v6) in self.families.iter().enumerate() {
                    let requested = addresses.get(at).copied();
                    given.push(requested.map_or_else(|| ranges.free_address(*is_v6), Ok)?.to_string());
                }
            }
        }

        spec[ServiceSpec::CLUSTER_IP] = json!(given.first());
        spec[ServiceSpec::CLUSTER_IPS] = json!(given);
        let families: Vec<&str> = self.families.iter().map(|is_v6| name(*is_v6)).collect();
        spec[ServiceSpec::IP_FAMILIES] = json!(families);
        spec[ServiceSpec::IP_FAMILY_POLICY] = json!(self.policy);
        Ok(())
    }
}
