//! The pools of addresses in the plugin's configuration.
use crate::ranges::Ranges;
use sampan_sdk::{Value, check_keys};
use std::net::IpAddr;

/// The name of the pool in the key `pool`.
pub const DEFAULT: &str = "default";

pub struct Pool {
    pub name: String,
    pub ranges: Ranges,
    /// A node answers ARP and neighbour discovery for its addresses.
    pub is_announced: bool,
    /// It also gives addresses to Services that ask for none of them.
    pub is_automatic: bool,
}

impl Pool {
    fn parse(name: &str, config: &Value) -> Result<Self, String> {
        check_keys(config, &["addresses", "announce", "autoAssign"])?;
        let ranges = ranges(config, "addresses")?;
        if ranges.is_empty() {
            return Err("addresses is missing: expected a list of ranges, as in [\"192.0.2.0/28\"]".to_owned());
        }
        Ok(Pool {
            name: name.to_owned(),
            ranges,
            is_announced: flag(config, "announce", false)?,
            is_automatic: flag(config, "autoAssign", true)?,
        })
    }

    /// Returns the first free address of a family.
    pub fn free(&self, is_v6: bool, is_taken: impl Fn(&IpAddr) -> bool) -> Option<IpAddr> {
        // On most links these are the network's own address, and that for broadcasts.
        let is_edge = |address: &IpAddr| matches!(address, IpAddr::V4(v4) if [0, 255].contains(&v4.octets()[3]));
        let is_taken = |address: &IpAddr| is_taken(address) || (self.is_announced && is_edge(address));
        self.ranges.free(is_v6, is_taken)
    }
}

pub fn has_family(pools: &[&Pool], is_v6: bool) -> bool {
    pools.iter().any(|pool| pool.ranges.has(is_v6))
}

/// Returns the pools in the order in which they are used: `pool`, and then `pools` by name.
pub fn parse(config: &Value) -> Result<Vec<Pool>, String> {
    let mut pools = vec![Pool {
        name: DEFAULT.to_owned(),
        ranges: ranges(config, "pool")?,
        is_announced: false,
        is_automatic: true,
    }];
    pools.retain(|pool| !pool.ranges.is_empty());
    let named = &config["pools"];
    if !named.is_null() && !named.is_object() {
        return Err(format!(
            "pools is {named}: expected a map, as in {{\"lan\": {{\"addresses\": [\"192.0.2.0/28\"]}}}}"
        ));
    }
    for (name, config) in named.as_object().into_iter().flatten() {
        let pool = Pool::parse(name, config).map_err(|why| format!("pools.{name}: {why}"))?;
        if let Some(other) = pools.iter().find(|other| other.ranges.overlaps(&pool.ranges)) {
            let other = &other.name;
            return Err(format!(
                "pools.{name} overlaps with the pool \"{other}\": give each address to one pool"
            ));
        }
        pools.push(pool);
    }
    Ok(pools)
}

pub fn flag(config: &Value, key: &str, default: bool) -> Result<bool, String> {
    match &config[key] {
        Value::Null => Ok(default),
        Value::Bool(given) => Ok(*given),
        other => Err(format!("{key} is {other}: expected true or false")),
    }
}

fn ranges(config: &Value, key: &str) -> Result<Ranges, String> {
    let given = &config[key];
    let texts: Option<Vec<&str>> = match given {
        Value::Null => Some(Vec::new()),
        given => given.as_array().and_then(|all| all.iter().map(Value::as_str).collect()),
    };
    let texts = texts.ok_or_else(|| {
        format!("{key} is {given}: expected a list of ranges, as in [\"192.0.2.0/28\", \"2001:db8:0:7::/64\"]")
    })?;
    Ranges::parse(key, texts)
}
