//! `image load`: streams an image archive to the nodes.
use super::temporary;
use anyhow::{Context, Result, bail};
use clap::Args;
use futures::{Stream, stream};
use indicatif::ProgressBar;
use sampan_api::rpc::LoadImageRequest;
use sampan_oci::artifact;
use sampan_output::progress;
use sampan_session::Session;
use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
    pin::{Pin, pin},
    sync::{Arc, Mutex},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    sync::oneshot,
};

/// Bytes of the archive per message.
const CHUNK: usize = 512 << 10;

/// The text of the spinner after the last byte.
const WORK: &str = "unpacking or compiling";

#[derive(Debug, Args)]
pub struct LoadArgs {
    /// OCI or Docker archive; read from stdin if omitted or -
    #[arg(value_name = "FILE", conflicts_with = "input")]
    file: Option<PathBuf>,
    /// Same as FILE, as in `docker load`
    #[arg(short = 'i', long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Load the images that this program contains: demo/web:1, demo/hello:1 and demo/primes:1
    #[arg(long, conflicts_with_all = ["file", "input"])]
    demo: bool,
    /// Node to load the images onto [default: all]
    #[arg(long, default_value = "", hide_default_value = true)]
    node: String,
}

pub async fn run(args: LoadArgs, session: &Session) -> Result<()> {
    if args.demo {
        let place = temporary::directory(&std::env::temp_dir())?;
        for image in super::demo::ALL {
            let archive = image.pack(place.path()).await?;
            send(Some(&archive), &args.node, WORK, session).await?;
        }
        if cfg!(not(target_os = "linux")) {
            sampan_output::terminal::warn("demo/web:1 is a program for Linux: run this command there to load it");
        }
        return Ok(());
    }
    let file = args.input.or(args.file).filter(|file| file.as_os_str() != "-");
    if file.is_none() && std::io::stdin().is_terminal() {
        bail!("must specify an archive: a file, or `… | sampan image load`");
    }
    send(file.as_deref(), &args.node, WORK, session).await
}

/// Packs a component that the binary contains, and loads it onto all nodes.
///
/// # Errors
/// If it cannot be packed, or a node does not take it.
pub async fn load_component(name: &str, bytes: &[u8], session: &Session) -> Result<()> {
    load_through(
        temporary::directory(&std::env::temp_dir())?.path(),
        name,
        bytes,
        session,
    )
    .await
}

/// As [`load_component`], for a command that handles Ctrl-C itself.
pub async fn load_for_development(name: &str, bytes: &[u8], session: &Session) -> Result<()> {
    let place = tempfile::tempdir().context("cannot create a temporary directory")?;
    load_through(place.path(), name, bytes, session).await
}

async fn load_through(place: &Path, name: &str, bytes: &[u8], session: &Session) -> Result<()> {
    let archive = place.join("image.tar");
    let built = artifact::write_archive(&name.parse()?, bytes, Path::new(name), &archive);
    built.with_context(|| format!("cannot build {name}"))?;
    upload(Some(&archive), "", WORK, session).await.map(drop)
}

/// Sends an archive, or stdin, and prints the names of the loaded images. `work` is shown after the last byte, while
/// the nodes unpack or compile the images.
pub async fn send(file: Option<&Path>, node: &str, work: &str, session: &Session) -> Result<()> {
    for image in upload(file, node, work, session).await? {
        println!("Loaded image: {image}");
    }
    Ok(())
}

