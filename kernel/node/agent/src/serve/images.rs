//! Requests about the node's images: pull, load, list, remove.
use super::ResponseStream;
use crate::{images::NotReady, node::Node};
use sampan_api::{ApiError, Reason, rpc};
use sampan_images::{Auth, ImageError, Kind, Progress, Reference};
use std::{
    io::Write,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

/// Size limit of an archive, in bytes.
const MAX_ARCHIVE: u64 = 64 << 30;

/// Converts an error of the image store.
fn api_error(error: &ImageError) -> ApiError {
    let reason = match error {
        ImageError::NotFound { .. } => Reason::NotFound,
        ImageError::Unauthorized { .. } => Reason::Forbidden,
        ImageError::InUse { .. } => Reason::Conflict,
        ImageError::TooLarge { .. } => Reason::TooLarge,
        ImageError::Unreachable { .. } | ImageError::NoSpace { .. } | ImageError::Busy { .. } => Reason::Unavailable,
        ImageError::Io { .. } => Reason::Internal,
        _ => Reason::BadRequest,
    };
    ApiError::new(reason, error.to_string())
}

fn not_ready(error: &NotReady) -> ApiError {
    match error {
        NotReady::Store(error) => api_error(error),
        NotReady::Wasm(..) => ApiError::bad_request(error.to_string()),
    }
}

fn parse(name: &str) -> Result<Reference, ApiError> {
    name.parse().map_err(|error: ImageError| api_error(&error))
}

/// Pulls an image and streams its progress.
///
/// # Errors
/// If the image name is invalid. Later errors are sent in the stream.
pub fn pull(node: Arc<Node>, request: rpc::PullImageRequest) -> Result<ResponseStream<rpc::ImageProgress>, ApiError> {
    let reference = parse(&request.image)?;
    let auth = (!request.auth.is_empty()).then(|| Auth::Entry(request.auth.clone()));

    let (progress, answers) = mpsc::unbounded_channel();
    let name = node.config.name.clone();
    let step = move |what: String, done_bytes, total_bytes, digest| rpc::ImageProgress {
        node: name.clone(),
        what,
        done_bytes,
        total_bytes,
        digest,
    };

    sampan_tasks::spawn(async move {
        let done = |size, digest| drop(progress.send(Ok(step("done".into(), size, size, digest))));
        let present = node.images.store.resolve(&reference).filter(|_| !request.always);
        let sender = progress.clone();
        let report = |at: Progress| {
            let message = match at {
                Progress::Resolving => step("resolving".into(), 0, 0, String::new()),
                Progress::Blob { digest, done, total } => step(format!("pulling {digest}"), done, total, String::new()),
                // Sent below, after the layers are unpacked.
                Progress::Done { .. } => step("unpacking".into(), 0, 0, String::new()),
            };
            let _ = sender.send(Ok(message));
        };

        let work = async {
            let image = match present {
                Some(image) => image,
                None => tokio::select! {
                    image = node.images.pull_for(&reference, auth, report) => image?,
                    // The client is gone.
                    () = progress.closed() => return Ok(()),
                },
            };
            node.images.make_ready(&reference).await?;
            done(image.size, image.digest.to_string());
            Ok::<(), NotReady>(())
        };

        if let Err(error) = work.await {
            let _ = progress.send(Err(not_ready(&error).into()));
        }
    });

    Ok(Box::pin(UnboundedReceiverStream::new(answers)))
}

/// Loads an archive that is received in pieces.
///
/// # Errors
/// If the archive is invalid, too large, or incomplete.
pub async fn load(
    node: &Arc<Node>,
    mut pieces: Streaming<rpc::LoadImageRequest>,
) -> Result<rpc::LoadImageResponse, Status> {
    let failed = |error: std::io::Error| ApiError::unavailable(format!("cannot store the archive: {error}"));
    let dir = node.config.data.join("incoming");
    std::fs::create_dir_all(&dir).map_err(failed)?;
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let name = format!("{}-{}.tar", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
    // The file is deleted on drop.
    let file = sampan_atomic_file::create(&dir.join(name)).map_err(failed)?;

    let mut length = 0;
    while let Some(piece) = pieces.message().await? {
        length += piece.data.len() as u64;
        if length > MAX_ARCHIVE {
            return Err(ApiError::new(Reason::TooLarge, "the archive is larger than 64 GiB").into());
        }
        file.as_file().write_all(&piece.data).map_err(failed)?;
    }
    if length == 0 {
        return Err(ApiError::bad_request("the archive is empty").into());
    }

    let _load = node.images.loads.begin();
    let images = node
        .images
        .store
        .load(file.path(), None)
        .await
        .map_err(|error| api_error(&error))?;
    for image in &images {
        node.images
            .make_ready(&parse(&image.name)?)
            .await
            .map_err(|error| not_ready(&error))?;
    }

    let loaded = images.iter().map(|image| rpc::LoadedImage {
        name: familiar(&image.name),
        digest: image.digest.to_string(),
        manifest: image.manifest.to_string(),
    });
    Ok(rpc::LoadImageResponse {
        loaded: loaded.collect(),
        images: images.iter().map(|image| familiar(&image.name)).collect(),
    })
}

fn familiar(name: &str) -> String {
    name.parse::<Reference>()
        .map_or_else(|_| name.to_owned(), |reference| reference.familiar())
}

/// Lists all images.
pub fn list(node: &Node) -> rpc::ListImagesResponse {
    let images = node.images.store.list().into_iter().map(|image| rpc::Image {
        name: familiar(&image.name),
        digest: image.digest.to_string(),
        size: image.size,
        kind: match image.kind {
            Kind::Wasm => "wasm".to_owned(),
            Kind::Container => "container".to_owned(),
        },
        created: image.created.unwrap_or_default(),
        node: node.config.name.clone(),
        platform: image.platform,
        manifest: image.manifest.to_string(),
        public: image.public,
    });
    rpc::ListImagesResponse {
        images: images.collect(),
        ..rpc::ListImagesResponse::default()
    }
}

/// Removes an image that no pod uses.
///
/// # Errors
/// If there is no such image, or a pod uses it.
pub async fn remove(node: &Node, image: &str) -> Result<rpc::RemoveImageResponse, ApiError> {
    let reference = parse(image)?;
    let removed = node
        .images
        .store
        .remove(&reference, &node.images.used())
        .await
        .map_err(|error| api_error(&error))?;
    Ok(rpc::RemoveImageResponse {
        removed: removed.names.iter().map(|name| familiar(name)).collect(),
        freed_bytes: removed.freed_bytes,
    })
}
