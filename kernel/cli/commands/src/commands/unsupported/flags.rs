//! Flags of kubectl that `sampan` lacks, with what to use instead.

/// Commands that are not kubectl's. The flags of all commands are not looked up for them: `sampan up --token` is a
/// different mistake.
const OWN_COMMANDS: [&str; 14] = [
    "cluster",
    "dashboard",
    "demo",
    "doctor",
    "federation",
    "image",
    "join",
    "member",
    "net",
    "plugin",
    "snapshot",
    "status",
    "token",
    "up",
];

/// Flags, the commands that have them in kubectl (none stands for all), and the end of the sentence `… has no …: `. The
/// first entry that fits is used.
pub const FLAGS: &[(&str, &[&str], &str)] = &[
    (
        "--raw",
        &["get"],
        "the servers have no URL paths; `-o json` prints an object as it is",
    ),
    (
        "--raw",
        &["create", "delete", "replace"],
        "the servers have no URL paths; `-f FILE` names the objects",
    ),
    (
        "--server-print",
        &["get"],
        "`-o custom-columns=HEADER:.path,…` chooses the columns",
    ),
    (
        "--edit",
        &["create"],
        "`--dry-run=client -o yaml` prints the manifest, for you to change and to create with -f",
    ),
    (
        "-l --selector",
        &["create"],
        "`sampan apply -f FILE -l SELECTOR` applies the objects that match",
    ),
    (
        "-k --kustomize",
        &["create", "replace"],
        "`sampan apply -k DIRECTORY` applies a kustomization",
    ),
    (
        "--cascade --grace-period --timeout --wait",
        &["apply", "replace", "run"],
        "`sampan delete` has it, if the object should be deleted first",
    ),
    (
        "--force",
        &["replace"],
        "`sampan apply --force` creates an object again if an immutable field differs",
    ),
    (
        "--openapi-patch --overwrite",
        &["apply"],
        "leave it out: the values of the manifest always win",
    ),
    (
        "--prune --prune-allowlist",
        &["diff"],
        "`sampan apply --prune --dry-run=server` lists what would be deleted",
    ),
    (
        "-o --output --output-patch",
        &["edit"],
        "`sampan get TYPE/NAME -o yaml` prints the object",
    ),
    (
        "-i --interactive",
        &["delete"],
        "`--dry-run=client` lists what would be deleted",
    ),
    (
        "--override-type --overrides",
        &["expose"],
        "`--dry-run=client -o yaml` prints the manifest, for you to change and to create with -f",
    ),
    (
        "--resolve",
        &["set env"],
        "`sampan get TYPE/NAME -o yaml` prints the config map or secret that a variable refers to",
    ),
    ("--retries", &["cp"], "repeat the command if it fails"),
    ("--limit-bytes", &["logs"], "`--tail=LINES` limits the output"),
    (
        "--insecure-skip-tls-verify-backend",
        &["logs"],
        "leave it out: nodes always have a certificate of the cluster",
    ),
    (
        "--pod-running-timeout",
        &["logs", "port-forward"],
        "`sampan wait pod/NAME --for=condition=Ready` waits for the pod",
    ),
    (
        "--resource-version",
        &["scale"],
        "`--current-replicas=NUMBER` refuses to scale if somebody else has",
    ),
    (
        "--timeout",
        &["scale"],
        "`sampan rollout status deploy/NAME --timeout=TIME` waits for the replicas",
    ),
    (
        "-o --output",
        &["rollout history"],
        "`--revision=NUMBER` prints the pod template of a revision",
    ),
    (
        "-o --output",
        &["wait"],
        "`sampan get TYPE/NAME -o yaml` prints the object afterwards",
    ),
    (
        "--show-capacity",
        &["top node"],
        "`sampan describe node NAME` shows the capacity",
    ),
    ("--sum", &["top pod"], "`sampan top nodes` shows the use of whole nodes"),
    (
        "--skip-wait-for-delete-timeout",
        &["drain"],
        "`--timeout=TIME` limits how long `drain` waits",
    ),
    (
        "--api-group --categories --sort-by --verbs",
        &["api-resources"],
        "`-o wide` has these columns, for `grep` and `sort`",
    ),
    ("--no-headers", &["auth can-i"], "leave it out, and drop the first line"),
    (
        "--subresource",
        &["apply", "edit", "get", "replace"],
        "`sampan patch --subresource=status` writes a status; `get -o yaml` prints it with the object",
    ),
    (
        "-o --flatten --merge --minify --no-headers --output",
        &["config get-contexts", "config view"],
        "`sampan config view --raw` prints the whole file as YAML",
    ),
    ("--max-depth", &["explain"], "`--recursive` lists all levels"),
    ("--short", &["version"], "leave it out: the output is short"),
    (
        "--name-only",
        &["plugin"],
        "the plugins here are policies of the cluster; to add a command, write a script that calls `sampan`",
    ),
    // Flags of all commands.
    (
        "--kubeconfig",
        &[],
        "`--config FILE` or the variable SAMPAN_CONFIG names the file with the contexts, which is not that of kubectl",
    ),
    ("--cluster --user", &[], "`--context NAME` selects a cluster and a user"),
    (
        "--as-user-extra",
        &[],
        "`--as`, `--as-group` and `--as-uid` name the user to act as",
    ),
    (
        "--password --token --username",
        &[],
        "users have certificates; `--context NAME` selects a context with one",
    ),
    (
        "--certificate-authority --client-certificate --client-key --tls-server-name",
        &[],
        "the file with the contexts has it; `--config FILE` names another file",
    ),
    (
        "--insecure-skip-tls-verify",
        &[],
        "leave it out: the context has the authority that issued the servers' certificates",
    ),
    ("--v", &[], "`-v`, `-vv` and `-vvv` log more"),
    ("--vmodule", &[], "the variable RUST_LOG says what is logged"),
    ("--kuberc", &[], "define aliases in your shell"),
    (
        "--match-server-version",
        &[],
        "`sampan version` prints the versions of client and server",
    ),
    (
        "--warnings-as-errors",
        &[],
        "warnings are on stderr, and do not change the exit code",
    ),
    (
        "--template",
        &[],
        "`sampan get` prints with a template: `-o go-template=TEMPLATE`",
    ),
    (
        "--field-manager --show-managed-fields",
        &[],
        "`sampan apply --server-side` names a field manager, and `sampan get --show-managed-fields` shows them",
    ),
    (
        "--save-config",
        &[],
        "`sampan apply -f FILE` creates an object and stores its manifest for the next `apply`",
    ),
    (
        "--record",
        &[],
        "`sampan annotate TYPE/NAME kubernetes.io/change-cause=TEXT` notes the reason",
    ),
    (
        "-k --kustomize",
        &[],
        "only `apply`, `diff` and `delete` take a kustomization",
    ),
    ("--local", &[], "`--dry-run=client -o yaml` prints the changed object"),
    (
        "--field-selector",
        &[],
        "`sampan get TYPE --field-selector=… -o name` lists the objects to name",
    ),
    ("--validate", &[], "leave it out: it is for manifests"),
    (
        "--allow-missing-template-keys --cache-dir --cached --chunk-size --concurrency --disable-compression \
         --log-flush-frequency --profile --profile-output --use-protocol-buffers --windows-line-endings",
        &[],
        "leave it out: `sampan` has nothing that it could change",
    ),
];

