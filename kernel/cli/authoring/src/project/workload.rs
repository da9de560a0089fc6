//! `new`: writes the project of an HTTP component, with a test and its manifests.
use super::{Place, ProjectFile, templates::Language, with_names};
use anyhow::{Context, Result};
use clap::{
    Args, ValueEnum,
    builder::{PossibleValuesParser, TypedValueParser},
};

/// The engine of jco turns the event `fetch` into an export of exactly this version of WASI.
const JAVASCRIPT_WASI: &str = "0.2.10";

macro_rules! template {
    ($path:literal) => {
        include_str!(concat!("../../templates/workload/", $path))
    };
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan new shop && cd shop && sampan dev
  sampan new shop --language python
  sampan new shop --language javascript --path apps/shop

For a scheduler, a controller or another plugin, use `sampan plugin new`.")]
pub struct NewArgs {
    /// Name of the workload, and of the directory to create
    name: String,
    /// Language of the component's code
    #[arg(long, value_parser = language_parser(), default_value = "rust")]
    language: Language,
    #[command(flatten)]
    place: Place,
}

fn language_parser() -> impl TypedValueParser<Value = Language> {
    PossibleValuesParser::new(["rust", "python", "javascript"]).try_map(|name| Language::from_str(&name, false))
}

/// # Errors
/// If the name is not valid for a crate and a Service, or the directory exists.
pub fn run(args: &NewArgs) -> Result<()> {
    super::check_name(&args.name, "workload")?;
    let dir = args.place.write(&args.name, files(&args.name, args.language)?)?;
    println!(
        "{0} created with an HTTP component; run it with: cd {0} && sampan dev",
        dir.display()
    );
    Ok(())
}

fn files(name: &str, language: Language) -> Result<Vec<ProjectFile>> {
    let (mut own, [source, commands, build, output]) = of_language(language);
    own.extend([
        ("README.md", template!("README.md")),
        ("manifests.yaml", template!("manifests.yaml")),
    ]);
    let put_in = |text: &str| {
        let text = text.replace("SOURCE", source).replace("COMMANDS", commands);
        with_names(&text.replace("BUILD", build).replace("OUTPUT", output), name)
    };
    let mut files: Vec<ProjectFile> = own
        .into_iter()
        .map(|(path, text)| (path.to_owned(), put_in(text)))
        .collect();
    if language != Language::Rust {
        files.extend(wasi(language)?);
    }
    Ok(files)
}

/// Returns the templates, and the words of the README: the main file, the first commands, the build and its directory.
fn of_language(language: Language) -> (Vec<(&'static str, &'static str)>, [&'static str; 4]) {
    match language {
        Language::Python => (
            vec![
                ("app.py", template!("python/app.py")),
                ("server.py", template!("python/server.py")),
                ("test_app.py", template!("python/test_app.py")),
                ("Makefile", template!("python/Makefile")),
                (".gitignore", ".sampan-dev\n*.wasm\nbindings/\n__pycache__/\n.venv/\n"),
            ],
            [
                "app.py",
                "    pip install componentize-py==0.26.0\n    make test",
                "make",
                "",
            ],
        ),
        Language::Javascript => (
            vec![
                ("app.js", template!("javascript/app.js")),
                ("server.js", template!("javascript/server.js")),
                ("app.test.js", template!("javascript/app.test.js")),
                ("package.json", template!("javascript/package.json.txt")),
                (".gitignore", ".sampan-dev\n*.wasm\nbuild/\ndist/\nnode_modules/\n"),
            ],
            ["app.js", "    npm install\n    npm test", "npm run build", ""],
        ),
        // The parser of `--language` takes no C.
        Language::Rust | Language::C => (
            vec![
                ("Cargo.toml", template!("rust/Cargo.toml.txt")),
                ("src/lib.rs", template!("rust/lib.rs.txt")),
                (".gitignore", ".sampan-dev\ntarget/\n"),
            ],
            [
                "src/lib.rs",
                "    rustup target add wasm32-wasip2\n    cargo test",
                "cargo build --release --target wasm32-wasip2",
                "target/wasm32-wasip2/release/",
            ],
        ),
    }
}

/// Returns the project's world, and the packages of WASI.
fn wasi(language: Language) -> Result<Vec<ProjectFile>> {
    let packages = super::archive::sources("wasi/")?;
    let mut lines = packages.iter().flat_map(|(_, text)| text.lines());
    let version = lines.find_map(|line| line.strip_prefix("package wasi:http@")?.strip_suffix(';'));
    let version = version.context("the binary lacks wasi:http")?;
    let wanted = if language == Language::Javascript {
        JAVASCRIPT_WASI
    } else {
        version
    };
    let file = |(path, text): &ProjectFile| (path.replace("wasi/", "wit/deps/"), text.replace(version, wanted));
    let world = (
        "wit/world.wit".to_owned(),
        template!("world.wit.txt").replace("VERSION", wanted),
    );
    Ok(packages.iter().map(file).chain([world]).collect())
}
