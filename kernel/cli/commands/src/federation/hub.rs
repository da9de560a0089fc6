//! Adds members to a hub, and removes them. Each step of a join can be repeated, so a second one completes or renews the first.
use crate::{
    any_object::metadata_of,
    federation::{
        accounts,
        objects::{self, Worker},
        view::{cluster_spec, policy_status},
    },
    kube_api::{Client, Endpoint, kubeconfig::decode, proxy, rest},
};
use anyhow::{Context, Result, bail, ensure};
use federation_model::{
    API_VERSION, CLUSTER, FINALIZER, NAMESPACE, RETAINS, account_name, api_path, needs_replacement, object_id,
    views::{ClusterShare, ManagedCluster, ManagedClusterSpec, ObjectList, Work},
    worker_name,
};
use sampan_api::views::{Condition, CustomResourceDefinition, Secret};
use sampan_manifests::manifest;
use sampan_output::terminal;
use serde_json::{Map, Value, json};
use std::time::Duration;

const DEFINITIONS: &str = include_str!("definitions.yaml");

const DEFAULT_PERIOD_SECONDS: u64 = 5;

/// The time that the controller gets to act on a change that was made just before a `leave`.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// The settings of a member. Those that are not given stay as of its last join.
pub struct Registration {
    pub name: String,
    pub labels: Vec<(String, String)>,
    /// The URL at which the hub's nodes reach the member.
    pub address: Option<String>,
    /// The proxy through which they do; empty for none.
    pub proxy: Option<String>,
    pub period_seconds: Option<u64>,
    /// Further resources that the hub may write, as in `widgets.example.com`.
    pub allow: Vec<String>,
    /// The only namespaces whose objects the member gets; empty for all.
    pub namespaces: Option<Vec<String>>,
}

/// The result of [`Hub::prepare`].
pub struct Prepared {
    cluster: Value,
    proxy: String,
}

pub struct Hub {
    client: Client,
    /// Marks the hub's objects in members.
    id: String,
}

/// Returns the path of the ManagedClusters.
pub(crate) fn clusters() -> String {
    format!("/apis/{API_VERSION}/managedclusters")
}

/// Returns the path of the Works that match an escaped label selector.
pub(crate) fn works(selector: &str) -> String {
    format!("/apis/{API_VERSION}/namespaces/{NAMESPACE}/works?labelSelector={selector}")
}

/// Returns the member of a Work, and the namespace and the name of its policy.
pub(crate) fn parts_of_name(work: &str) -> [&str; 3] {
    let mut parts = work.splitn(3, '.');
    std::array::from_fn(|_| parts.next().unwrap_or_default())
}

fn definitions() -> Result<Vec<Value>> {
    let documents = manifest::parse(DEFINITIONS).context("the definitions are invalid")?;
    Ok(documents.into_iter().map(|one| one.value).collect())
}

/// Returns a text in the Secret of a worker.
fn decoded(secret: &Value, key: &str) -> Result<String> {
    decode(Secret::new(secret).data().get(key).unwrap_or_default())
}

fn ready_condition(cluster: &Value) -> Condition<'_> {
    Condition::new(sampan_manifests::doc::condition(cluster, "Ready"))
}

async fn cluster_id(client: &Client) -> Result<String> {
    let namespace = client.find("/api/v1/namespaces/kube-system").await?;
    let namespace = namespace.with_context(|| format!("{} has no namespace kube-system", client.endpoint.url))?;
    Ok(metadata_of(&namespace).uid().to_owned())
}

impl Hub {
    /// # Errors
    /// If the cluster does not answer.
    pub async fn open(client: Client) -> Result<Self> {
        let id = cluster_id(&client).await?;
        Ok(Hub { client, id })
    }

