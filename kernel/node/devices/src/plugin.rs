//! The connection to one plugin, and the list of its devices.
use crate::{
    DeviceError, Devices,
    rpc::{Device, DevicePluginOptions, Empty, RegisterRequest, device_plugin_client::DevicePluginClient},
    socket::short_path,
    topology::Ids,
};
use hyper_util::rt::TokioIo;
use sampan_tls::grpc;
use std::{fs::File, io, path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    net::UnixStream,
    time::{sleep, timeout},
};
use tonic::{
    Response, Status,
    transport::{Channel, Endpoint},
};

pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Most characters of a plugin's error in an event.
const MAX_MESSAGE: usize = 500;

#[derive(Clone)]
pub(crate) struct Plugin {
    pub client: DevicePluginClient<Channel>,
    pub options: DevicePluginOptions,
}

/// Waits for the answer to a call, for a limited time.
pub(crate) async fn call<T>(
    resource: &str,
    name: &'static str,
    answer: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, DeviceError> {
    match timeout(CALL_TIMEOUT, answer).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(failure(resource, name, status.message())),
        Err(_) => Err(failure(
            resource,
            name,
            &format!("no answer within {} s", CALL_TIMEOUT.as_secs()),
        )),
    }
}

pub(crate) fn failure(resource: &str, call: &'static str, why: &str) -> DeviceError {
    DeviceError::Call {
        resource: resource.to_owned(),
        call,
        why: why.chars().take(MAX_MESSAGE).collect(),
    }
}

/// Returns a channel to a socket. Each attempt waits for the socket, since a plugin may register before it listens.
fn channel(dir: PathBuf, socket: String) -> Channel {
    let connector = tower::service_fn(move |_| connect(dir.clone(), socket.clone()));
    grpc::Connector::new(connector).connect_lazy(&Endpoint::from_static("http://localhost"))
}

async fn connect(dir: PathBuf, socket: String) -> io::Result<TokioIo<UnixStream>> {
    let dir = File::open(dir)?;
    let path = short_path(&dir, &socket);
    for _ in 0..10 {
        match UnixStream::connect(&path).await {
            Ok(stream) => return Ok(TokioIo::new(stream)),
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
    UnixStream::connect(&path).await.map(TokioIo::new)
}

/// Plugins pass on the -1 that Linux shows for a device without a NUMA node.
fn numa_nodes(device: &Device) -> Ids {
    let all = device.topology.iter().flat_map(|topology| &topology.nodes);
    all.filter_map(|node| u8::try_from(node.id).ok().map(u32::from))
        .collect()
}

impl Devices {
    /// Follows the devices of a plugin, in place of an earlier one of its resource. When it ends, they are unhealthy.
    pub(crate) async fn follow(self: Arc<Self>, request: RegisterRequest) {
        let name = request.resource_name;
        let registration = {
            let mut resources = self.resources.lock();
            let resource = resources.entry(name.clone()).or_default();
            resource.registration += 1;
            resource.registration
        };
        let client = DevicePluginClient::new(channel(self.config.sockets.clone(), request.endpoint));
        if let Err(error) = self.watch(&name, registration, client).await {
            tracing::warn!(%error, "a device plugin has ended");
        }
        self.update(&name, registration, |resource| {
            resource.plugin = None;
            resource.devices.values_mut().for_each(|is_healthy| *is_healthy = false);
        });
    }

    async fn watch(
        &self,
        name: &str,
        registration: u64,
        mut client: DevicePluginClient<Channel>,
    ) -> Result<(), DeviceError> {
        let options = call(
            name,
            "GetDevicePluginOptions",
            client.get_device_plugin_options(Empty {}),
        )
        .await?;

        // A plugin in Go answers only with its first list, which may take any time.
        let failed = |status: Status| failure(name, "ListAndWatch", status.message());
        let mut lists = client.list_and_watch(Empty {}).await.map_err(failed)?.into_inner();
        let plugin = Plugin { client, options };

        while let Some(list) = lists.message().await.map_err(failed)? {
            self.update(name, registration, |resource| {
                resource.nodes = list
                    .devices
                    .iter()
                    .map(|device| (device.id.clone(), numa_nodes(device)))
                    .collect();
                let devices = list.devices.into_iter();
                resource.devices = devices.map(|device| (device.id, device.health == "Healthy")).collect();
                resource.plugin = Some(plugin.clone());
            });
        }

        Ok(())
    }
}
