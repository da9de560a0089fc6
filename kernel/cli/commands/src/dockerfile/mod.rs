//! Builds an image from a Dockerfile: copies files and sets the configuration, but runs no programs.
mod builder;
mod context;
mod images;
mod instruction;
mod lines;
mod rootfs;
mod stage;
#[cfg(test)]
mod tests;
mod words;

use builder::Builder;
use sampan_images::{BaseLayers, Files, ImageConfig};
use sampan_manifests::build_error::{At, Result, refuse, unreadable};
use sampan_output::terminal;
use std::{
    collections::BTreeMap,
    fs::File,
    io::{ErrorKind, Read},
    path::{Path, PathBuf},
};

pub use images::Images;
pub use stage::set_variable;

/// Limit of a Dockerfile and of a `.dockerignore`. Bytes.
const MAX_FILE: u64 = 1 << 20;

/// The result of a build, which is not packed yet.
pub struct Built {
    pub base: BaseLayers,
    /// What the image has besides its base.
    pub files: Files,
    pub config: ImageConfig,
    /// Has the content of the layers and of files from other images.
    pub images: Images,
}

/// Returns the Dockerfile of a folder, if it has one.
pub fn find(folder: &Path) -> Option<PathBuf> {
    let names = ["Dockerfile", "Containerfile"];
    names.iter().map(|name| folder.join(name)).find(|path| path.is_file())
}

/// Builds the last stage of a Dockerfile with the files of a folder. Each of `arguments` is `NAME=VALUE`, or the name
/// of an environment variable.
///
/// # Errors
/// If an instruction is malformed, not supported or cannot be carried out. The error begins with the file and the line.
pub async fn build(dockerfile: &Path, folder: &Path, arguments: &[String]) -> Result<Built> {
    let name = dockerfile.strip_prefix(".").unwrap_or(dockerfile).display().to_string();
    let Some(text) = read_text(dockerfile)? else {
        refuse!(Invalid, "{name} does not exist");
    };
    let lines = lines::split(&name, &text)?;

    // All are checked before the first is carried out, which may pull an image.
    let mut instructions = Vec::with_capacity(lines.instructions.len());
    for (number, text) in &lines.instructions {
        let place = format!("{name}:{number}");
        let instruction = instruction::parse(text, lines.escape).at(|| place.clone())?;
        instructions.push((place, instruction));
    }

    let mut builder = Builder::new(folder, dockerfile, lines.escape, values(arguments)?);
    for (place, instruction) in instructions {
        builder.run(instruction).await.at(|| place)?;
    }
    let (stage, unused) = builder.finish().at(|| name)?;
    for argument in unused {
        terminal::warn(&format!("--build-arg {argument} has no effect: no ARG has this name"));
    }

    let programs = [&stage.config.entrypoint, &stage.config.cmd];
    let needs_shell = programs
        .iter()
        .any(|words| words.first().is_some_and(|first| first == "/bin/sh"));
    let shell = rootfs::resolve(&stage.rootfs.files, Path::new("bin/sh"))?;
    if needs_shell && !stage.rootfs.files.contains_key(&shell) {
        terminal::warn("the image has no /bin/sh, which runs each CMD and ENTRYPOINT that is not a JSON list");
    }

    Ok(Built {
        files: stage.rootfs.layer(),
        base: stage.base,
        config: stage.config,
        images: builder.images,
    })
}

fn values(arguments: &[String]) -> Result<BTreeMap<String, String>> {
    let mut values = BTreeMap::new();
    for argument in arguments {
        let (name, value) = match argument.split_once('=') {
            Some((name, value)) => (name, value.to_owned()),
            // As with Docker, one that is not set counts as not given.
            None => match std::env::var(argument) {
                Ok(value) => (argument.as_str(), value),
                Err(_) => continue,
            },
        };
        if name.is_empty() {
            refuse!(Invalid, "--build-arg {argument} has no name: expected NAME=VALUE");
        }
        values.insert(name.to_owned(), value);
    }
    Ok(values)
}

/// Reads a small text. Returns `None` if the file does not exist.
fn read_text(path: &Path) -> Result<Option<String>> {
    let failed = unreadable(path.display());
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let mut bytes = Vec::new();
    file.take(MAX_FILE + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > MAX_FILE {
        refuse!(Invalid, "{} is larger than 1 MiB", path.display());
    }
    match sampan_manifests::manifest::decode(&bytes) {
        Ok(text) => Ok(Some(text.into_owned())),
        Err(error) => refuse!(Invalid, "{}:{error}", path.display()),
    }
}
