//! Carries out the instructions of a Dockerfile.
use super::{
    context,
    images::Images,
    instruction::{CopyInstruction, FromInstruction, Instruction},
    rootfs::{self, Destination, NewAttributes, Rootfs},
    stage::Stage,
    words,
};
use sampan_images::{FileContent, FileKind, Files, Platform, list_archive, resolve_owner};
use sampan_manifests::build_error::{At, Error, Result, refuse};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

pub struct Builder {
    pub images: Images,
    folder: PathBuf,
    dockerfile: PathBuf,
    escape: char,
    /// The files of the folder, once they are needed.
    context: Option<Files>,
    /// Values of `--build-arg`.
    given: BTreeMap<String, String>,
    /// Names of `--build-arg` without an `ARG`.
    unused: BTreeSet<String>,
    /// Values of each `ARG` before the first stage.
    global: BTreeMap<String, String>,
    stages: Vec<Stage>,
}

impl Builder {
    pub fn new(folder: &Path, dockerfile: &Path, escape: char, given: BTreeMap<String, String>) -> Self {
        let platform = Platform::here();
        let mut global = BTreeMap::new();
        for side in ["BUILD", "TARGET"] {
            global.insert(format!("{side}PLATFORM"), platform.to_string());
            global.insert(format!("{side}OS"), platform.os.clone());
            global.insert(format!("{side}ARCH"), platform.architecture.clone());
        }
        Builder {
            images: Images::default(),
            folder: folder.to_owned(),
            dockerfile: dockerfile.to_owned(),
            escape,
            context: None,
            unused: given.keys().cloned().collect(),
            given,
            global,
            stages: Vec::new(),
        }
    }

    /// Carries out an instruction.
    pub async fn run(&mut self, instruction: Instruction) -> Result<()> {
        match instruction {
            Instruction::From(from) => self.begin_stage(from).await,
            Instruction::Arg(arguments) => self.declare(arguments),
            Instruction::Copy(copy) => self.copy(copy).await,
            Instruction::Setting(setting) => self.stages.last_mut().ok_or_else(no_stage)?.set(setting),
        }
    }

    /// Returns the last stage, and the names of arguments that no instruction declared.
    ///
    /// # Errors
    /// If there is no stage.
    pub fn finish(&mut self) -> Result<(Stage, BTreeSet<String>)> {
        let Some(stage) = self.stages.pop() else {
            refuse!(Invalid, "it has no FROM");
        };
        Ok((stage, std::mem::take(&mut self.unused)))
    }

    async fn begin_stage(&mut self, from: FromInstruction) -> Result<()> {
        let expand = |text: &str| words::expand(text, self.escape, &|name| self.global.get(name).cloned());
        let image = expand(&from.image)?;
        if let Some(platform) = &from.platform {
            let wanted = expand(platform)?;
            let here = Platform::here().to_string();
            if wanted != here {
                refuse!(
                    Unsupported,
                    "--platform={wanted} is not supported: this machine builds for {here}"
                );
            }
        }
        let mut stage = match stage_named(&self.stages, &image) {
            _ if image.is_empty() => refuse!(Invalid, "{} is empty", from.image),
            _ if image == "scratch" => Stage::new(self.escape),
            Some(stage) => stage.with_stage(),
            None => Stage::with_image(self.escape, self.images.get(&image).await?),
        };
        stage.name = from.name;
        self.stages.push(stage);
        Ok(())
    }

    /// Executes an `ARG`. The value comes from `--build-arg`, else from the default, else from an `ARG` before the first stage.
    fn declare(&mut self, arguments: Vec<(String, Option<String>)>) -> Result<()> {
        for (name, default) in arguments {
            self.unused.remove(&name);
            let value = match (self.given.get(&name), default, self.stages.last()) {
                (Some(given), ..) => Some(given.clone()),
                (None, Some(default), Some(stage)) => Some(stage.expand(&default)?),
                (None, Some(default), None) => {
                    let variables = |name: &str| self.global.get(name).cloned();
                    Some(words::expand(&default, self.escape, &variables)?)
                }
                (None, None, _) => self.global.get(&name).cloned(),
            };
            let Some(value) = value else { continue };
            match self.stages.last_mut() {
                Some(stage) => stage.arguments.insert(name, value),
                None => self.global.insert(name, value),
            };
        }
        Ok(())
    }