    /// Returns the settings that a join would write, and changes nothing.
    ///
    /// # Errors
    /// If the member does not answer or is the hub, or if it or its name is registered in another way.
    pub async fn prepare(&self, member: &Client, settings: Registration) -> Result<Prepared> {
        let id = cluster_id(member).await?;
        let name = settings.name;
        ensure!(id != self.id, "{name} is the hub itself: select the hub with --context");

        let all = self.client.list(&clusters()).await?;
        let mut spec = json!({"id": id, "apiEndpoint": member.endpoint.url, "periodSeconds": DEFAULT_PERIOD_SECONDS});
        for known in &all {
            let metadata = metadata_of(known);
            let known_name = metadata.name();
            let known_spec = ManagedCluster::new(known).spec();
            match (known_name == name, known_spec.id() == id) {
                (true, true) if metadata.deletion_timestamp().is_none() => spec = known_spec.json().clone(),
                (true, true) => bail!("{name} is leaving: complete that with `sampan federation leave {name} --force`"),
                (true, false) => bail!("another cluster is the member {name}: choose another name with --name"),
                (false, true) => bail!("this cluster is a member already, with the name {known_name}"),
                (false, false) => {}
            }
        }

        if let Some(address) = settings.address {
            spec["apiEndpoint"] = json!(address);
        }
        if let Some(seconds) = settings.period_seconds {
            spec["periodSeconds"] = json!(seconds);
        }
        if !settings.allow.is_empty() {
            spec["allow"] = json!(settings.allow);
        }
        if let Some(namespaces) = settings.namespaces {
            if namespaces.iter().any(|namespace| namespace == "kube-system") {
                terminal::warn(
                    "with the namespace kube-system, the hub's token is worth as much as an administrator's",
                );
            }
            spec["namespaces"] = json!(namespaces);
        }
        self.check_namespaces(&name, ManagedClusterSpec::new(&spec)).await?;

        let labels = settings
            .labels
            .into_iter()
            .map(|(key, value)| (key, Value::String(value)));
        let labels: Map<String, Value> = labels.collect();
        let metadata = json!({"name": name, "labels": labels, "finalizers": [FINALIZER]});

        let of_context = Some(member.endpoint.proxy.clone()).filter(|proxy| !proxy.is_empty());
        let proxy = match (settings.proxy.or(of_context), self.secret(&name).await?) {
            (Some(given), _) => given,
            (None, Some(secret)) => decoded(&secret, "proxy")?,
            (None, None) => proxy::of_environment(ManagedClusterSpec::new(&spec).api_endpoint()).unwrap_or_default(),
        };
        if !proxy.is_empty() {
            proxy::parse(&proxy)?;
        }

        let cluster = json!({"apiVersion": API_VERSION, "kind": "ManagedCluster", "metadata": metadata, "spec": spec});
        Ok(Prepared { cluster, proxy })
    }

    /// Checks that a member has no objects of the hub outside of its namespaces: the hub could no longer change or delete them.
    async fn check_namespaces(&self, member: &str, spec: ManagedClusterSpec<'_>) -> Result<()> {
        if spec.namespaces().is_empty() {
            return Ok(());
        }
        let works = self.client.list(&works(&format!("{CLUSTER}%3D{member}"))).await?;
        let outside = works
            .iter()
            .map(|work| parts_of_name(metadata_of(work).name()))
            .filter(|[_, namespace, _]| !spec.is_joined_for(namespace));
        let policies = Vec::from_iter(outside.map(|[_, namespace, name]| format!("{namespace}/{name}"))).join(", ");
        ensure!(
            policies.is_empty(),
            "{member} has objects of the policies {policies}: add their namespaces to --namespaces, or first exclude \
             {member} in their clusterAffinity"
        );
        Ok(())
    }

    async fn secret(&self, member: &str) -> Result<Option<Value>> {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/secrets/{}", worker_name(member));
        self.client.find(&path).await
    }

