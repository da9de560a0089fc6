//! The templates of a project: those of its language, from `kernel/cli/authoring/templates`, and the policy of its world, from
//! `plugins/worlds/WORLD/template`.
use anyhow::{Result, ensure};
use clap::ValueEnum;
use sampan_api::plugin::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Language {
    Rust,
    Python,
    Javascript,
    C,
}

macro_rules! template {
    ($path:literal) => {
        include_str!(concat!("../../templates/", $path))
    };
}

/// Files that a project has if its policy imports them.
const IMPORTED: [(&str, &str); 2] = [
    ("address.js", template!("javascript/address.js")),
    ("lifecycle.h", template!("c/lifecycle.h")),
];

/// Returns the worlds that have a template.
pub fn worlds() -> impl Iterator<Item = World> {
    World::ALL.into_iter().filter(|world| of_world(*world).next().is_some())
}

/// Returns the path in the project and the text of each template.
///
/// # Errors
/// If the world has no template in the language.
pub fn of(language: Language, world: World) -> Result<Vec<(&'static str, String)>> {
    let extension = match language {
        Language::Rust => ".rs",
        Language::Python => ".py",
        Language::Javascript => ".js",
        Language::C => ".c",
    };
    let owned = |(path, text): (&'static str, &str)| (path, text.to_owned());
    let mut files: Vec<_> = of_world(world)
        .filter(|(path, _)| path.ends_with(extension))
        .map(owned)
        .collect();
    if (language, world) == (Language::C, World::Scheduler) {
        files.push(("policy.c", c_scheduler()));
    }
    ensure!(!files.is_empty(), "the world {world} has no template in {language:?}");
    for (path, text) in IMPORTED {
        if files.iter().any(|(_, policy)| policy.contains(&format!("{path}\""))) {
            files.push(owned((path, text)));
        }
    }
    files.extend(of_language(language).into_iter().map(owned));
    Ok(files)
}

/// Returns the templates of a world, in all languages.
fn of_world(world: World) -> impl Iterator<Item = (&'static str, &'static str)> {
    let folder = format!("plugins/worlds/{world}/template/");
    let all = sampan_addons::TEMPLATES.iter();
    all.filter_map(move |(path, text)| Some((path.strip_prefix(&folder)?, *text)))
}

/// Returns the templates that all worlds share.
pub fn of_language(language: Language) -> Vec<(&'static str, &'static str)> {
    let contract = ("wit/world.wit", template!("world.wit.txt"));
    match language {
        Language::Rust => vec![
            ("Cargo.toml", template!("Cargo.toml.txt")),
            ("README.md", template!("README.md")),
            (".gitignore", ".sampan-dev\ntarget/\n"),
        ],
        Language::Python => vec![
            ("Makefile", template!("python/Makefile")),
            ("README.md", template!("python/README.md")),
            (".gitignore", ".sampan-dev\n*.wasm\nbindings/\n__pycache__/\n"),
            ("log.py", template!("python/log.py")),
            ("plugin.py", template!("python/plugin.py")),
            contract,
        ],
        Language::Javascript => vec![
            ("package.json", template!("javascript/package.json.txt")),
            ("tsconfig.json", template!("javascript/tsconfig.json.txt")),
            ("README.md", template!("javascript/README.md")),
            (
                ".gitignore",
                ".sampan-dev\n*.wasm\nbindings/\nbuild/\ndist/\nnode_modules/\n",
            ),
            ("rolldown.config.js", template!("javascript/rolldown.config.js")),
            ("log.js", template!("javascript/log.js")),
            ("plugin.js", template!("javascript/plugin.js")),
            contract,
        ],
        Language::C => vec![
            ("Makefile", template!("c/Makefile")),
            ("README.md", template!("c/README.md")),
            (".gitignore", ".sampan-dev\n*.wasm\nbindings/\n"),
            ("plugin.h", template!("c/plugin.h")),
            contract,
        ],
    }
}

/// Returns the example in C, without the header that speaks of the repository.
fn c_scheduler() -> String {
    let example = include_str!("../../../../../examples/scheduler/apart.c");
    let code = example.find("#include").map_or(example, |start| &example[start..]);
    let code = code.replace("\"apart\"", "\"policy-name\"");
    format!("// The plugin `policy-name`: most free memory first, and never two pods of one owner on a node.\n{code}")
}
