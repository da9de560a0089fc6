//! Chooses the machines of a Maintenance, and refuses before anything has changed if one of them could not take its turn.
use crate::object_names::some_of;
use anyhow::{Result, ensure};
use sampan_api::{pod_model::well_known::MAINTENANCES, rpc, views::Node};
use sampan_manifests::doc::{Doc, is_true};
use sampan_session::Session;

pub struct Machines {
    /// In the order of their turns, unless another server becomes the leader.
    pub nodes: Vec<Doc>,
    pub status: rpc::StatusResponse,
}

impl Machines {
    pub async fn choose(selector: Option<&str>, session: &Session) -> Result<Self> {
        // An empty variable in a script must not choose all.
        ensure!(
            selector.is_none_or(|text| !text.trim().is_empty()),
            "the selector is empty"
        );
        let selection = rpc::Selection::of("nodes").with_labels(selector.unwrap_or_default().to_owned());
        let mut machines = Machines {
            nodes: Vec::new(),
            status: session.status().await?,
        };

        let mut nodes = session.list(&selection).await?.objects;
        nodes.sort_by_key(|node| {
            ["server", "leader", "node"]
                .iter()
                .position(|role| *role == machines.role(node))
        });
        machines.nodes = nodes;
        machines.check()?;
        Ok(machines)
    }

    fn check(&self) -> Result<()> {
        ensure!(
            self.status.admits(MAINTENANCES),
            "this needs version 0.6 on all servers: upgrade them by hand, as docs/operations/upgrade.md of the manual describes"
        );
        ensure!(!self.nodes.is_empty(), "no node is selected");

        let names = |is_wrong: fn(&Doc) -> bool| {
            let wrong = self.nodes.iter().filter(|node| is_wrong(node));
            Vec::from_iter(wrong.map(|node| node.name().to_owned()))
        };
        let foreign = names(|node| Node::new(&node.value).status().installation().is_empty());
        ensure!(
            foreign.is_empty(),
            "only the service of `sampan install` acts on its machine, from version 0.6 on, and these nodes run otherwise: {}",
            some_of(&foreign)
        );
        let unready = names(|node| !is_true(&node.value, "Ready"));
        ensure!(
            unready.is_empty(),
            "these nodes are not ready: {}. Mend them, or choose the others with -l",
            some_of(&unready)
        );

        let away = self.status.members.iter().filter(|member| !member.away.is_empty());
        let away = Vec::from_iter(away.map(|member| member.name.clone()));
        ensure!(
            away.is_empty() || !self.has_server(),
            "no server can take its turn while these are away: {}. See `sampan member list`",
            some_of(&away)
        );
        Ok(())
    }

    pub fn names(&self) -> Vec<&str> {
        self.nodes.iter().map(Doc::name).collect()
    }

    /// Returns `leader`, `server` or `node`.
    pub fn role(&self, node: &Doc) -> &'static str {
        match self.status.members.iter().find(|member| member.name == node.name()) {
            Some(member) if member.id == self.status.leader => "leader",
            Some(_) => "server",
            None => "node",
        }
    }

    fn has_server(&self) -> bool {
        self.nodes.iter().any(|node| self.role(node) != "node")
    }

    /// Returns the servers that are not among the machines.
    pub fn other_servers(&self) -> impl Iterator<Item = &rpc::Member> {
        let members = self.status.members.iter();
        members.filter(|member| self.nodes.iter().all(|node| node.name() != member.name))
    }

    /// Returns a warning if the restart of a server takes the majority away.
    pub fn api_pause(&self) -> Option<String> {
        let voters = self.status.members.iter().filter(|one| one.role != "learner").count();
        (voters < 3 && self.has_server())
            .then(|| "With fewer than three servers, the API pauses while one of them restarts.".to_owned())
    }
}
