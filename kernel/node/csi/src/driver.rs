//! Calls of a driver. Each has a connection of its own and a timeout, so a driver may restart at any time.
use crate::{
    CsiError,
    protocol::csi::{Ability, Empty, NodeInfo, node_client::NodeClient},
};
use rustix::fs::{Mode, OFlags};
use std::{
    collections::BTreeMap,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    time::Duration,
};
use tonic::{
    Response, Status,
    transport::{Channel, Endpoint},
};

/// The kubelet's timeout, which drivers count on: they may format a disk.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Limit of a driver's text in an event, in characters.
const MAX_MESSAGE: usize = 700;

/// Limit of a driver's name for the node, in bytes.
const MAX_NODE_ID: usize = 256;

#[derive(Clone, Debug, Default)]
pub struct Driver {
    pub name: String,
    /// The socket by which it has registered.
    pub registration: PathBuf,
    pub endpoint: PathBuf,
    pub info: NodeInfo,
    pub abilities: Vec<Ability>,
}

impl Driver {
    /// Asks the driver for its name of the node and for its abilities.
    pub async fn inquire(&mut self) -> Result<(), CsiError> {
        self.info = self.node_info().await?;
        if !(1..=MAX_NODE_ID).contains(&self.info.node_id.len()) {
            return Err(self.fault(format!("must give the node an ID of 1 to {MAX_NODE_ID} bytes")));
        }
        let list = |mut node: NodeClient<Channel>| async move { node.node_get_capabilities(Empty {}).await };
        let all = self.call("NodeGetCapabilities", list).await?.capabilities;
        self.abilities = all.iter().filter_map(|one| Some(one.rpc.as_ref()?.ability())).collect();
        Ok(())
    }

    pub async fn node_info(&self) -> Result<NodeInfo, CsiError> {
        let info = |mut node: NodeClient<Channel>| async move { node.node_get_info(Empty {}).await };
        self.call("NodeGetInfo", info).await
    }

    pub fn can(&self, ability: Ability) -> bool {
        self.abilities.contains(&ability)
    }

    pub fn topology(&self) -> BTreeMap<String, String> {
        self.info.accessible_topology.clone().unwrap_or_default().segments
    }

    pub fn fault(&self, what: impl Into<String>) -> CsiError {
        CsiError::Driver(self.name.clone(), what.into())
    }

    pub async fn call<T, F>(
        &self,
        call: &'static str,
        send: impl FnOnce(NodeClient<Channel>) -> F,
    ) -> Result<T, CsiError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let result = call_at(&self.endpoint, move |channel| send(NodeClient::new(channel))).await;
        result.map_err(|status| CsiError::Call {
            driver: self.name.clone(),
            call,
            code: status.code(),
            message: shortened(status.message()),
        })
    }
}

pub fn shortened(text: &str) -> String {
    text.chars().take(MAX_MESSAGE).collect()
}

/// Makes one call at a Unix socket.
pub async fn call_at<T, F>(socket: &Path, send: impl FnOnce(Channel) -> F) -> Result<T, Status>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let unreachable = || Status::unavailable(format!("nothing listens at {}", socket.display()));
    // The address of a socket has at most 107 bytes, and its path may be longer.
    let file = rustix::fs::open(socket, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).map_err(|_| unreachable())?;
    let endpoint = Endpoint::from_shared(format!("unix:///proc/self/fd/{}", file.as_raw_fd()));
    let endpoint = endpoint.map_err(|_| unreachable())?;
    let call = async {
        let channel = endpoint.connect().await.map_err(|_| unreachable())?;
        send(channel).await.map(Response::into_inner)
    };
    let late = || Status::deadline_exceeded(format!("no answer within {} s", TIMEOUT.as_secs()));
    tokio::time::timeout(TIMEOUT, call).await.map_err(|_| late())?
}