    /// Adds the kinds to the hub, and returns true if it had none of them.
    ///
    /// # Errors
    /// If the hub refuses one of them.
    pub async fn add_kinds(&self) -> Result<bool> {
        let definitions = definitions()?;
        let mut is_first = true;
        for definition in &definitions {
            is_first &= self.client.find(&rest::path(definition)).await?.is_none();
            self.client.apply(definition).await?;
        }

        let has_all = |list: &Value| {
            let mut kinds = definitions
                .iter()
                .map(|one| CustomResourceDefinition::new(one).spec().names().kind());
            kinds.all(|kind| federation_model::resource_of(list, kind).is_some())
        };
        let list = self
            .client
            .wait(&api_path(API_VERSION), self.client.timeout, &has_all)
            .await?;
        ensure!(has_all(&list), "the hub does not serve the kinds of {API_VERSION}");
        Ok(is_first)
    }

    /// Undoes the first [`Hub::add_kinds`], and warns of definitions that stay.
    pub async fn remove_kinds(&self) {
        for definition in definitions().unwrap_or_default() {
            if let Err(error) = self.client.delete(&rest::path(&definition)).await {
                let name = metadata_of(&definition).name();
                terminal::warn(&format!("the definition {name:?} stays: {error:#}"));
            }
        }
    }

    /// Gives the hub an account in the member, stores the result of [`Hub::prepare`], and waits until a worker of `image`
    /// reaches the member.
    ///
    /// # Errors
    /// If a cluster refuses an object, or the member is not ready in time.
    pub async fn join(&self, member: &Client, prepared: &Prepared, image: &str, timeout: Duration) -> Result<()> {
        let Prepared { cluster, proxy } = prepared;
        self.client.apply(&objects::namespace(NAMESPACE)).await?;
        let role = accounts::grant(member, &self.id, cluster_spec(cluster)?).await?;

        let path = rest::path(cluster);
        // A merge keeps the labels that are not given again. Without them, policies would take their objects away.
        let stored = match self.client.find(&path).await? {
            Some(_) => self.client.merge(&path, cluster).await?,
            None => self.client.post(&clusters(), cluster).await?,
        };
        for object in objects::worker_account(&stored) {
            self.client.apply(&object).await?;
        }

        // This comes late, so that a join that is refused leaves the worker a valid token.
        let token = accounts::replace_token(member, &self.id, &role).await?;
        let worker = Worker {
            image,
            proxy,
            hub_id: &self.id,
            hub_url: &self.client.endpoint.url,
            ca_pem: &member.endpoint.ca_pem,
            token: &token,
        };
        let secret = self.client.apply(&worker.secret(&stored)).await?;
        self.client.apply(&worker.deployment(&stored, &secret)).await?;
        accounts::remove_shared(&self.client).await?;

        let is_ready = |cluster: &Value| {
            let ready = ready_condition(cluster);
            ready.status() == "True" && ready.message().is_empty()
        };
        let last = self.client.wait(&path, timeout, &is_ready).await?;
        let name = metadata_of(cluster).name();
        let ready = ready_condition(&last);
        match ready.has(Condition::MESSAGE).then_some(ready.message()) {
            _ if is_ready(&last) => Ok(()),
            Some(message) if !proxy.is_empty() => {
                bail!("{name} is registered, but not ready through its proxy, which --proxy changes: {message}")
            }
            Some(message) => bail!("{name} is registered, but not ready: {message}"),
            None => bail!(
                "{name} is registered, but its worker has not reported: see `sampan describe pods -n {NAMESPACE} -l \
                 {CLUSTER}={name}`"
            ),
        }
    }

