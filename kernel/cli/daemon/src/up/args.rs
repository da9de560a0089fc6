//! The flags of `up`, which `join` and `install` also have, and the settings made from them.
use super::{
    Settings, data_dir, encryption_key,
    flags::{
        access::AccessArgs, addresses::AddressArgs, eviction::EvictionArgs, machine::MachineArgs, marks, pods::PodArgs,
        registration::RegistrationArgs, registry_auth::RegistryAuthArgs, resources::ResourceArgs,
        security::SecurityArgs, server::ServerSettings, shutdown::ShutdownArgs,
    },
    plugin_images::read_keys,
    ranges,
    saved_flags::{Remembered, SavedFlags},
    snapshots::ScheduleArgs,
};
use anyhow::Result;
use clap::{ArgGroup, Args, Command};
use sampan_agent::RegistrySettings;
use sampan_network::{IngressSettings, dns::IpNet};
use sampan_output::terminal;
use sampan_server::enroll::enrolled;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, absolute},
    sync::LazyLock,
};

/// Default address of the server.
pub const LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7443);

const EXAMPLES: &str = "Examples:
  sudo sampan up
  sampan up                                   # without root: Wasm workloads only
  sudo sampan up --data-dir /srv/sampan --listen 127.0.0.1:7444 --cluster-name lab
  sudo sampan up --cluster-cidr 10.42.0.0/16,fd42::/56 --service-cidr 10.96.0.0/12,fd96::/112
  sudo sampan up --max-pods 2000              # a new cluster whose node takes 2,000 pods
  sudo sampan up --config-file /etc/sampan/config.yaml
  sudo sampan up --insecure-registry 127.0.0.1:5000
  sudo sampan up --snapshot-every 1h --snapshot-keep 24    # more automatic backups
  sudo sampan up --unset audit-log            # flags hold at later starts, until they are ended
  sudo sampan up --server 10.0.0.9:7443       # on a node whose server has a new address
  sudo sampan up --force-new-cluster          # all other servers are lost: continue with this one";

// Each heading is a section of the help, and of `docs/reference/settings.md`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, groups = marks::groups())]
pub struct UpArgs {
    #[command(flatten, next_help_heading = "Names and directories")]
    pub(crate) machine: MachineArgs,

    #[command(flatten, next_help_heading = "Addresses and ports")]
    pub(super) addresses: AddressArgs,

    #[command(flatten, next_help_heading = "Ingresses")]
    ingress: IngressSettings,

    #[command(flatten, next_help_heading = "The node and its pods")]
    registration: RegistrationArgs,
    #[command(flatten)]
    pub(super) pods: PodArgs,
    #[command(flatten)]
    shutdown: ShutdownArgs,

    #[command(flatten, next_help_heading = "CPUs and memory")]
    resources: ResourceArgs,

    #[command(flatten, next_help_heading = "Eviction")]
    eviction: EvictionArgs,

    #[command(flatten, next_help_heading = "Registries")]
    registries: RegistrySettings,
    #[command(flatten)]
    registry_auth: RegistryAuthArgs,

    #[command(flatten, next_help_heading = "Security and monitoring")]
    security: SecurityArgs,

    #[command(flatten, next_help_heading = "Audit log, traces and OpenID Connect")]
    access: AccessArgs,

    #[command(flatten, next_help_heading = "The cluster's state")]
    pub(crate) server: ServerSettings,

    #[command(flatten, next_help_heading = "Automatic backups")]
    snapshots: ScheduleArgs,

    #[arg(skip)]
    pub shown: BTreeMap<String, String>,
    /// The flags for the next start. `None` keeps the saved ones.
    #[arg(skip)]
    pub remembered: Option<Remembered>,
}