    async fn copy(&mut self, copy: CopyInstruction) -> Result<()> {
        let (stage, earlier) = self.stages.split_last_mut().ok_or_else(no_stage)?;
        let (from, place) = match &copy.from {
            None => {
                let context = match self.context.take() {
                    Some(context) => context,
                    None => context::read(&self.folder, &self.dockerfile)?,
                };
                (&*self.context.insert(context), "the build context".to_owned())
            }
            Some(name) => match find_stage(earlier, name) {
                Some(stage) => (&stage.rootfs.files, format!("the stage {name}")),
                // The name must not be pulled as an image: a registry could have an unrelated one of this name.
                None if name.parse::<usize>().is_ok() || stage.name.as_ref() == Some(&name.to_lowercase()) => {
                    refuse!(
                        Invalid,
                        "--from={name} is no earlier stage: name one of these, or an image"
                    )
                }
                None if name.contains('$') => {
                    refuse!(
                        Unsupported,
                        "--from={name} cannot have variables: name the image in a FROM with AS, and copy from that"
                    )
                }
                None => (&self.images.get(name).await?.files, format!("the image {name}")),
            },
        };

        let to = stage.expand(&copy.destination)?;
        let to = Destination {
            path: rootfs::clean(&stage.config.workdir, &to),
            is_directory: to.ends_with('/') || matches!(&*to, "" | "." | "..") || to.ends_with("/."),
        };
        let attributes = attributes(&copy, stage)?;
        let sources = sources(&copy, stage, from, &place)?;
        if sources.len() > 1 && !to.is_directory {
            refuse!(
                Invalid,
                "{} must end with a slash, because several files are copied",
                copy.destination
            );
        }

        for source in &sources {
            let copied = if copy.unpacks {
                add(&mut stage.rootfs, from, source, &to, attributes)
            } else {
                stage.rootfs.copy(from, source, &to, attributes)
            };
            copied.at(|| {
                let is_left_out = copy.from.is_none() && is_left_out(&self.folder, from, source);
                let reason = if is_left_out {
                    " (.dockerignore excludes it)"
                } else {
                    ""
                };
                format!("cannot copy {} from {place}{reason}", source.display())
            })?;
        }
        Ok(())
    }
}

/// Returns the files that an instruction names. `place` says where they are from.
fn sources(copy: &CopyInstruction, stage: &Stage, from: &Files, place: &str) -> Result<Vec<PathBuf>> {
    let mut sources = Vec::new();
    for source in &copy.sources {
        sources.extend(rootfs::find(from, &stage.expand(source)?)?);
    }
    if sources.is_empty() {
        refuse!(Invalid, "no file of {place} matches {}", copy.sources.join(" "));
    }
    Ok(sources)
}

fn no_stage() -> Error {
    Error::Invalid("FROM must come first".to_owned())
}

/// Reports whether the folder has a file that the build context lacks.
fn is_left_out(folder: &Path, context: &Files, source: &Path) -> bool {
    let Ok(path) = rootfs::resolve(context, source) else {
        return false;
    };
    let found = folder.join(&path).symlink_metadata();
    let is_there = found.is_ok_and(|found| found.is_file() || found.is_dir());
    is_there && !context.contains_key(&path) && !path.as_os_str().is_empty()
}

/// Finds the last stage with a name.
fn stage_named<'a>(stages: &'a [Stage], name: &str) -> Option<&'a Stage> {
    let lower = name.to_lowercase();
    stages.iter().rev().find(|stage| stage.name.as_ref() == Some(&lower))
}

/// Finds the stage that `--from` names, by name or number.
fn find_stage<'a>(stages: &'a [Stage], name: &str) -> Option<&'a Stage> {
    stage_named(stages, name).or_else(|| stages.get(name.parse::<usize>().ok()?))
}

fn attributes(copy: &CopyInstruction, stage: &Stage) -> Result<NewAttributes> {
    let mut attributes = NewAttributes::default();
    if let Some(owner) = &copy.owner {
        attributes.owner = Some(resolve_owner(&stage.rootfs.files, &stage.expand(owner)?).map_err(Error::other)?);
    }
    if let Some(mode) = &copy.mode {
        let mode = stage.expand(mode)?;
        let number = u32::from_str_radix(&mode, 8).ok().filter(|mode| *mode <= 0o7777);
        if number.is_none() {
            refuse!(Invalid, "--chmod={mode} is not an octal number like 755");
        }
        attributes.mode = number;
    }
    Ok(attributes)
}

/// Unpacks an archive. Copies any other file.
fn add(rootfs: &mut Rootfs, from: &Files, source: &Path, to: &Destination, attributes: NewAttributes) -> Result<()> {
    let found = from.get(&rootfs::resolve(from, source)?);
    if let Some(FileKind::Regular(FileContent::Local(file))) = found.map(|entry| &entry.kind)
        && let Some(entries) = list_archive(file).map_err(Error::other)?
    {
        // The archive has the modes of its files.
        let attributes = NewAttributes {
            mode: None,
            ..attributes
        };
        return rootfs.unpack(entries, &to.path, attributes);
    }
    rootfs.copy(from, source, to, attributes)
}
