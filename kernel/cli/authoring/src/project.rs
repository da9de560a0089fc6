//! `plugin new` and `new`: write a project, with the SDK or the WIT files of this binary.
mod archive;
mod builtin;
mod templates;
mod vendor;
pub mod workload;

use anyhow::{Context, Result, bail, ensure};
use clap::{
    Args,
    builder::{PossibleValuesParser, TypedValueParser},
};
use sampan_api::plugin::World;
use std::{fs, path::PathBuf};
use templates::Language;

pub use templates::worlds;

/// The path of a file, and its text.
type ProjectFile = (String, String);

/// Crates of the SDK, and names that a library cannot have.
const RESERVED_NAMES: &[&str] = &[
    "sampan-sdk",
    "cluster-model",
    "ingress-model",
    "label-selector",
    "object-views",
    "pod-model",
    "resource-name",
    "scheduler-harness",
    "serde",
    "serde-json",
    "base64",
    "wstd",
    "test",
    "std",
    "core",
    "alloc",
];

const RUST_OUTPUT: &str = "target/wasm32-unknown-unknown/release/";

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan plugin new mine --world scheduler
  sampan plugin new tidy-up --world controller --language python
  sampan plugin new my-rules --world admission --language javascript
  sampan plugin new my-versions --world conversion
  sampan plugin new my-routes --world network
  sampan plugin new my-hosts --world ingress
  sampan plugin new my-addresses --world ipam --language c
  sampan plugin new my-volumes --world storage
  sampan plugin new my-rollouts --from deployment")]
pub struct NewArgs {
    /// Name of the plugin, and of the directory to create
    name: String,
    /// Kind of plugin: the WIT interface that it implements
    #[arg(long, value_parser = world_parser(), default_value = "scheduler")]
    world: World,
    /// Language of the plugin's code
    #[arg(long, value_enum, default_value = "rust")]
    language: Language,
    /// Built-in plugin whose source the project begins with, as in deployment
    #[arg(long, value_name = "PLUGIN", conflicts_with = "world")]
    from: Option<String>,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, Args)]
struct Place {
    /// Directory to create [default: the name]
    #[arg(long)]
    path: Option<PathBuf>,
}

