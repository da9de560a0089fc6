//! Allocates addresses of the pools to Services: one for each address family.
use crate::{
    LoadBalancer, addresses, age, families, nodes, others,
    pools::{DEFAULT, Pool, has_family},
    ranges, requests, sharing,
};
use network_annotations::service::{OWN_ADDRESSES, POOL, is_private};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Snapshot},
    views::{ClusterRanges, ClusterStatus},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The object with the cluster's address ranges, and the ranges that apply if it does not define them.
const CLUSTER: (&str, &str) = ("clusters.sampan.dev", "cluster");
const USUAL: [(&str, &str); 2] = [
    (ClusterRanges::PODS.name, "10.42.0.0/16"),
    (ClusterRanges::SERVICES.name, "10.96.0.0/12"),
];

/// The addresses that a Service cannot get, each with its user.
type Taken = BTreeMap<IpAddr, String>;

impl LoadBalancer {
    pub fn pool_of(&self, address: IpAddr) -> Option<&Pool> {
        self.pools.iter().find(|pool| pool.ranges.contains(address))
    }

    /// Returns the pools that may give a Service addresses. Without any it gets those of the nodes.
    pub fn pools_for(&self, service: &Object) -> Vec<&Pool> {
        let name = sharing::annotation(service, &POOL);
        let named = Vec::from_iter(self.pools.iter().filter(|pool| name == Some(&pool.name)));
        if !named.is_empty() {
            return named;
        }
        let wanted = &requests::parsed(service) | &addresses(service);
        let fits = |pool: &&Pool| pool.is_automatic || wanted.iter().any(|address| pool.ranges.contains(*address));
        self.pools.iter().filter(fits).collect()
    }

    /// Checks the pool that a Service names. The name may be left from another cluster, so it takes no working address away,
    /// and is ignored while no pool has a name, unless it says that the address is to be private.
    pub fn check_pool_name(&self, plan: &mut Plan, service: &Object) -> Result<(), String> {
        let is_unknown = |name: &&str| self.pools.iter().all(|pool| pool.name != *name);
        let Some(name) = sharing::annotation(service, &POOL).filter(is_unknown) else {
            return Ok(());
        };
        let why =
            format!("there is no pool \"{name}\": add it to pools, in the configuration of the plugin load-balancer");
        let has_names = self.pools.iter().any(|pool| pool.name != DEFAULT);
        if is_private(name) || (has_names && addresses(service).is_empty()) {
            return Err(why);
        }
        plan.warning(service, "AllocationFailed", why);
        Ok(())
    }

    /// Checks that no pool overlaps with the ranges of pods and Services.
    pub fn check_no_overlap(&self, snapshot: &dyn Snapshot) -> Result<(), String> {
        let cluster = snapshot.get(&Key::new(CLUSTER.0, "", CLUSTER.1));
        let status = cluster.as_ref().map_or(&Value::Null, Object::status);
        let said = ClusterStatus::new(status).ranges().json();
        for (of, usual) in USUAL {
            let ranges = said[of].as_str().unwrap_or(usual);
            let clash = self
                .pools
                .iter()
                .find_map(|pool| pool.ranges.clash(ranges.split(',').map(str::trim)));
            if let Some((own, theirs)) = clash {
                return Err(format!(
                    "pool, in the configuration of the plugin load-balancer: \"{own}\" overlaps with {theirs}, which the \
                     cluster gives to {of}: choose a range that is apart"
                ));
            }
        }
        Ok(())
    }

    /// Returns for each family the requested address, the Service's present one, one that it may share, or the first free one.
    pub fn allocate(
        &self,
        plan: &mut Plan,
        service: &Object,
        pools: &[&Pool],
        nodes: &[Object],
        snapshot: &dyn Snapshot,
    ) -> Result<BTreeSet<IpAddr>, String> {
        let known = addresses(service);
        let families = families(service);
        let others = self.users(service, &(&known | &requests::parsed(service)), snapshot);
        let mut taken = taken(service, &known, &others);
        let announced = Vec::from_iter(pools.iter().copied().filter(|pool| pool.is_announced));
        if !announced.is_empty() {
            let of_nodes = nodes::all_addresses(nodes)
                .into_iter()
                .filter(|address| contains(&announced, *address));
            taken.extend(of_nodes.map(|address| (address, "a node".to_owned())));
        }

        for other in others.iter().filter(|other| !addresses(other).is_disjoint(&known)) {
            if age(other) > age(service) && sharing::obstacle(service, other).is_some() {
                plan.requeue_after(&other.key, 0);
            }
        }

        let mut preferred = requested(plan, service, pools, &families, &taken)?;
        preferred.extend(known);
        preferred.retain(|address| contains(pools, *address) && !taken.contains_key(address));

        let mut given = BTreeSet::new();
        let mut missing = Vec::new();
        for is_v6 in families {
            let has = preferred.iter().copied().find(|address| address.is_ipv6() == is_v6);
            let shared = || self.shared(service, pools, is_v6, &taken, snapshot);
            let free = || self.free(service, pools, is_v6, &taken, snapshot);
            match has.or_else(shared).or_else(free) {
                Some(address) => drop(given.insert(address)),
                None => missing.push(is_v6),
            }
        }

        let why = Vec::from_iter(missing.iter().map(|is_v6| lacks(pools, *is_v6))).join("; ");
        if given.is_empty() {
            return Err(why);
        }
        // With `PreferDualStack`, one family is enough.
        let needs_all = crate::spec(service).ip_family_policy() == Some("RequireDualStack");
        if missing.iter().any(|is_v6| needs_all || has_family(pools, *is_v6)) {
            plan.warning(service, "AllocationFailed", why);
        }
        Ok(given)
    }

