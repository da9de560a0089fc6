//! Chooses the devices of a container, and records them in its pod's directory. The records are the only account of
//! what is in use, so a new agent knows it, too.
use crate::{
    DeviceError, Devices, Edits,
    plugin::{CALL_TIMEOUT, Plugin, call, failure},
    read_json,
    rpc::{AllocateRequest, ContainerPreferredAllocationRequest, DeviceIds, PreferredAllocationRequest},
    topology::{Claim, Ids, Pool, Resource},
    write_json,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// A container that is about to start.
#[derive(Clone, Debug)]
pub struct Request {
    /// The name of the pod's directory.
    pub pod: String,
    pub container: String,
    /// It ends before the pod's next container starts, which may then have its devices.
    pub is_init: bool,
    /// Resources of device plugins, each with the number of devices.
    pub wanted: Vec<(String, usize)>,
    /// The NUMA nodes that the topology policy has chosen. A resource without a claim takes any devices.
    pub claims: Vec<Claim>,
}

/// A container's devices of one resource.
pub struct Assigned {
    pub container: String,
    pub resource: String,
    /// Each id with `true` if the device is healthy, or `None` if no plugin lists it.
    pub devices: Vec<(String, Option<bool>)>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Assignment {
    container: String,
    is_init: bool,
    resource: String,
    ids: Vec<String>,
    /// The boot in which the plugin has answered with `edits`.
    boot: String,
    edits: Edits,
}

/// The assignments of one resource, as they concern a container.
#[derive(Default)]
struct Uses {
    own: Option<Assignment>,
    taken: BTreeSet<String>,
    /// The devices of the pod's init containers.
    reusable: BTreeSet<String>,
}

impl Devices {
    /// Returns what a container needs to use its devices. Until a reboot it gets the same ones at each start.
    ///
    /// # Errors
    /// If it cannot have them now.
    pub async fn assign(self: &Arc<Self>, request: &Request) -> Result<Edits, DeviceError> {
        let mut edits = Edits::default();
        for (resource, count) in &request.wanted {
            edits.add(self.assign_one(request, resource, *count).await?);
        }
        Ok(edits)
    }

    /// Returns the devices of a pod's containers. Blocks.
    ///
    /// # Errors
    /// If its record cannot be read.
    pub fn assigned(&self, pod: &str) -> io::Result<Vec<Assigned>> {
        let all: Vec<Assignment> = read_json(&self.record_of(pod))?;
        let resources = self.resources.lock();
        let current = all.into_iter().filter(|one| one.boot == self.config.boot).map(|one| {
            let health = |id: &String| resources.get(&one.resource)?.devices.get(id).copied();
            Assigned {
                devices: one.ids.iter().map(|id| (id.clone(), health(id))).collect(),
                container: one.container,
                resource: one.resource,
            }
        });
        Ok(current.collect())
    }

    /// Counts the devices of a resource by their NUMA nodes. A healthy one is free unless a container of these pods has it,
    /// and `is_taken` holds for that pod and container. Blocks.
    ///
    /// # Errors
    /// If a record cannot be read.
    pub fn pools<'a>(
        &self,
        resource: &str,
        pods: impl Iterator<Item = &'a str>,
        is_taken: impl Fn(&str, &str) -> bool,
    ) -> io::Result<Vec<Pool>> {
        let mut taken = BTreeSet::new();
        let mut pools = BTreeMap::<Ids, Pool>::new();
        for pod in pods {
            let held = self
                .assigned(pod)?
                .into_iter()
                .filter(|one| one.resource == resource && is_taken(pod, &one.container));
            taken.extend(held.flat_map(|one| one.devices).map(|(id, _)| id));
        }
        if let Some(found) = self.resources.lock().get(resource) {
            for (id, nodes) in &found.nodes {
                let pool = pools.entry(nodes.clone()).or_default();
                pool.total += 1;
                pool.free += u64::from(found.devices.get(id) == Some(&true) && !taken.contains(id));
            }
        }
        Ok(pools.into_iter().map(|(nodes, pool)| Pool { nodes, ..pool }).collect())
    }

    /// Divides the healthy devices by a container's claims. Returns each part with the number to take from it.
    fn candidates(
        &self,
        request: &Request,
        resource: &str,
        count: usize,
        healthy: Vec<String>,
    ) -> Vec<(Vec<String>, usize)> {
        let claims = request
            .claims
            .iter()
            .filter(|claim| matches!(&claim.resource, Resource::Device(name) if name == resource));
        let parts = Vec::from_iter(claims.map(|claim| {
            let close = healthy.iter().filter(|id| self.nodes_of(resource, id) == claim.nodes);
            (close.cloned().collect(), claim.amount as usize)
        }));
        if parts.is_empty() {
            vec![(healthy, count)]
        } else {
            parts
        }
    }

    async fn assign_one(
        self: &Arc<Self>,
        request: &Request,
        resource: &str,
        count: usize,
    ) -> Result<Edits, DeviceError> {
        let missing = || DeviceError::NoPlugin(resource.to_owned());
        let lock = self.resources.lock().get(resource).map(|found| found.assigning.clone());
        let assigning = lock.ok_or_else(missing)?.lock_owned().await;

        let of = request.clone();
        let name = resource.to_owned();
        let uses = self.blocking(move |devices| devices.uses(&of, &name)).await?;
        let (mut plugin, healthy) = self.healthy(resource).ok_or_else(missing)?;

        let assignment = match uses.own.clone() {
            Some(own) => own,
            None => {
                let mut ids = Vec::new();
                for (part, count) in self.candidates(request, resource, count, healthy) {
                    ids.extend(choose(&mut plugin, resource, count, part, &uses).await?);
                }
                let asked = AllocateRequest {
                    container_requests: vec![DeviceIds { ids: ids.clone() }],
                };
                let answer = call(resource, "Allocate", plugin.client.allocate(asked)).await?;
                let answer = answer.container_responses.into_iter().next();
                let answer = answer.ok_or_else(|| failure(resource, "Allocate", "its answer is empty"))?;

                let new = Assignment {
                    container: request.container.clone(),
                    is_init: request.is_init,
                    resource: resource.to_owned(),
                    ids,
                    boot: self.config.boot.clone(),
                    edits: answer.into(),
                };

                let file = self.record_of(&request.pod);
                let stored = new.clone();
                self.blocking(move |devices| {
                    let _locks = (assigning, devices.writing.lock());
                    let mut all: Vec<Assignment> = read_json(&file)?;
                    all.retain(|old| old.container != stored.container || old.resource != stored.resource);
                    all.push(stored);
                    file.parent().map_or(Ok(()), create_dir)?;
                    Ok(write_json(&file, &all)?)
                })
                .await?;
                new
            }
        };

        if plugin.options.pre_start_required {
            let mut ids = tonic::Request::new(DeviceIds { ids: assignment.ids });
            // The kubelet tells plugins the deadline of this call.
            ids.set_timeout(CALL_TIMEOUT);
            call(resource, "PreStartContainer", plugin.client.pre_start_container(ids)).await?;
        }
        Ok(assignment.edits)
    }

    /// Returns the running plugin of a resource, and its healthy devices.
    fn healthy(&self, resource: &str) -> Option<(Plugin, Vec<String>)> {
        let resources = self.resources.lock();
        let found = resources.get(resource)?;
        let healthy = found.devices.iter().filter(|(_, is_healthy)| **is_healthy);
        let ids = healthy.map(|(id, _)| id.clone()).collect();
        Some((found.plugin.clone()?, ids))
    }

    fn record_of(&self, pod: &str) -> PathBuf {
        self.config.pods.join(pod).join(&self.config.record)
    }

    /// Reads the records of all pods. Those of an earlier boot do not count: devices may have other ids and paths now.
    /// Blocks.
    fn uses(&self, request: &Request, resource: &str) -> Result<Uses, DeviceError> {
        let mut uses = Uses::default();
        for entry in fs::read_dir(&self.config.pods)? {
            let pod = entry?.file_name().to_string_lossy().into_owned();
            let all: Vec<Assignment> = read_json(&self.record_of(&pod))?;
            for one in all
                .into_iter()
                .filter(|one| one.resource == resource && one.boot == self.config.boot)
            {
                if pod == request.pod && one.container == request.container {
                    uses.own = Some(one);
                } else if pod == request.pod && one.is_init {
                    uses.reusable.extend(one.ids);
                } else {
                    uses.taken.extend(one.ids);
                }
            }
        }
        Ok(uses)
    }
}

/// Creates a directory in that of a pod, but not the pod's own, which may have been removed meanwhile.
fn create_dir(dir: &Path) -> io::Result<()> {
    fs::create_dir(dir).or_else(|error| if dir.is_dir() { Ok(()) } else { Err(error) })
}

/// Chooses free devices: first those of the pod's init containers, then those that the plugin prefers.
async fn choose(
    plugin: &mut Plugin,
    resource: &str,
    wanted: usize,
    mut free: Vec<String>,
    uses: &Uses,
) -> Result<Vec<String>, DeviceError> {
    free.retain(|id| !uses.taken.contains(id));
    if free.len() < wanted {
        return Err(DeviceError::TooFew {
            resource: resource.to_owned(),
            wanted,
            free: free.len(),
        });
    }

    let mut preferred = BTreeSet::new();
    let must_include: Vec<String> = free.iter().filter(|id| uses.reusable.contains(*id)).cloned().collect();
    if plugin.options.get_preferred_allocation_available && must_include.len() < wanted {
        let container_requests = vec![ContainerPreferredAllocationRequest {
            available: free.clone(),
            must_include,
            allocation_size: i32::try_from(wanted).unwrap_or(i32::MAX),
        }];
        let asked = plugin
            .client
            .get_preferred_allocation(PreferredAllocationRequest { container_requests });
        let answer = call(resource, "GetPreferredAllocation", asked).await?;
        preferred.extend(answer.container_responses.into_iter().flat_map(|one| one.ids));
    }

    free.sort_by_key(|id| (!uses.reusable.contains(id), !preferred.contains(id)));
    free.truncate(wanted);
    Ok(free)
}
