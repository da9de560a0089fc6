//! Allocates addresses of the pool to Services: one per address family, each to one Service.
use crate::{LoadBalancer, addresses, age, families, others, pool, requests};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Snapshot},
};
use std::{collections::BTreeSet, net::IpAddr};

/// The object with the cluster's address ranges, and the ranges that apply if it does not define them.
const CLUSTER: (&str, &str) = ("clusters.sampan.dev", "cluster");
const USUAL: [(&str, &str); 2] = [("pods", "10.42.0.0/16"), ("services", "10.96.0.0/12")];

impl LoadBalancer {
    /// Returns for each family the Service's present address, the requested one, or the first free one.
    pub fn of_pool(
        &self,
        plan: &mut Plan,
        service: &Object,
        known: &BTreeSet<IpAddr>,
        snapshot: &dyn Snapshot,
    ) -> Result<BTreeSet<IpAddr>, String> {
        let others = others(service, snapshot);
        let taken = taken(service, known, &others);
        let requested = others.iter().flat_map(requests::addresses);
        let reserved = &taken | &requested.filter_map(|(_, text)| text.parse().ok()).collect();
        let families = families(service);
        let mut asked = Vec::new();
        for (source, text) in requests::addresses(service) {
            match self.asked((source, text), &families, &taken, &asked) {
                Ok(address) => asked.push(address),
                // An annotation may be left from another cluster, so it takes no working address away.
                Err(why) if source != requests::FIELD && !known.is_empty() => {
                    plan.warning(service, "AllocationFailed", why)
                }
                Err(why) => return Err(why),
            }
        }
        let (mut given, mut missing) = (BTreeSet::new(), Vec::new());
        for is_v6 in families {
            let of_family = |address: &&IpAddr| address.is_ipv6() == is_v6;
            let fits = |address: &&IpAddr| self.pool.contains(**address) && !taken.contains(*address);
            let asked = asked.iter().find(of_family);
            let has = asked.or_else(|| known.iter().filter(of_family).find(fits));
            match has.copied().or_else(|| self.pool.free(is_v6, &reserved)) {
                Some(address) => drop(given.insert(address)),
                None => missing.push(is_v6),
            }
        }
        let why: Vec<String> = missing.iter().map(|is_v6| self.lacks(*is_v6)).collect();
        if given.is_empty() {
            return Err(why.join("; "));
        }
        // With `PreferDualStack`, one family is enough.
        let is_content = service.spec()["ipFamilyPolicy"] != "RequireDualStack";
        let is_owed = |is_v6: &bool| !is_content || self.pool.has(*is_v6);
        if missing.iter().any(is_owed) {
            plan.warning(service, "AllocationFailed", why.join("; "));
        }
        Ok(given)
    }

    /// Checks an address that a Service requests after the `earlier` ones.
    fn asked(
        &self,
        (source, asked): (&str, &str),
        families: &[bool],
        taken: &BTreeSet<IpAddr>,
        earlier: &[IpAddr],
    ) -> Result<IpAddr, String> {
        let said = format!("{source} {asked}");
        let address: IpAddr = asked.parse().map_err(|_| format!("{said} is not an IP address"))?;
        if !families.contains(&address.is_ipv6()) {
            let family = pool::family(address.is_ipv6());
            return Err(format!(
                "{said} is of {family}, and ipFamilies of the Service has none of it"
            ));
        }
        if earlier
            .iter()
            .any(|other| *other != address && other.is_ipv6() == address.is_ipv6())
        {
            return Err(format!("{said} is a second address of its family: request only one"));
        }
        match (self.pool.contains(address), taken.contains(&address)) {
            (false, _) => Err(format!("{said} is not in the pool of load balancers")),
            (true, true) => Err(format!("{said} is used by another Service")),
            (true, false) => Ok(address),
        }
    }

    /// Returns why no address of a family is available.
    fn lacks(&self, is_v6: bool) -> String {
        let family = pool::family(is_v6);
        if self.pool.has(is_v6) {
            format!("no address of {family} is free in the pool of load balancers: delete Services, or enlarge it")
        } else {
            format!(
                "the pool of load balancers has no range of {family}, which ipFamilies of the Service has: add one to pool, \
                 in the configuration of the plugin load-balancer"
            )
        }
    }

    /// Checks that the pool does not overlap with the ranges of pods and Services.
    pub fn check_no_overlap(&self, snapshot: &dyn Snapshot) -> Result<(), String> {
        let cluster = snapshot.get(&Key::new(CLUSTER.0, "", CLUSTER.1));
        let said = cluster.map_or(Value::Null, |cluster| cluster.status()["ranges"].clone());
        for (of, usual) in USUAL {
            let ranges = said[of].as_str().unwrap_or(usual);
            if let Some((own, theirs)) = self.pool.clash(ranges.split(',').map(str::trim)) {
                return Err(format!(
                    "pool, in the configuration of the plugin load-balancer: \"{own}\" overlaps with {theirs}, which the \
                     cluster gives to {of}: choose a range that is apart"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the addresses of other Services. If two Services got the same address at the same time, the older one keeps
/// it.
fn taken(service: &Object, known: &BTreeSet<IpAddr>, others: &[Object]) -> BTreeSet<IpAddr> {
    let mut taken = BTreeSet::new();
    for other in others {
        let came_first = age(other) < age(service);
        let all = addresses(other).into_iter();
        taken.extend(all.filter(|address| came_first || !known.contains(address)));
    }
    taken
}
