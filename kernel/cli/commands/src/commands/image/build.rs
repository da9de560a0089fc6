//! `image build`: builds an image from a Dockerfile, a root filesystem or a Wasm component, and loads it onto the nodes
//! or writes an archive.
use super::{build_args::BuildArgs, load, temporary};
use crate::Binary;
use anyhow::{Context, Result, bail};
use sampan_oci::{Digest, Reference, artifact, wasm};
use sampan_output::{progress, terminal};
use sampan_session::Global;
use std::path::Path;

pub const EXAMPLES: &str = "\
A build runs no programs: a Dockerfile can copy files and set the configuration, and RUN is refused.

Examples:
  sampan image build . -t web:1
  sampan image build . -t web:1 -f web.Dockerfile --build-arg VERSION=3
  sampan image build ./rootfs -t web:1 --entrypoint /server --env PORT=8080
  sampan image build ./rootfs -t web:1 --entrypoint '[\"/bin/server\", \"--name\", \"a b\"]'
  sampan image build hello.wasm -t hello:1
  sampan image build ./rootfs -t web:1 --output web.tar";

pub async fn run(args: BuildArgs, global: &Global, binary: &dyn Binary) -> Result<()> {
    let reference: Reference = args
        .tag
        .parse()
        .with_context(|| format!("invalid image name \"{}\"", args.tag))?;
    if let Some(output) = &args.output {
        let digest = write(&args, &reference, output, binary).await?;
        println!("Built {} in {}: {digest}", args.tag, output.display());
        return Ok(());
    }
    // Opened first, so that a missing context is reported before the build.
    let session = global.session()?;
    let place = temporary::directory(&std::env::temp_dir())?;
    let work = work(&args.path);
    let archive = place.path().join("image.tar");
    let digest = pack(&args, &reference, &archive, binary).await?;
    println!("Built {}: {digest}", args.tag);
    load::send(Some(&archive), &args.node, &work, &session).await
}

/// Writes an archive, which replaces an older one when it is complete.
async fn write(args: &BuildArgs, reference: &Reference, output: &Path, binary: &dyn Binary) -> Result<Digest> {
    let shown = output.display();
    // Root could replace /dev/null.
    if std::fs::symlink_metadata(output).is_ok_and(|found| !found.is_file()) {
        bail!("{shown} exists and is not a regular file: specify another name");
    }
    let parent = output.parent().filter(|parent| !parent.as_os_str().is_empty());
    let parent = parent.unwrap_or(Path::new("."));
    let place = temporary::directory(parent)?;
    let archive = place.path().join("image.tar");
    let digest = pack(args, reference, &archive, binary).await?;
    let file = std::fs::File::options().write(true).open(&archive);
    file.and_then(|file| file.sync_all())
        .and_then(|()| sampan_atomic_file::rename(&archive, output))
        .with_context(|| format!("cannot write {shown}"))?;
    Ok(digest)
}

/// Returns the progress message for the time in which the nodes compile or unpack the image.
fn work(path: &Path) -> String {
    match std::fs::metadata(path) {
        Ok(found) if found.is_file() => format!("compiling {} ({})", path.display(), progress::size(found.len())),
        _ => "unpacking".to_owned(),
    }
}

async fn pack(args: &BuildArgs, reference: &Reference, archive: &Path, binary: &dyn Binary) -> Result<Digest> {
    let shown = args.path.display();
    let metadata = std::fs::metadata(&args.path).with_context(|| format!("cannot read {shown}"))?;
    if metadata.is_dir() {
        #[cfg(unix)]
        return super::directory::run(args, reference, archive).await;
        #[cfg(windows)]
        bail!(
            "the files of {shown} have no modes on Windows: build in WSL 2, or use `docker save` and `sampan image load`"
        );
    }

    if args.file.is_some() || args.rootfs || !args.build_arg.is_empty() {
        bail!("{shown} is not a directory: -f, --build-arg and --rootfs are for directories");
    }
    if args.path.extension().is_none_or(|extension| extension != "wasm") {
        bail!("{shown} is neither a directory nor a .wasm file");
    }
    if args.has_settings() {
        bail!("a Wasm image cannot have an entrypoint, environment or other settings: specify them in the pod");
    }

    let bytes = wasm::read(&args.path)?;
    match binary.check_wasm(&bytes) {
        Ok(None) => {}
        Ok(Some(warning)) => terminal::warn(&format!("{shown}: {warning}")),
        Err(error) if args.output.is_none() => bail!("{shown} cannot run: {error}"),
        // An archive may be meant for another runtime.
        Err(error) => terminal::warn(&format!("{shown} cannot run: {error}")),
    }
    Ok(artifact::write_archive(reference, &bytes, &args.path, archive)?)
}

#[cfg(test)]
mod tests {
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
}
