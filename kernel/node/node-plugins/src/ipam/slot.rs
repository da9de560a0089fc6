//! The slot `ipam`: its plugin, its shadow, and the addresses that both must know. All functions block.
use super::{Holder, Identity, IpamPlugin, Pod};
use crate::{Assignment, Runner, comparison};
use sampan_api::rpc::NodeDiff;
use sampan_sandbox::{CallError, Loaded};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    net::Ipv4Addr,
    time::Instant,
};

/// Maximum length of a plugin's message to users, in characters.
const MAX_MESSAGE: usize = 512;

/// A plugin's reason to give a pod no address, on one line and short enough for an event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(String);

pub struct IpamSlot {
    me: Identity,
    active: Runner<IpamPlugin>,
    shadow: Runner<IpamPlugin>,
    /// By uid.
    holders: BTreeMap<String, Holder>,
}

impl IpamSlot {
    pub fn new(me: Identity) -> Self {
        IpamSlot {
            me,
            active: Runner::default(),
            shadow: Runner::default(),
            holders: BTreeMap::new(),
        }
    }

    /// Returns the time of the next attempt to start a plugin after a failure.
    pub fn due(&self) -> Option<Instant> {
        self.active.due().into_iter().chain(self.shadow.due()).min()
    }

    pub fn is_running(&self) -> bool {
        self.active.running().is_some()
    }

    /// Starts the assigned plugins, which receive the addresses of all pods before any other call. Until a plugin is loaded,
    /// the previous one is used.
    pub fn assign(&mut self, assignment: Option<&Assignment>) {
        let start = |loaded: &Loaded| {
            let mut plugin = IpamPlugin::new(loaded)?;
            plugin.start(&self.me)?;
            plugin.keep(&Vec::from_iter(self.holders.values().cloned()))?;
            Ok(plugin)
        };
        match assignment {
            Some(assignment) => self.active.switch(assignment.wanted(), start),
            None => self.active = Runner::default(),
        }
        self.active.plugin().into_iter().for_each(|plugin| plugin.confirm());
        match assignment.and_then(Assignment::shadow) {
            None => self.shadow = Runner::default(),
            shadow => self.shadow.switch(shadow, start),
        }
    }

    /// Adds a pod whose address no running plugin has chosen.
    pub fn keep(&mut self, pod: Pod, address: Ipv4Addr) {
        let holder = Holder {
            pod,
            address: address.into(),
        };
        for runner in [&mut self.active, &mut self.shadow] {
            runner.call(|plugin| plugin.keep(std::slice::from_ref(&holder)));
        }
        self.holders.insert(holder.pod.uid.clone(), holder);
    }

    /// Returns the plugin's answer for a pod; None if no plugin runs, or it fails. `check` returns what is wrong with an address.
    pub fn claim<E: Display>(
        &mut self,
        pod: &Pod,
        check: impl Fn(Ipv4Addr) -> Result<(), E>,
    ) -> Option<Result<Ipv4Addr, Refusal>> {
        let answer = self.active.call(|plugin| claim(plugin, pod, &check))?;
        let holder = answer.as_ref().ok().map(|address| Holder {
            pod: pod.clone(),
            address: (*address).into(),
        });
        let differing = self.shadow.call(|plugin| {
            let own = claim(plugin, pod, &check)?;
            if own == answer {
                return Ok(None);
            }
            // Its next answers must be based on the addresses that the pods really have.
            if own.is_ok() {
                plugin.release(&pod.uid)?;
            }
            plugin.keep(holder.as_slice())?;
            Ok(Some(own))
        });
        if let (Some(Some(own)), Some(shadow)) = (differing, self.shadow.plugin()) {
            shadow.differs(&key(pod), &text(&own), &text(&answer));
        }
        self.holders.extend(holder.map(|holder| (pod.uid.clone(), holder)));
        Some(answer)
    }

    pub fn release(&mut self, uid: &str) {
        if self.holders.remove(uid).is_some() {
            for runner in [&mut self.active, &mut self.shadow] {
                runner.call(|plugin| plugin.release(uid));
            }
        }
    }

    /// Returns a function that compares a plugin with the running one, in at most `most` rows: a fresh instance of each
    /// assigns addresses to the present pods again. It changes nothing, and does not need the slot.
    pub fn comparison(&self, most: usize) -> impl FnOnce(&Loaded) -> NodeDiff + use<> {
        let me = self.me.clone();
        let active = self.active.plugin().cloned();
        let mut holders = Vec::from_iter(self.holders.values().cloned());
        holders.sort_by_key(|holder| holder.address);
        move |candidate: &Loaded| {
            let loaded = active.as_ref().and_then(|plugin| plugin.code::<Loaded>());
            let now = loaded.and_then(|loaded| assign_again(&loaded, &me, &holders).ok());
            let present = |holder: &Holder| (key(&holder.pod), Ipv4Addr::from(holder.address).to_string());
            let now = now.unwrap_or_else(|| holders.iter().map(present).collect());
            let mut diff = NodeDiff::default();
            let started = Instant::now();
            match assign_again(candidate, &me, &holders) {
                Ok(then) => comparison::add_table(&mut diff, "addresses", &now, &then, most),
                Err(error) => diff.refused = error.to_string(),
            }
            diff.micros = started.elapsed().as_secs_f64() * 1e6;
            diff.decides = active.map(|plugin| plugin.name.clone()).unwrap_or_default();
            diff
        }
    }
}

/// Returns the answer of a fresh instance for each pod.
fn assign_again(loaded: &Loaded, me: &Identity, holders: &[Holder]) -> Result<BTreeMap<String, String>, CallError> {
    let mut plugin = IpamPlugin::new(loaded)?;
    plugin.start(me)?;
    plugin.keep(&[])?;
    let mut taken = BTreeSet::from_iter(me.reserved.iter().copied());
    let mut check = |address: Ipv4Addr| {
        let is_within = (address.to_bits() ^ me.base).leading_zeros() >= me.prefix.into();
        let is_free = is_within && taken.insert(address.to_bits());
        is_free
            .then_some(())
            .ok_or_else(|| format!("{address} is not a free address of this node's pods"))
    };
    let answer = |Holder { pod, .. }: &Holder| Ok((key(pod), text(&claim(&mut plugin, pod, &mut check)?)));
    holders.iter().map(answer).collect()
}

/// A refusal is an answer, and no failure.
fn claim<E: Display>(
    plugin: &mut IpamPlugin,
    pod: &Pod,
    check: impl FnOnce(Ipv4Addr) -> Result<(), E>,
) -> Result<Result<Ipv4Addr, Refusal>, CallError> {
    match plugin.claim(pod, check) {
        Err(CallError::Refused(message)) => {
            let line = message.chars().filter(|c| !c.is_control()).take(MAX_MESSAGE);
            Ok(Err(Refusal(line.collect())))
        }
        answer => answer.map(Ok),
    }
}

fn key(pod: &Pod) -> String {
    format!("pod {}/{}", pod.namespace, pod.name)
}

fn text(answer: &Result<Ipv4Addr, Refusal>) -> String {
    answer
        .as_ref()
        .map_or_else(|why| format!("refused: {why}"), Ipv4Addr::to_string)
}
