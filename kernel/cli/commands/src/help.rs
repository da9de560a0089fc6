//! The groups in which `sampan --help` lists the commands.
use clap::Command;

/// The headings, each with the names of its commands. The client lacks some of these commands.
#[rustfmt::skip]
const GROUPS: &[(&str, &[&str])] = &[
    ("Everyday commands", &["status", "get", "describe", "logs", "apply", "diff", "delete", "undo", "rollout", "exec", "dashboard"]),
    ("Create and change objects", &["create", "run", "expose", "scale", "autoscale", "set", "edit", "patch", "replace", "label", "annotate", "wait"]),
    ("Find causes", &["events", "history", "top", "explain", "net", "debug", "attach", "cp", "port-forward"]),
    ("Images, volumes and backups", &["image", "volume", "snapshot"]),
    ("Set up machines", &["doctor", "up", "join", "install", "uninstall", "upgrade", "import"]),
    ("Maintain nodes and servers", &["maintain", "plan", "drain", "cordon", "uncordon", "taint", "member", "federation"]),
    ("Access and keys", &["auth", "token", "certificate", "acme", "secrets-encrypt"]),
    ("Try and develop", &["demo", "cluster", "new", "dev", "plugin"]),
    ("The client and the API", &["config", "completion", "version", "cluster-info", "api-resources", "api-versions"]),
];

/// Returns each heading with its commands.
pub fn groups(root: &Command) -> impl Iterator<Item = (&'static str, Vec<&Command>)> {
    let commands = move |names: &[&str]| Vec::from_iter(names.iter().filter_map(|name| root.find_subcommand(name)));
    GROUPS.iter().map(move |(heading, names)| (*heading, commands(names)))
}

/// Makes the help of the root list its commands by group. clap itself has only one heading for commands.
pub(crate) fn grouped(root: Command) -> Command {
    let style = *root.get_styles().get_header();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();

    for (heading, commands) in groups(&root) {
        let in_order = commands.into_iter().enumerate();
        let mut list = Command::new("sampan")
            .subcommands(in_order.map(|(place, command)| command.clone().display_order(place)))
            .disable_help_subcommand(true)
            .max_term_width(110)
            .help_template("{subcommands}");
        template += &format!("{style}{heading}:{style:#}\n{}\n", list.render_help().ansi());
    }

    template += &format!("{style}Options:{style:#}\n{{options}}\n\n");
    template += "`sampan COMMAND --help` shows the flags of a command, and examples.\n";
    root.help_template(
        template + "New here? `sampan demo` shows a cluster at work, and `sampan config kubeconfig` connects kubectl.",
    )
}