impl Place {
    /// Writes a project into a new directory, and returns that. A failure leaves no directory.
    fn write(&self, name: &str, files: Vec<ProjectFile>) -> Result<PathBuf> {
        let dir = self.path.clone().unwrap_or_else(|| PathBuf::from(name));
        if let Some(parent) = dir.parent() {
            fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
        }
        // Fails if the directory exists, so that no file is overwritten.
        fs::create_dir(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let written = files.into_iter().try_for_each(|(path, text)| {
            let path = dir.join(path);
            let parent = path.parent().context("a file in the project")?;
            fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
            fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
        });
        written.inspect_err(|_| drop(fs::remove_dir_all(&dir)))?;
        Ok(dir)
    }
}

fn world_parser() -> impl TypedValueParser<Value = World> {
    PossibleValuesParser::new(worlds().map(World::as_str)).try_map(|name| World::named(&name).ok_or("not a world"))
}

/// # Errors
/// If the name is not a valid crate name, or the directory exists.
pub fn run(args: &NewArgs) -> Result<()> {
    check_name(&args.name, "plugin")?;
    let (files, what) = match &args.from {
        Some(from) => {
            ensure!(
                args.language == Language::Rust,
                "the built-in plugins are in Rust: leave out --language"
            );
            (
                copied_files(&args.name, from)?,
                format!("the source of the plugin {from}"),
            )
        }
        None => (
            files(&args.name, args.world, args.language)?,
            format!("a plugin of the world {}", args.world),
        ),
    };
    let dir = args.place.write(&args.name, files)?;
    println!(
        "{} created with {what}; see its README.md for the next steps",
        dir.display()
    );
    Ok(())
}

/// Checks that a name is valid for a crate, a Plugin object and a Service.
fn check_name(name: &str, of: &str) -> Result<()> {
    let starts = name.starts_with(|c: char| c.is_ascii_lowercase());
    let all = name
        .chars()
        .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-');
    ensure!(
        starts && all && !name.ends_with('-') && name.len() <= 63,
        "invalid {of} name \"{name}\": must be at most 63 lower-case letters, digits and '-', starting with a letter"
    );

    if RESERVED_NAMES.contains(&name) || name.starts_with("world-") {
        bail!("\"{name}\" is a reserved name: choose another");
    }
    Ok(())
}

/// Puts a project's name into a template, in each of its spellings.
fn with_names(text: &str, name: &str) -> String {
    text.replace("policy-name", name)
        .replace("policy_name", &name.replace('-', "_"))
        .replace("PolicyName", &camel(name))
}

/// Returns all files of a project that begins with a built-in plugin.
fn copied_files(name: &str, from: &str) -> Result<Vec<ProjectFile>> {
    let builtin = builtin::find(from)?;
    ensure!(
        sampan_builtin::declared(name).is_none(),
        "a built-in plugin has the name \"{name}\": choose another, as in my-{name}"
    );

    let grants = String::from_iter(builtin.grants.iter().map(|grant| format!(" --grant {grant}")));
    let loading = loading(
        builtin.world,
        RUST_OUTPUT,
        None,
        Some(&format!("{}{grants}", builtin.slot)),
    );

    let mut files = Vec::new();
    for (path, text) in templates::of_language(Language::Rust) {
        match path {
            "Cargo.toml" => files.extend(builtin::files(&builtin, name, text)?),
            _ => files.push((
                path.to_owned(),
                with_names(
                    &text
                        .replace("LOADING\n", &loading)
                        .replace("WORLD", builtin.world.as_str()),
                    name,
                ),
            )),
        }
    }
    Ok(files)
}

/// Returns all files of a project that begins with the template of a world.
fn files(name: &str, world: World, language: Language) -> Result<Vec<ProjectFile>> {
    let (folder, test_flags) = match (language, world) {
        (Language::Rust, World::Scheduler) => (RUST_OUTPUT, " --expect target/tmp/answers.txt"),
        (Language::Rust, _) => (RUST_OUTPUT, ""),
        _ => ("", ""),
    };
    let slot = match world {
        World::Conversion => Some("widgets.example.com"),
        World::Network => Some("routes"),
        World::Ingress => Some("ingress"),
        _ => None,
    };
    let loading = loading(world, folder, Some(test_flags), slot);

    let put_in = |text: &str| {
        let text = text
            .replace("LOADING\n", &loading)
            .replace("WORLD", world.as_str())
            .replace(
                "@VERSION",
                if matches!(world, World::Scheduler | World::Ingress) {
                    "@0.2.0"
                } else {
                    "@0.1.0"
                },
            );
        with_names(&text, name)
    };

    let own = templates::of(language, world)?.into_iter();
    let own = own.map(|(path, text)| (path.to_owned(), put_in(&text)));
    let vendored = match language {
        Language::Rust => vendor::sdk(&[])?,
        Language::Python | Language::C => vendor::contracts(world)?,
        // jco copies the comments of a contract into block comments, which a star and a slash would end.
        Language::Javascript => {
            let contracts = vendor::contracts(world)?.into_iter();
            contracts
                .map(|(path, text)| (path, text.replace("*/", "*\\/")))
                .collect()
        }
    };
    Ok(own.chain(vendored).collect())
}

/// Returns the commands of the README that test the plugin, load it and take it back. Without `slot`, it gets its world's default.
fn loading(world: World, folder: &str, test_flags: Option<&str>, slot: Option<&str>) -> String {
    let file = format!("{folder}policy_name.wasm");
    let slot_flag = slot.map(|slot| format!(" --slot {slot}")).unwrap_or_default();
    let replaces_another = world.slot_of("").len() + slot_flag.len() > 0 && world != World::Conversion;
    let has_shadow = replaces_another && !world.runs_on_nodes() && world.no_shadow().is_none();
    let lines = [
        test_flags.map(|flags| format!("test {file}{flags}")),
        Some(format!("load {file} --name policy-name{slot_flag}")),
        has_shadow
            .then(|| "shadow policy-name      # run it beside the active plugin, and drop its decisions".to_owned()),
        Some("activate policy-name".to_owned()),
        Some("logs policy-name".to_owned()),
        Some(
            if replaces_another {
                "rollback policy-name"
            } else {
                "remove policy-name --force"
            }
            .to_owned(),
        ),
    ];
    let commands = String::from_iter(
        lines
            .into_iter()
            .flatten()
            .map(|line| format!("    sampan plugin {line}\n")),
    );
    commands + "\n`sampan dev` tests, builds and loads the plugin at each save, on a throwaway cluster.\n"
}

/// Converts `my-policy` to a type name, `MyPolicy`.
fn camel(name: &str) -> String {
    let word = |word: &str| {
        let mut letters = word.chars();
        let first = letters.next().map(|first| first.to_ascii_uppercase());
        first.into_iter().chain(letters).collect::<String>()
    };
    name.split('-').map(word).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_crates_and_types() {
        assert_eq!(camel("my-2nd-policy"), "My2ndPolicy");
        for good in ["a", "most-memory", "v2"] {
            assert!(check_name(good, "plugin").is_ok(), "{good}");
        }
        for bad in [
            "",
            "2nd",
            "My",
            "a_b",
            "a-",
            "../a",
            "serde",
            "world-scheduler",
            &"a".repeat(64),
        ] {
            assert!(check_name(bad, "plugin").is_err(), "{bad}");
        }
    }

    /// Any template for `wasi:http` makes a filter.
    #[test]
    fn each_world_but_filter_has_a_template() {
        let lacking = World::ALL
            .into_iter()
            .filter(|world| !worlds().any(|other| other == *world));
        assert_eq!(lacking.collect::<Vec<_>>(), [World::Filter]);
    }

    #[test]
    fn a_project_has_its_names_and_what_it_is_built_from() {
        for world in worlds() {
            let files = files("most-memory", world, Language::Rust).unwrap();
            let text = |path: &str| {
                let found = files.iter().find(|(known, _)| known == path);
                &found.unwrap_or_else(|| panic!("no {path}")).1
            };
            assert!(text("src/lib.rs").contains("pub struct MostMemory"));
            assert!(text("Cargo.toml").contains("name = \"most-memory\""));
            assert!(text("Cargo.toml").contains(&format!("default-features = false, features = [\"{world}\"]")));
            let members = text("vendor/plugins/Cargo.toml");
            assert!(
                members.contains("\"sdk\"") && members.contains("\"model/world-scheduler\""),
                "{members}"
            );
            assert!(
                !members.contains("\"binpack\"") && !members.contains("[profile"),
                "{members}"
            );
            assert!(members.contains("    \"model/pod-model\","), "{members}");
            assert!(text("vendor/wit/scheduler/0.2/world.wit").contains("sampan:scheduler@0.2.0"));
            assert!(!files.iter().any(|(path, _)| path.contains("/template/")));
            assert!(text("rust-toolchain.toml").contains("channel = \"1."));
        }
    }

    #[test]
    fn no_placeholder_is_left_in_any_language() {
        for language in [Language::Rust, Language::Python, Language::Javascript, Language::C] {
            for world in worlds() {
                let files = files("most-memory", world, language).unwrap();
                let is_copied = |path: &str| path.starts_with("vendor") || path == "Cargo.lock";
                for (path, text) in files.iter().filter(|(path, _)| !is_copied(path)) {
                    let left = [
                        "policy-name",
                        "policy_name",
                        "PolicyName",
                        "WORLD",
                        "LOADING",
                        "@VERSION",
                        "\"apart\"",
                    ];
                    assert!(!left.iter().any(|word| text.contains(word)), "{path}: {text}");
                }
                let has_contract = files
                    .iter()
                    .any(|(path, _)| *path == format!("wit/deps/{world}/world.wit"));
                assert_eq!(has_contract, language != Language::Rust, "{language:?} {world}");
            }
        }
    }
}