/// Returns what to use in place of a flag that clap does not know. `path` are the names of the command and of those that
/// it is part of.
pub fn instead(path: &[&str], unknown: &str, args: &[String]) -> Option<String> {
    let flag = if is_level(unknown, args) { "--v" } else { unknown };
    let command = path.join(" ");
    let is_own = path.first().is_some_and(|name| OWN_COMMANDS.contains(name));
    let (_, _, instead) = FLAGS.iter().find(|(flags, commands, _)| {
        let is_within = |known: &&str| {
            let rest = command.strip_prefix(*known);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
        };
        let has_it = commands.iter().any(is_within) || (commands.is_empty() && !is_own);
        has_it && flags.split(' ').any(|known| known == flag)
    })?;
    let command = format!("sampan {command}");
    Some(format!("`{}` has no {flag}: {instead}", command.trim_end()))
}

/// Returns whether the flag is a part of `-v=6` or `-v6`, which clap reads as several flags.
fn is_level(unknown: &str, args: &[String]) -> bool {
    let is_part = unknown
        .strip_prefix('-')
        .is_some_and(|rest| rest.starts_with(|c: char| c == '=' || c.is_ascii_digit()));
    let has_level = |arg: &String| {
        let level = arg.strip_prefix("-v").map(|rest| rest.trim_start_matches('='));
        level.is_some_and(|level| level.parse::<u8>().is_ok())
    };
    is_part && args.iter().any(has_level)
}