/// As [`send`], but returns the names.
pub async fn upload(file: Option<&Path>, node: &str, work: &str, session: &Session) -> Result<Vec<String>> {
    let (reader, total): (Pin<Box<dyn AsyncRead + Send>>, u64) = match file {
        None => {
            let stdin = sampan_system::terminal::duplicate(std::io::stdin()).context("cannot read stdin")?;
            (Box::pin(tokio::fs::File::from_std(stdin)), 0)
        }
        Some(path) => {
            let unreadable = || format!("cannot read {}", path.display());
            let file = tokio::fs::File::open(path).await.with_context(unreadable)?;
            let metadata = file.metadata().await.with_context(unreadable)?;
            if metadata.is_dir() {
                bail!(
                    "{} is a directory: `sampan image build` packs it into an image",
                    path.display()
                );
            }
            (Box::pin(file), metadata.len())
        }
    };

    let bar = progress::bytes("loading", total);
    let failure = Arc::new(Mutex::new(None));
    let (sent, last_byte) = oneshot::channel();
    let chunks = chunks(reader, sent, node.to_owned(), bar.clone(), failure.clone());

    // The stream cannot be sent again to another server.
    session.find_server().await;
    // No timeout: the archive may be large, and the disk slow.
    let mut runtime = session.runtime();
    let answer = with_progress(runtime.load_image(chunks), last_byte, &bar, work).await;

    if let Some(error) = failure.lock().ok().and_then(|mut failure| failure.take()) {
        return Err(error).context("cannot read the archive");
    }
    let loaded = answer.map_err(|status| session.error(status))?;
    super::warn_of_metadata(loaded.metadata());
    Ok(loaded.into_inner().images)
}

/// Waits for a call that sends bytes. The bar stands still after the last one, so a spinner takes its place.
async fn with_progress<T>(
    call: impl Future<Output = T>,
    last_byte: oneshot::Receiver<()>,
    bar: &ProgressBar,
    work: &str,
) -> T {
    let mut call = pin!(call);
    let early = tokio::select! {
        answer = &mut call => Some(answer),
        Ok(()) = last_byte => None,
    };
    bar.finish_and_clear();
    if let Some(answer) = early {
        return answer;
    }
    let spinner = progress::spinner(work);
    let answer = call.await;
    spinner.finish_and_clear();
    answer
}

type Failure = Arc<Mutex<Option<std::io::Error>>>;

/// Streams an archive in messages, and notifies `sent` after the last one. A read error ends the stream and is stored in
/// `failure`.
fn chunks(
    reader: Pin<Box<dyn AsyncRead + Send>>,
    sent: oneshot::Sender<()>,
    node: String,
    bar: ProgressBar,
    failure: Failure,
) -> impl Stream<Item = LoadImageRequest> + Send + 'static {
    stream::unfold((reader, sent), move |(mut reader, sent)| {
        let node = node.clone();
        let bar = bar.clone();
        let failure = failure.clone();
        async move {
            let mut data = vec![0; CHUNK];
            let mut filled = 0;
            while filled < CHUNK {
                match reader.read(&mut data[filled..]).await {
                    Ok(0) => break,
                    Ok(read) => filled += read,
                    Err(error) => {
                        if let Ok(mut failure) = failure.lock() {
                            *failure = Some(error);
                        }
                        return None;
                    }
                }
            }

            if filled == 0 {
                // Fails if the call has already ended.
                let _ = sent.send(());
                return None;
            }

            data.truncate(filled);
            bar.inc(filled as u64);
            Some((
                LoadImageRequest {
                    data: data.into(),
                    node,
                },
                (reader, sent),
            ))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt;

    /// The nodes answer only after the last byte.
    #[tokio::test]
    async fn the_end_of_an_upload_is_reported() {
        let (sent, mut last_byte) = oneshot::channel();
        let (bar, failure) = (ProgressBar::hidden(), Failure::default());
        let archive = std::io::Cursor::new(vec![1; CHUNK + 1]);
        let mut chunks = Box::pin(chunks(Box::pin(archive), sent, String::new(), bar.clone(), failure));
        assert_eq!(chunks.next().await.unwrap().data.len(), CHUNK);
        assert_eq!(chunks.next().await.unwrap().data.len(), 1);
        assert!(last_byte.try_recv().is_err());
        assert!(chunks.next().await.is_none());
        assert!(last_byte.try_recv().is_ok());

        let (sent, last_byte) = oneshot::channel();
        let call = async {
            sent.send(()).unwrap();
            tokio::task::yield_now().await;
            7
        };
        assert_eq!(with_progress(call, last_byte, &bar, "compiling").await, 7);
    }
}
