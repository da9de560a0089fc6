//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A command or an upgrade that goes through the machines one by one; there is at most one object, named default.
    Maintenance {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Maintenance.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// What to do, and whether to go on.
        SPEC spec: MaintenanceSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: MaintenanceStatus<'a> = "status";
    }
}

view! {
    /// What a Maintenance does, and whether it goes on.
    MaintenanceSpec {
        /// A higher number resumes a Maintenance that has failed.
        ATTEMPT attempt: Option<i64> = "attempt";
        /// If true, the Maintenance ends after the step that runs now.
        CANCELLED cancelled: Option<bool> = "cancelled";
        /// If true, the Maintenance waits before the next machine.
        PAUSED paused: Option<bool> = "paused";
        /// What happens on each machine; it cannot be changed.
        TASK task: MaintenanceTask<'a> = "task";
        /// How long each phase of a machine may take.
        TIMEOUT_SECONDS timeout_seconds: i64 = "timeoutSeconds" or 1800;
    }
}

view! {
    /// What happens on each machine: a command, a reboot or both, or else an upgrade.
    MaintenanceTask {
        /// The program and its arguments, which run as root without a shell.
        COMMAND command: List<'a, &'a str> = "command";
        /// If true, pods with an emptyDir are evicted, which deletes its data.
        DELETE_EMPTY_DIR_DATA delete_empty_dir_data: Option<bool> = "deleteEmptyDirData";
        /// For an upgrade, a file for each architecture and format.
        FILES files: List<'a, MaintenanceFile<'a>> = "files";
        /// The names of the machines.
        NODES nodes: List<'a, &'a str> = "nodes";
        /// If true, each machine reboots after the command.
        REBOOT reboot: Option<bool> = "reboot";
        /// The version of the files.
        VERSION version: &'a str = "version";
    }
}

view! {
    /// A file with another version of Sampan.
    MaintenanceFile {
        /// The architecture of its binary, such as amd64.
        ARCHITECTURE architecture: &'a str = "architecture";
        /// The digest of the file, as in sha256:….
        DIGEST digest: &'a str = "digest";
        /// Package for one of Debian, or Binary.
        FORMAT format: &'a str = "format";
        /// The loaded image that carries the file.
        IMAGE image: &'a str = "image";
        /// The highest level of features that its binary understands.
        LEVEL level: i64 = "level";
    }
    FORMAT_BINARY = "Binary";
    FORMAT_PACKAGE = "Package";
}

view! {
    /// The progress of a Maintenance.
    MaintenanceStatus {
        /// The attempt of the spec that the controller has seen.
        ATTEMPT attempt: Option<i64> = "attempt";
        /// The machines that have had their turn or have it now, in this order.
        MACHINES machines: List<'a, MaintenanceMachine<'a>> = "machines";
        /// What it waits for, or why it has failed.
        MESSAGE message: &'a str = "message";
        /// Running, Paused, Failed, Cancelled or Succeeded.
        PHASE phase: &'a str = "phase";
        /// What a machine says about a step. It is the only field that a node writes.
        REPORT report: MaintenanceReport<'a> = "report";
        /// What the controller asks of a machine now.
        STEP step: MaintenanceStep<'a> = "step";
        /// The workloads that must be ready again before the next machine.
        WORKLOADS workloads: List<'a, MaintenanceWorkload<'a>> = "workloads";
    }
    PHASE_CANCELLED = "Cancelled";
    PHASE_FAILED = "Failed";
    PHASE_PAUSED = "Paused";
    PHASE_RUNNING = "Running";
    PHASE_SUCCEEDED = "Succeeded";
}

view! {
    /// The turn of one machine.
    MaintenanceMachine {
        /// The name of its node.
        NAME name: &'a str = "name";
        /// The end of its output; only the last machines keep it.
        OUTPUT output: &'a str = "output";
        /// Waiting, Draining, Running, Rebooting, Installing, Recovering or Done.
        PHASE phase: &'a str = "phase";
        /// When the phase began, or was resumed.
        SINCE since: Option<&'a str> = "since";
    }
    PHASE_DONE = "Done";
    PHASE_DRAINING = "Draining";
    PHASE_INSTALLING = "Installing";
    PHASE_REBOOTING = "Rebooting";
    PHASE_RECOVERING = "Recovering";
    PHASE_RUNNING = "Running";
    PHASE_WAITING = "Waiting";
}

view! {
    /// Something that one machine does at most once.
    MaintenanceStep {
        /// Run, Reboot or Install.
        ACTION action: &'a str = "action";
        /// No two steps have the same id.
        ID id: &'a str = "id";
        /// The name of the machine's node.
        NODE node: &'a str = "node";
    }
    ACTION_INSTALL = "Install";
    ACTION_REBOOT = "Reboot";
    ACTION_RUN = "Run";
}

view! {
    /// The state of a step on its machine.
    MaintenanceReport {
        /// The machine's boot id at the time of the report.
        BOOT_ID boot_id: &'a str = "bootID";
        /// Why the step has failed.
        MESSAGE message: &'a str = "message";
        /// The end of its standard output and error.
        OUTPUT output: &'a str = "output";
        /// Running, Failed or Succeeded.
        PHASE phase: &'a str = "phase";
        /// The id of the step.
        STEP step: &'a str = "step";
    }
    PHASE_FAILED = "Failed";
    PHASE_RUNNING = "Running";
    PHASE_SUCCEEDED = "Succeeded";
}

view! {
    /// The controller of some pods on the machine that has its turn.
    MaintenanceWorkload {
        /// Its kind.
        KIND kind: &'a str = "kind";
        /// Its name.
        NAME name: &'a str = "name";
        /// Its namespace.
        NAMESPACE namespace: &'a str = "namespace";
        /// How many of its pods were ready before the drain.
        READY ready: i64 = "ready";
        /// Its uid.
        UID uid: &'a str = "uid";
    }
}
