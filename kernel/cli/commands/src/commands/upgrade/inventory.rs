//! Reads all that the checks look at: the servers' status and flags, the objects, and the contracts of plugins.
use crate::kube_api::{Client, Endpoint};
use anyhow::{Context, Result};
use sampan_api::{
    KindInfo, definition,
    ingress_references::is_of_gateway_api,
    kinds,
    plugin::{self, BUILTIN},
    rpc::{self, Selection},
    views::{Member, MemberStatus, Plugin},
};
use sampan_manifests::doc::Doc;
use sampan_session::{Session, contexts::Access, plugin_upload};
use serde_json::Value;
use std::{collections::BTreeMap, time::Duration};

pub const MEMBERS: &str = "members.sampan.dev";
pub const CERTIFICATES: &str = "certificates.cert-manager.io";

/// Timeout of asking a server for its flags. Its Kubernetes API may be closed to this machine.
const FLAGS_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Inventory {
    pub status: rpc::StatusResponse,
    /// By resource.
    pub objects: BTreeMap<String, Vec<Doc>>,
    /// The flags of each server that has told them, by its name.
    pub flags: BTreeMap<String, Value>,
    /// The exported interfaces of the schedulers and ingress plugins of users, by the plugin's name.
    pub exports: BTreeMap<String, Vec<String>>,
    /// What could not be read, with the reason.
    pub unread: Vec<String>,
}

impl Inventory {
    /// # Errors
    /// If the status or a list cannot be read: a plan without it would hide harm.
    pub async fn read(session: &Session, access: &Access) -> Result<Self> {
        let mut inventory = Inventory {
            status: session
                .status()
                .await
                .context("cannot read the status, and a plan needs an administrator")?,
            ..Inventory::default()
        };

        let is_listed = |kind: &&KindInfo| kind.verbs().contains(&"watch") && kind.kind != "Event";
        for kind in kinds::all().iter().filter(is_listed) {
            inventory.list(kind.resource, session).await?;
        }

        let names = inventory
            .all(definition::RESOURCE)
            .map(|definition| definition.name().to_owned());
        let is_of_network =
            |name: &String| is_of_gateway_api(name) || name.contains("networkpolicies.") || name == CERTIFICATES;
        for resource in Vec::from_iter(names.filter(is_of_network)) {
            inventory.list(&resource, session).await?;
        }

        inventory.read_flags(access).await;
        inventory.read_exports(session).await;
        Ok(inventory)
    }

    pub fn all(&self, resource: &str) -> impl Iterator<Item = &Doc> + use<'_> {
        self.objects.get(resource).into_iter().flatten()
    }

    async fn list(&mut self, resource: &str, session: &Session) -> Result<()> {
        let listed = session.list(&Selection::of(resource)).await;
        let objects = listed
            .with_context(|| format!("cannot list {resource}, and a plan must see all objects"))?
            .objects;
        let objects = objects.into_iter().map(Doc::without_managed_fields);
        self.objects.insert(resource.to_owned(), objects.collect());
        Ok(())
    }

    async fn read_flags(&mut self, access: &Access) {
        for member in Vec::from_iter(self.all(MEMBERS).cloned()) {
            let name = member.name().to_owned();
            match flags_of(&member, access).await {
                Ok(flags) => drop(self.flags.insert(name, flags)),
                Err(error) => self.unread.push(format!("the flags of the server {name}: {error:#}")),
            }
        }
    }

    async fn read_exports(&mut self, session: &Session) {
        let has_two_contracts =
            |plugin: &&Doc| matches!(Plugin::new(&plugin.value).spec().world(), "scheduler" | "ingress");
        let plugins = self.all(plugin::RESOURCE).filter(has_two_contracts);
        for plugin in Vec::from_iter(plugins.filter(|plugin| !is_builtin(plugin)).cloned()) {
            let name = plugin.name().to_owned();
            match exports_of(Plugin::new(&plugin.value).spec().digest(), session).await {
                Ok(exports) => drop(self.exports.insert(name, exports)),
                Err(error) => self
                    .unread
                    .push(format!("the contract of the plugin {name}: {error:#}")),
            }
        }
    }
}

/// Returns whether an upgrade replaces the component of a plugin.
pub fn is_builtin(plugin: &Doc) -> bool {
    let plugin = Plugin::new(&plugin.value);
    plugin.metadata().annotations().get(BUILTIN) == Some(plugin.spec().digest())
}

async fn flags_of(member: &Doc, access: &Access) -> Result<Value> {
    let status = Member::new(&member.value).status();
    let address = status.has(MemberStatus::KUBE_API).then_some(status.kube_api());
    let endpoint = Endpoint {
        url: format!("https://{}", address.context("it serves no Kubernetes API")?),
        ca_pem: access.ca_pem.clone(),
        cert_pem: access.cert_pem.clone(),
        key_pem: access.key_pem.clone(),
        token: String::new(),
        proxy: String::new(),
    };
    Client::new(endpoint, FLAGS_TIMEOUT)?.flags().await
}

/// A Plugin object does not name the version of its contract, so the server inspects the component.
async fn exports_of(digest: &str, session: &Session) -> Result<Vec<String>> {
    let fetch = || async {
        let request = rpc::FetchPluginRequest {
            digest: digest.to_owned(),
        };
        let mut pieces = session.plugins().fetch(request).await?.into_inner();
        let mut bytes = Vec::new();
        while let Some(piece) = pieces.message().await? {
            bytes.extend_from_slice(&piece.data);
        }
        Ok(tonic::Response::new(bytes))
    };
    let bytes = session.retry(fetch).await?;

    let mut plugins = session.plugins();
    let chunks = plugin_upload::chunks(rpc::PluginHeader::default(), &bytes);
    Ok(session.once(plugins.inspect(chunks)).await?.exports)
}
