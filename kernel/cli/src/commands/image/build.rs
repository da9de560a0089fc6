//! `image build`: builds an image from a Dockerfile, a root filesystem or a Wasm component, and loads it onto the nodes
//! or writes an archive.
use super::{load, temporary};
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_container::{BuildSource, ImageConfig, Reference, build_archive};
use sampan_dockerfile::Images;
use sampan_output::progress;
use sampan_session::Global;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

pub const EXAMPLES: &str = "\
A build runs no programs: a Dockerfile can copy files and set the configuration, and RUN is refused.

Examples:
  sampan image build . -t web:1
  sampan image build . -t web:1 -f web.Dockerfile --build-arg VERSION=3
  sampan image build ./rootfs -t web:1 --entrypoint /server --env PORT=8080
  sampan image build ./rootfs -t web:1 --entrypoint '[\"/bin/server\", \"--name\", \"a b\"]'
  sampan image build hello.wasm -t hello:1
  sampan image build ./rootfs -t web:1 --output web.tar";

/// Limit in bytes of a Wasm file that is checked.
const MAX_CHECKED: u64 = 512 << 20;

#[derive(Debug, Args)]
pub struct BuildArgs {
    /// Directory with a Dockerfile or with the root filesystem, or a .wasm file
    path: PathBuf,
    /// Name of the image
    #[arg(short = 't', long)]
    tag: String,
    /// Path to the Dockerfile [default: Dockerfile or Containerfile in the directory]
    #[arg(short = 'f', long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Value of an ARG in the Dockerfile; without =VALUE, that of the environment variable
    #[arg(long, value_name = "NAME[=VALUE]", conflicts_with = "rootfs")]
    build_arg: Vec<String>,
    /// Pack the directory as the root filesystem, even if it has a Dockerfile
    #[arg(long, conflicts_with = "file")]
    rootfs: bool,
    /// Entrypoint of the image: words with quotes as in a shell, or a JSON list
    #[arg(long)]
    entrypoint: Option<String>,
    /// Default arguments, which a pod's args override
    #[arg(long)]
    cmd: Option<String>,
    /// Environment variable, as NAME=VALUE
    #[arg(short = 'e', long)]
    env: Vec<String>,
    /// Working directory
    #[arg(long, default_value = "", hide_default_value = true)]
    workdir: String,
    /// User and group to run as, by name or number: USER[:GROUP]
    #[arg(long, default_value = "", hide_default_value = true)]
    user: String,
    /// Port that the container listens on, as in 80 or 53/udp
    #[arg(long)]
    expose: Vec<String>,
    /// Label of the image, as KEY=VALUE
    #[arg(long)]
    label: Vec<String>,
    /// Write the image to an OCI archive instead of loading it onto the nodes
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Node to load the image onto [default: all]
    #[arg(long, default_value = "", hide_default_value = true, conflicts_with = "output")]
    node: String,
}

pub async fn run(args: BuildArgs, global: &Global) -> Result<()> {
    let reference: Reference = args
        .tag
        .parse()
        .with_context(|| format!("invalid image name \"{}\"", args.tag))?;
    if let Some(output) = &args.output {
        let digest = write(&args, &reference, output).await?;
        println!("Built {} in {}: {digest}", args.tag, output.display());
        return Ok(());
    }
    // Opened first, so that a missing context is reported before the build.
    let session = global.session()?;
    let place = temporary::directory(&std::env::temp_dir())?;
    let (source, _images) = args.source().await?;
    let work = work(&source);
    let archive = place.path().join("image.tar");
    let digest = pack(&reference, source, &archive).await?;
    println!("Built {}: {digest}", args.tag);
    load::send(Some(&archive), &args.node, &work, &session).await
}

/// Writes an archive, which replaces an older one when it is complete.
async fn write(args: &BuildArgs, reference: &Reference, output: &Path) -> Result<String> {
    let shown = output.display();
    // Root could replace /dev/null.
    if std::fs::symlink_metadata(output).is_ok_and(|found| !found.is_file()) {
        bail!("{shown} exists and is not a regular file: specify another name");
    }
    let parent = output.parent().filter(|parent| !parent.as_os_str().is_empty());
    let parent = parent.unwrap_or(Path::new("."));
    let place = temporary::directory(parent)?;
    let (source, _images) = args.source().await?;
    let archive = place.path().join("image.tar");
    let digest = pack(reference, source, &archive).await?;
    sampan_atomic_file::rename(&archive, output).with_context(|| format!("cannot write {shown}"))?;
    Ok(digest)
}