/// Returns the keys of the flags that have one of the [`marks`], sorted.
pub(super) fn marked(mark: &str) -> impl Iterator<Item = &'static str> + use<> {
    static KEYS_BY_MARK: LazyLock<BTreeMap<String, BTreeSet<String>>> = LazyLock::new(|| {
        let mut command = UpArgs::augment_args(Command::new("up"));
        // Only then the groups know their flags.
        command.build();

        let keys_of = |group: &ArgGroup| -> BTreeSet<String> {
            let all = command.get_arguments();
            let flags = all.filter(|flag| group.get_args().any(|id| id == flag.get_id()));
            flags.filter_map(|flag| flag.get_long()).map(str::to_owned).collect()
        };
        let groups = command.get_groups();
        groups
            .map(|group| (group.get_id().to_string(), keys_of(group)))
            .collect()
    });

    KEYS_BY_MARK.get(mark).into_iter().flatten().map(String::as_str)
}

/// Returns the flags of the last start.
fn saved_flags(data: &Path) -> Result<SavedFlags> {
    Ok(match SavedFlags::load(data)? {
        Some(saved) => saved,
        None => enrolled(data)?.as_ref().map(SavedFlags::of_join).unwrap_or_default(),
    })
}

fn protections_in_force(flags: &SavedFlags) -> Vec<String> {
    let is_given = |key: &&str| flags.remembered.iter().any(|all| all.values.contains_key(*key));
    let given = marked(marks::PROTECTION).filter(is_given);
    given.map(|key| format!("--{key}")).collect()
}

impl UpArgs {
    /// Returns the warnings for values that are valid, but hardly meant.
    fn warnings(&self) -> impl Iterator<Item = String> {
        self.resources.warning().into_iter().chain(self.shutdown.warning())
    }

    fn flags_to_save(&self) -> Result<SavedFlags> {
        let ranges = Vec::from_iter(self.ingress.ranges.iter().map(IpNet::to_string));
        Ok(SavedFlags {
            listen: self.addresses.listen,
            kube_api: self.addresses.kube_api,
            agent_port: self.addresses.agent_port,
            max_pods: self.pods.max_pods,
            store_secrets: self.pods.store_secrets,
            log_dir: self.machine.log_dir.as_ref().map(absolute).transpose()?,
            kubelet_dir: self.machine.kubelet_dir.as_ref().map(absolute).transpose()?,
            ingress_addresses: (!ranges.is_empty()).then_some(ranges),
            advertise: self.addresses.advertise.clone(),
            cluster_name: self.machine.cluster_name.clone(),
            remembered: self.remembered.clone(),
            protections: Vec::new(),
        })
    }

