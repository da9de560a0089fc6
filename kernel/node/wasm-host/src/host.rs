//! The host's side of a workload's instance: WASI, within limits.
use crate::{
    allowlist::{Access, Allowlist},
    egress::{Application, Egress, Network, proxy::Proxies, shared::SharedNetwork},
    error::WorkloadError,
    key_value::Buckets,
    mount::Mount,
    sqlite::Databases,
};
use sampan_sandbox::workload::{Limiter, Ticker};
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};
use wasmtime::{Engine, Store, component::ResourceTable};
use wasmtime_wasi::{
    WasiCtx, WasiCtxView, WasiView, filesystem::WasiFilesystemCtx, p1::WasiP1Ctx, sockets::SocketAddrUse,
};
use wasmtime_wasi_http::{
    WasiHttpCtx, WasiHttpCtxView, WasiHttpView,
    p2::body::{HostOutgoingBody, StreamContext},
};

/// Destination of a workload's output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stdio {
    /// The output of this process.
    #[default]
    Inherited,
    /// The output is discarded.
    Nowhere,
}

/// Settings of all instances of a component.
#[derive(Default)]
pub struct Settings {
    pub(crate) args: Vec<String>,
    pub env: Vec<(String, String)>,
    pub(crate) mounts: Vec<Mount>,
    /// The directories of `mounts`, opened for the first instance. They stay the same, as the mounts of a container do.
    pub(crate) opened: OnceLock<WasiFilesystemCtx>,
    pub(crate) working_dir: Option<String>,
    /// Bytes of linear memory.
    pub(crate) memory: usize,
    /// Time limit of an instance.
    pub(crate) deadline: Option<Duration>,
    pub(crate) stdio: Stdio,
    /// The instance has no network, only the given egress.
    pub(crate) alone: bool,
    /// Spin's variables. `wasi:config` offers these and `env`.
    pub config: BTreeMap<String, String>,
    /// None: all hosts are allowed.
    pub(crate) allowlist: Option<Arc<Allowlist>>,
    pub(crate) proxies: Option<Arc<Proxies>>,
    pub buckets: Buckets,
    pub databases: Databases,
}

/// Data of an instance's store.
pub struct Host {
    /// WASI with its resource table, and the layer of WASI preview 1 for core modules.
    pub wasi: WasiP1Ctx,
    http: WasiHttpCtx,
    way: Egress,
    pub(crate) limiter: Limiter,
    pub settings: Arc<Settings>,
    /// The names that lookups of WASI 0.2 resolve, by the number of their resource.
    pub lookups: BTreeMap<u32, String>,
    /// The instance has returned or exited without a failure.
    pub(crate) succeeded: bool,
}

impl Host {
    /// # Errors
    /// If a mount cannot be opened.
    pub(crate) fn new(settings: &Arc<Settings>, way: Egress, limiter: Limiter) -> Result<Self, WorkloadError> {
        Ok(Host {
            wasi: settings.wasi(way.access())?,
            http: WasiHttpCtx::new(),
            way,
            limiter,
            settings: settings.clone(),
            lookups: BTreeMap::new(),
            succeeded: false,
        })
    }

    /// Creates a store in which nothing is to run. A linker of core modules needs one to look up a name.
    ///
    /// # Errors
    /// If WASI cannot be set up.
    pub fn empty_store(engine: &Engine) -> Result<Store<Host>, WorkloadError> {
        let settings = Arc::new(Settings::default());
        let host = Host::new(&settings, Egress::network(&settings, None), Limiter::new(0))?;
        Ok(Store::new(engine, host))
    }

    pub fn table(&mut self) -> &mut ResourceTable {
        self.wasi.ctx().table
    }

    pub fn is_in_application(&self) -> bool {
        self.way.is_in_application()
    }

    /// Returns None if all hosts are allowed.
    pub fn access(&self) -> Option<Arc<Access>> {
        self.way.access()
    }
}

/// Fails the bodies that a failed or stopped instance was writing. Wasmtime would end them as if they were complete.
impl Drop for Host {
    fn drop(&mut self) {
        if self.succeeded {
            return;
        }
        let entries = self.table().iter_mut().map(|(_, entry)| entry.into_entry_mut());
        for body in entries.filter_map(|entry| entry.downcast_mut()) {
            let (unused, _) = HostOutgoingBody::new(StreamContext::Response, None, 1, 1);
            std::mem::replace(body, unused).abort();
        }
    }
}

impl WasiView for Host {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        self.wasi.ctx()
    }
}

impl WasiHttpView for Host {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        WasiHttpCtxView {
            hooks: &mut self.way,
            table: self.wasi.ctx().table,
            ctx: &mut self.http,
        }
    }
}

impl Settings {
    fn wasi(&self, access: Option<Arc<Access>>) -> Result<WasiP1Ctx, WorkloadError> {
        let mut wasi = WasiCtx::builder();
        wasi.args(&self.args)
            .envs(&self.env)
            .allow_tcp(!self.alone)
            .allow_udp(!self.alone)
            .allow_ip_name_lookup(!self.alone);

        let shared = SharedNetwork::get();
        if access.is_some() || shared.is_some() {
            wasi.socket_addr_check(move |address, usage| {
                let is_own = shared.is_none_or(|network| network.allows(address, usage));
                let allowed = is_own
                    && access.as_ref().is_none_or(|access| match usage {
                        SocketAddrUse::TcpConnect => access.may_send("tcp", address),
                        SocketAddrUse::UdpSend => access.may_send("udp", address),
                        SocketAddrUse::TcpBind
                        | SocketAddrUse::TcpListen
                        | SocketAddrUse::TcpAccept
                        | SocketAddrUse::UdpBind
                        | SocketAddrUse::UdpReceive => true,
                    });
                Box::pin(std::future::ready(allowed))
            });
        } else if !self.alone {
            // The pod's network namespace is the limit.
            wasi.inherit_network();
        }

        if let Some(directory) = &self.working_dir {
            wasi.initial_cwd(directory);
        }
        if self.stdio == Stdio::Inherited {
            wasi.inherit_stdio();
        }

        let mut wasi = wasi.build_p1();
        *wasi.ctx().ctx.filesystem() = self.filesystem()?.clone();
        Ok(wasi)
    }

    pub(crate) fn filesystem(&self) -> Result<&WasiFilesystemCtx, WorkloadError> {
        if let Some(opened) = self.opened.get() {
            return Ok(opened);
        }
        let mut wasi = WasiCtx::builder();
        for mount in &self.mounts {
            mount.preopen(&mut wasi).map_err(|error| mount.error(&error))?;
        }
        Ok(self.opened.get_or_init(|| wasi.build().filesystem().clone()))
    }
}

/// Returns a timeout for callers. Deadlines are checked once a tick, so callers wait a little longer.
pub(crate) fn outer_timeout(deadline: Duration) -> Duration {
    deadline + 4 * Ticker::TICK
}

impl Egress {
    pub fn network(settings: &Settings, application: Option<Weak<dyn Application>>) -> Self {
        Egress::Network(Network {
            access: settings.allowlist.clone().map(Access::new),
            proxies: settings.proxies.clone(),
            application,
        })
    }
}