/// Returns the progress message for the time in which the nodes compile or unpack the image.
fn work(source: &BuildSource) -> String {
    match source {
        BuildSource::Wasm { path } => {
            let size = std::fs::metadata(path).map_or(0, |found| found.len());
            format!("compiling {} ({})", path.display(), progress::size(size))
        }
        _ => "unpacking".to_owned(),
    }
}

async fn pack(reference: &Reference, source: BuildSource, output: &Path) -> Result<String> {
    let spinner = progress::spinner("building");
    let digest = build_archive(reference, source, output).await;
    spinner.finish_and_clear();
    Ok(digest?.to_string())
}

impl BuildArgs {
    /// Returns what is to be packed, and the images that it takes files from.
    async fn source(&self) -> Result<(BuildSource, Option<Images>)> {
        let shown = self.path.display();
        let metadata = std::fs::metadata(&self.path).with_context(|| format!("cannot read {shown}"))?;
        let config = self.config()?;
        if metadata.is_dir() {
            return self.container(config).await;
        }
        if self.file.is_some() || self.rootfs || !self.build_arg.is_empty() {
            bail!("{shown} is not a directory: -f, --build-arg and --rootfs are for directories");
        }
        if self.path.extension().is_none_or(|extension| extension != "wasm") {
            bail!("{shown} is neither a directory nor a .wasm file");
        }
        if config != ImageConfig::default() {
            bail!("a Wasm image cannot have an entrypoint, environment or other settings: specify them in the pod");
        }
        // The build refuses a larger file.
        if metadata.len() <= MAX_CHECKED {
            self.check_wasm()?;
        }
        let path = self.path.clone();
        Ok((BuildSource::Wasm { path }, None))
    }

    /// Refuses a Wasm file that nodes cannot run. An archive may be meant for another runtime, so it gets a warning.
    fn check_wasm(&self) -> Result<()> {
        let shown = self.path.display();
        let bytes = std::fs::read(&self.path).with_context(|| format!("cannot read {shown}"))?;
        match sampan_wasm::check(&bytes).map(|checked| checked.warning) {
            Ok(None) => {}
            Ok(Some(warning)) => sampan_output::terminal::warn(&format!("{shown}: {warning}")),
            Err(error) if self.output.is_none() => bail!("{shown} cannot run: {error}"),
            Err(error) => sampan_output::terminal::warn(&format!("{shown} cannot run: {error}")),
        }
        Ok(())
    }

    /// As [`BuildArgs::source`], for a directory. `config` has the settings of the flags.
    async fn container(&self, config: ImageConfig) -> Result<(BuildSource, Option<Images>)> {
        let dockerfile = match &self.file {
            Some(file) => Some(file.clone()),
            None if self.rootfs => None,
            None => sampan_dockerfile::find(&self.path),
        };
        let Some(dockerfile) = dockerfile else {
            if !self.build_arg.is_empty() {
                bail!("{} has no Dockerfile, which --build-arg needs", self.path.display());
            }
            warn_without_program(&config);
            let path = self.path.clone();
            let config = Box::new(config);
            return Ok((BuildSource::Folder { path, config }, None));
        };
        let built = sampan_dockerfile::build(&dockerfile, &self.path, &self.build_arg).await?;
        let config = merge(built.config, config);
        warn_without_program(&config);
        let source = BuildSource::Files {
            base: built.base,
            files: built.files,
            config: Box::new(config),
        };
        Ok((source, Some(built.images)))
    }

    fn config(&self) -> Result<ImageConfig> {
        let pair = |label: &String| {
            let (key, value) = label
                .split_once('=')
                .with_context(|| format!("\"{label}\" is not KEY=VALUE"))?;
            Ok((key.to_owned(), value.to_owned()))
        };
        Ok(ImageConfig {
            entrypoint: self.entrypoint.as_deref().map(words).transpose()?.unwrap_or_default(),
            cmd: self.cmd.as_deref().map(words).transpose()?.unwrap_or_default(),
            env: self.env.clone(),
            workdir: self.workdir.clone(),
            user: self.user.clone(),
            exposed_ports: self.expose.clone(),
            labels: self.label.iter().map(pair).collect::<Result<BTreeMap<_, _>>>()?,
            ..ImageConfig::default()
        })
    }
}

fn warn_without_program(config: &ImageConfig) {
    if config.entrypoint.is_empty() && config.cmd.is_empty() {
        sampan_output::terminal::warn("the image has no entrypoint: specify --entrypoint, or a command in each pod");
    }
}