    /// Removes a member, after the hub's objects in it unless `force` is set. Returns whether other members remain.
    ///
    /// # Errors
    /// If there is no such member, no other can take its workloads, or its objects are not removed in time.
    pub async fn leave(&self, name: &str, force: bool, timeout: Duration) -> Result<bool> {
        let path = format!("{}/{name}", clusters());
        let cluster = self.client.find(&path).await?;
        let cluster = cluster.with_context(|| format!("{name} is no member: `sampan federation status` lists them"))?;
        let secret = self.secret(name).await?.unwrap_or_default();

        let works = works(&format!("{CLUSTER}%3D{name}"));
        if !force && !self.irreplaceable(&works).await?.is_empty() {
            tokio::time::sleep(SETTLE_TIME).await;
            let objects = self.irreplaceable(&works).await?.join(", ");
            ensure!(
                objects.is_empty(),
                "no other member takes {objects}: select one in the policy, delete the policy, or leave the objects in \
             {name} with --force"
            );
        }

        // Without its finalizer the member is gone at once, before the controller deletes anything in it.
        if force
            && let Err(error) = self
                .client
                .merge(&path, &json!({"metadata": {"finalizers": null}}))
                .await
        {
            // The controller may have completed an earlier `leave`.
            ensure!(self.client.find(&path).await?.is_none(), "{error:#}");
        }
        self.client.delete(&path).await?;

        let works = format!("{works}&limit=1");
        let is_empty = |list: &Value| {
            let page = ObjectList::new(list);
            page.items().is_empty() && page.metadata().continue_token().is_empty()
        };
        let has_left = self.client.wait(&path, timeout, &Value::is_null).await?.is_null()
            && is_empty(&self.client.wait(&works, timeout, &is_empty).await?);
        let removal = format!("`kubectl delete clusterrole {}` in {name}", account_name(&self.id));
        ensure!(
            has_left,
            "{name} still has objects of the hub: it does not answer, or its replicas are not ready elsewhere. It leaves \
             when they are gone, or at once with --force. {removal} then removes the hub's account"
        );

        if let Err(error) = self.remove_account(&cluster, &secret).await {
            terminal::warn(&format!("cannot remove the hub's account ({error:#}): run {removal}"));
        }
        Ok(!self.client.list(&clusters()).await?.is_empty())
    }

    /// Returns the objects with pods or data in a member's Works whose policies select no other member.
    async fn irreplaceable(&self, works: &str) -> Result<Vec<String>> {
        let mut found = Vec::new();
        for work in self.client.list(works).await? {
            let metadata = metadata_of(&work);
            let manifests = Work::new(&work).spec().manifests();
            let first = manifests.iter().find(|one| needs_replacement(one));
            let Some(first) = first.filter(|_| metadata.deletion_timestamp().is_none()) else {
                continue;
            };

            let [member, namespace, name] = parts_of_name(metadata.name());
            let path = format!("/apis/{API_VERSION}/namespaces/{namespace}/propagationpolicies/{name}");
            let takes_it = |other: ClusterShare<'_>| other.name() != member && other.state() != "Excluded";
            let (stays, state) = match self.client.find(&path).await? {
                Some(policy) => (!policy_status(&policy)?.clusters().iter().any(takes_it), String::new()),
                None => (
                    metadata.labels().contains_key(RETAINS),
                    format!(
                        " (deleted; {})",
                        metadata.annotations().get(RETAINS).unwrap_or_default()
                    ),
                ),
            };
            found.extend(stays.then(|| format!("{} of the policy {namespace}/{name}{state}", object_id(first))));
        }
        Ok(found)
    }

    async fn remove_account(&self, cluster: &Value, secret: &Value) -> Result<()> {
        let endpoint = Endpoint {
            url: cluster_spec(cluster)?.api_endpoint().to_owned(),
            ca_pem: decoded(secret, "ca.crt")?,
            token: decoded(secret, "token")?,
            proxy: decoded(secret, "proxy")?,
            ..Endpoint::default()
        };
        // The role owns the account, the bindings and the roles in namespaces.
        let role = rest::path(&objects::member_role(&self.id, ManagedClusterSpec::new(&Value::Null)));
        let member = Client::new(endpoint, self.client.timeout)?;
        member.delete(&role).await
    }
}