    /// Completes the flags with the saved ones and with the defaults of this machine, and reads the files that they name.
    pub(crate) fn settings(self) -> Result<Settings> {
        self.warnings().for_each(|warning| terminal::warn(&warning));

        let data = data_dir::data_dir(self.machine.data_dir.as_deref())?;
        // A restored cluster has the names given to `snapshot restore`.
        let restored = sampan_server::backup::names(&data)?;
        let flags = self.flags_to_save()?.or(saved_flags(&data)?);

        let is_named = self.machine.name.is_some();
        let name = self.machine.name.or(restored.name).unwrap_or_else(data_dir::host_name);
        let cluster_name = flags.cluster_name.clone().or(restored.cluster_name);

        let rootless = self.machine.rootless || !rustix::process::geteuid().is_root();
        let system = |dir| data_dir::system_dir(dir, &data, rootless);

        let encryption_key_file = encryption_key::file(self.security.encryption_key_file)?;
        let snapshots = self.snapshots.schedule(&data, encryption_key_file.as_deref())?;

        Ok(Settings {
            log_dir: flags.log_dir.clone().or(system(data_dir::SYSTEM_LOG_DIR)),
            kubelet_dir: flags.kubelet_dir.clone().or(system(data_dir::SYSTEM_KUBELET_DIR)),
            listen: flags.listen.unwrap_or(LISTEN),
            kube_api: flags.kube_api.unwrap_or_default(),
            agent_port: flags.agent_port,
            max_pods: flags.max_pods,
            stores_secrets: flags.store_secrets == Some(true),
            advertise: flags.advertise.clone(),
            ingress: IngressSettings {
                ranges: flags.ingress_ranges()?,
                ..self.ingress
            },
            protections: protections_in_force(&flags),
            flags: Some(flags),
            shown_flags: self.shown,

            name: data_dir::node_name(&name)?,
            is_named,
            cluster_name: data_dir::node_name(cluster_name.as_deref().unwrap_or("sampan"))?,
            ranges: ranges::parse(&self.addresses.cluster_cidr, &self.addresses.service_cidr)?,
            pod_cidr: self.addresses.pod_cidr,
            cgroup: self.machine.cgroup_root,
            rootless,
            agent: !self.machine.no_agent,
            config_file: self.machine.config_file,

            pods: self.pods.settings,
            max_restart_delay: self.pods.max_container_restart_period,
            registries: self.registry_auth.add_to(self.registries)?,
            plugin_keys: read_keys(&self.security.plugin_key)?,
            registration: self.registration.into(),
            resources: self.resources.config()?,
            metrics: self.security.metrics,
            pressure: self.eviction.into(),
            audit: self.access.audit()?,
            tracing: self.access.tracing()?,
            issuer: self.access.issuer(),
            authentication: self.access.authentication()?,
            shutdown_grace: self.shutdown.periods()?,
            server: self.server,
            encryption_key_file,
            snapshots,
            ..Settings::new(data)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    fn parse(flags: &str) -> Result<UpArgs, clap::Error> {
        let command = UpArgs::augment_args(clap::Command::new("up").no_binary_name(true));
        UpArgs::from_arg_matches(&command.try_get_matches_from(flags.split_whitespace())?)
    }

    /// Stored flags and snapshots depend on the marks, and one that is misspelt in another crate would be a new group.
    #[test]
    fn the_marks_are_on_their_flags() {
        let keys = |mark| Vec::from_iter(marked(mark)).join(" ");
        assert_eq!(keys(marks::OF_ONE_START), "data-dir stop-pods");
        assert_eq!(keys(marks::TAKES_OFF), "kube-api snapshot-every");
        assert_eq!(
            keys(marks::PROTECTION),
            "audit-log encryption-key-file ingress-trusted-proxies plugin-key"
        );
        assert_eq!(
            keys(marks::STORED_ELSEWHERE),
            "advertise agent-port cluster-cidr cluster-name ingress-addresses kube-api kubelet-dir listen log-dir \
             max-pods name pod-cidr service-cidr store-secrets"
        );

        let mut command = UpArgs::augment_args(Command::new("up"));
        command.build();
        for group in command.get_groups() {
            assert!(group.clone().is_multiple(), "{} is no mark", group.get_id());
        }
    }

    #[test]
    fn the_fields_of_the_flags_have_different_names() {
        let command = UpArgs::augment_args(Command::default());
        let mut flags = BTreeMap::new();
        for flag in command.get_arguments() {
            let name = flag.get_id();
            if let Some(other) = flags.insert(name, flag.get_long()) {
                let both = [other, flag.get_long()].map(Option::unwrap_or_default);
                panic!("the flags {both:?} both have the field `{name}`, so clap takes them for one: rename a field");
            }
        }
    }

    #[test]
    fn no_struct_of_flags_replaces_the_help_of_the_command() {
        let command = UpArgs::augment_args(Command::new("up").about("own"));
        assert_eq!(command.get_about().unwrap().to_string(), "own");
        assert!(command.get_long_about().is_none());
    }

    #[test]
    fn likely_mistakes_are_named() {
        let warnings = |flags: &str| parse(flags).unwrap().warnings().collect::<String>();
        assert_eq!(warnings("--cpu-cfs-quota-period=100ms"), "");
        assert!(warnings("--cpu-cfs-quota-period=1ms").contains("below 1000m"));
        assert!(warnings("--shutdown-grace-period=9s --shutdown-grace-period-critical-pods=9s").contains("other pods"));
        for flag in ["--system-reserved=memory=500m", "--reserved-memory=0:memory=500m"] {
            assert!(parse(flag).unwrap_err().to_string().contains("500Mi"));
        }
    }
}