/// Overrides the Dockerfile's settings with those of the flags. Variables, ports and labels are merged.
fn merge(mut config: ImageConfig, flags: ImageConfig) -> ImageConfig {
    if !flags.entrypoint.is_empty() {
        config.entrypoint = flags.entrypoint;
        // The Dockerfile's arguments belong to the entrypoint that was replaced.
        config.cmd.clear();
    }
    if !flags.cmd.is_empty() {
        config.cmd = flags.cmd;
    }
    for entry in flags.env {
        match entry.split_once('=') {
            Some((name, value)) => sampan_dockerfile::set_variable(&mut config.env, name, value),
            // Packing the image reports the malformed entry.
            None => config.env.push(entry),
        }
    }
    if !flags.workdir.is_empty() {
        config.workdir = flags.workdir;
    }
    if !flags.user.is_empty() {
        config.user = flags.user;
    }
    config.exposed_ports.extend(flags.exposed_ports);
    config.labels.extend(flags.labels);
    config
}

/// Splits a command into words, or reads a JSON list.
fn words(text: &str) -> Result<Vec<String>> {
    let words: Vec<String> = if text.trim_start().starts_with('[') {
        serde_json::from_str(text).with_context(|| format!("{text} is not a JSON list of strings"))?
    } else {
        split(text)
    };
    if words.is_empty() {
        bail!("--entrypoint and --cmd need a program or an argument: leave the flag out to keep what the image has");
    }
    Ok(words)
}

/// Splits as a shell does, without expansions and comments. A text that was not written for a shell is split at spaces.
fn split(text: &str) -> Vec<String> {
    // shlex would drop the rest after a `#`, and no argument has a NUL.
    let words = shlex::split(&text.replace('#', "\0"));
    // The backslashes of `\d+\.txt` escape nothing.
    let is_escaped = |rest: &str| !rest.starts_with(|next: char| next.is_alphanumeric() || next == '.');
    match words {
        Some(words) if text.contains(['"', '\'']) || text.split('\\').skip(1).any(is_escaped) => {
            return words.iter().map(|word| word.replace('\0', "#")).collect();
        }
        Some(_) => {}
        None => sampan_output::terminal::warn(&format!(
            "`{text}` has a quote that is not closed, or ends with a backslash, so it is split at each space: give a JSON \
             list to choose the words"
        )),
    }
    text.split_whitespace().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::Parser;

    #[test]
    fn flags_without_effect_are_refused() {
        for (flags, is_understood) in [
            ("-f web.Dockerfile --build-arg A=b --build-arg C", true),
            ("--rootfs --entrypoint /server", true),
            ("--rootfs -f web.Dockerfile", false),
            ("--rootfs --build-arg A=b", false),
            ("--output web.tar", true),
            ("--output web.tar --node n1", false),
        ] {
            let line = format!("sampan image build . -t web:1 {flags}");
            let parsed = Cli::try_parse_from(line.split_whitespace());
            assert_eq!(parsed.is_ok(), is_understood, "{flags}");
        }
    }

    #[test]
    fn flags_go_before_the_dockerfile() {
        let owned = |words: &[&str]| -> Vec<String> { words.iter().map(|word| (*word).to_owned()).collect() };
        let config = |entrypoint: &[&str], cmd: &[&str], env: &[&str]| ImageConfig {
            entrypoint: owned(entrypoint),
            cmd: owned(cmd),
            env: owned(env),
            user: "www".to_owned(),
            ..ImageConfig::default()
        };
        let built = || config(&["/a"], &["x"], &["A=1", "B=2"]);
        assert_eq!(merge(built(), ImageConfig::default()), built());
        assert_eq!(
            merge(built(), config(&["/b"], &[], &["B=3", "C=4"])),
            config(&["/b"], &[], &["A=1", "B=3", "C=4"])
        );
        assert_eq!(merge(built(), config(&[], &["y"], &[])).cmd, ["y"]);
    }

    #[test]
    fn commands_are_words_or_lists() {
        assert_eq!(words("/server --port 80").unwrap(), ["/server", "--port", "80"]);
        assert_eq!(words("[\"a b\", \"c\"]").unwrap(), ["a b", "c"]);
        assert!(words("[1]").is_err());
        assert_eq!(words("nginx -g 'daemon off;'").unwrap(), ["nginx", "-g", "daemon off;"]);
        assert_eq!(
            words(r#"echo "a 'b'" c\ d '' $X"#).unwrap(),
            ["echo", "a 'b'", "c d", "", "$X"]
        );
        for text in [
            "echo it's",
            "echo \"a b",
            "echo a\\",
            "join #room now",
            r"grep \d+\.txt",
        ] {
            assert_eq!(words(text).unwrap(), Vec::from_iter(text.split(' ')));
        }
        assert_eq!(words("say #room 'a #b'").unwrap(), ["say", "#room", "a #b"]);
        // An empty command would have no effect, so it is refused.
        assert!(words(" ").is_err() && words("[]").is_err());
    }
}