    /// Returns the other load balancers that have one of these addresses or are about to get it.
    fn users(&self, service: &Object, wanted: &BTreeSet<IpAddr>, snapshot: &dyn Snapshot) -> Vec<Object> {
        let mut found = others::by_address(service, wanted, snapshot);
        found.extend(self.planned.services(wanted, snapshot));

        let mut found = others::sorted(service, found);
        self.planned.add_to(&mut found);
        found
    }

    /// Returns the first address of a family that all its users share with a Service.
    fn shared(
        &self,
        service: &Object,
        pools: &[&Pool],
        is_v6: bool,
        excluded: &Taken,
        snapshot: &dyn Snapshot,
    ) -> Option<IpAddr> {
        if !has_family(pools, is_v6) {
            return None;
        }
        let mut partners = sharing::partners(service, snapshot);
        self.planned.add_to(&mut partners);

        let mut seen = BTreeSet::new();
        let mut offered = partners.iter().flat_map(addresses).filter(|address| {
            address.is_ipv6() == is_v6
                && contains(pools, *address)
                && !excluded.contains_key(address)
                && seen.insert(*address)
        });
        offered.find(|address| {
            let users = self.users(service, &BTreeSet::from([*address]), snapshot);
            !taken(service, &addresses(service), &users).contains_key(address)
        })
    }

    /// Returns the first address of a family that no other Service has, requests or is about to get.
    fn free(
        &self,
        service: &Object,
        pools: &[&Pool],
        is_v6: bool,
        excluded: &Taken,
        snapshot: &dyn Snapshot,
    ) -> Option<IpAddr> {
        if !has_family(pools, is_v6) {
            return None;
        }
        let requested = requests::of_others(service, snapshot);
        let search = || {
            let planned = self.planned.all();
            let is_taken = |address: &IpAddr| {
                excluded.contains_key(address)
                    || requested.contains(address)
                    || planned.contains(address)
                    || self.occupied.contains(*address, snapshot)
            };
            pools.iter().find_map(|pool| pool.free(is_v6, is_taken))
        };

        // Outdated memory must not make a pool seem exhausted.
        search().or_else(|| {
            self.occupied.clear();
            self.planned.prune(snapshot);
            search()
        })
    }
}

/// Returns the addresses that a Service requests and can get.
fn requested(
    plan: &mut Plan,
    service: &Object,
    pools: &[&Pool],
    families: &[bool],
    taken: &Taken,
) -> Result<Vec<IpAddr>, String> {
    let mut granted = Vec::new();
    for (source, text) in requests::addresses(service) {
        let asked = check_request(text, pools, families, taken, &granted);
        match asked.map_err(|why| format!("{source} {text} {why}")) {
            Ok(address) => granted.push(address),
            // An annotation may be left from another cluster, so it takes no working address away.
            Err(why) if ![requests::FIELD, OWN_ADDRESSES].contains(&source) && !addresses(service).is_empty() => {
                plan.warning(service, "AllocationFailed", why)
            }
            Err(why) => return Err(why),
        }
    }
    Ok(granted)
}

fn contains(pools: &[&Pool], address: IpAddr) -> bool {
    pools.iter().any(|pool| pool.ranges.contains(address))
}

/// Checks an address that a Service requests after the `earlier` ones.
fn check_request(
    text: &str,
    pools: &[&Pool],
    families: &[bool],
    taken: &Taken,
    earlier: &[IpAddr],
) -> Result<IpAddr, String> {
    let address: IpAddr = text.parse().map_err(|_| "is not an IP address")?;
    let is_v6 = address.is_ipv6();
    if !families.contains(&is_v6) {
        let family = ranges::family(is_v6);
        return Err(format!("is of {family}, and ipFamilies of the Service has none of it"));
    }
    if earlier
        .iter()
        .any(|other| *other != address && other.is_ipv6() == is_v6)
    {
        return Err("is a second address of its family: request only one".to_owned());
    }
    if !contains(pools, address) {
        let names = Vec::from_iter(pools.iter().map(|pool| pool.name.as_str())).join(" or ");
        return Err(format!("is not in the pool {names} of the plugin load-balancer"));
    }
    taken
        .get(&address)
        .map_or(Ok(address), |user| Err(format!("is used by {user}")))
}

/// Returns why no address of a family is available.
fn lacks(pools: &[&Pool], is_v6: bool) -> String {
    let family = ranges::family(is_v6);
    if has_family(pools, is_v6) {
        format!("no address of {family} is free in the pool of load balancers: delete Services, or enlarge it")
    } else {
        format!(
            "the pool of load balancers has no range of {family}, which ipFamilies of the Service has: add one to pool, \
             in the configuration of the plugin load-balancer"
        )
    }
}

/// Returns the addresses that other Services do not share with this one. If two have such an address, the older keeps it.
fn taken(service: &Object, known: &BTreeSet<IpAddr>, others: &[Object]) -> Taken {
    let mut taken = Taken::new();
    for other in others {
        let Some(why) = sharing::obstacle(service, other) else {
            continue;
        };
        let came_first = age(other) < age(service);
        let theirs = addresses(other)
            .into_iter()
            .filter(|address| came_first || !known.contains(address));
        taken.extend(theirs.map(|address| (address, format!("another Service: {why}"))));
    }
    taken
}

#[cfg(test)]
mod tests;
