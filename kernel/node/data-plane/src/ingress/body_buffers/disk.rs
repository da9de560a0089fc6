//! A body in a file. The file has no name, so it ends with its request or with the process.
use super::{PIECE, budget::Reservation};
use crate::ingress::body::Body;
use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use rustix::fs::{AtFlags, Mode, OFlags};
use sampan_wasm::BoxError;
use std::{
    fs::File,
    io::{self, Write},
    os::{fd::OwnedFd, unix::fs::FileExt},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tokio::task::spawn_blocking;

/// A small disk keeps only this part of its size free.
const FREE_SHARES: u64 = 5;

/// The directory of all files.
pub struct Disk {
    directory: Arc<OwnedFd>,
    /// The bytes that stay free.
    min_free: u64,
    /// The bytes in all files.
    used: AtomicU64,
}

pub struct BodyFile {
    file: File,
    length: u64,
    disk: Arc<Disk>,
    _descriptor: Reservation,
}

impl Disk {
    pub fn new(directory: Arc<OwnedFd>, min_free: u64) -> Arc<Self> {
        Arc::new(Disk {
            directory,
            min_free,
            used: AtomicU64::new(0),
        })
    }

    pub async fn create(self: Arc<Self>, descriptor: Reservation) -> io::Result<BodyFile> {
        let create = move || -> io::Result<BodyFile> {
            // Not every file system has O_TMPFILE.
            let name = format!("{:016x}", rand::random::<u64>());
            let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
            let file = rustix::fs::openat(&self.directory, &name, flags, Mode::RUSR | Mode::WUSR)?;
            rustix::fs::unlinkat(&self.directory, &name, AtFlags::empty())?;
            Ok(BodyFile {
                file: file.into(),
                length: 0,
                disk: self,
                _descriptor: descriptor,
            })
        };
        spawn_blocking(create).await?
    }

    /// Anyone can send a body, and the node's pods and state are on the same disk. So the files get half of what it can spare.
    fn check_room(&self) -> io::Result<()> {
        let space = rustix::fs::fstatvfs(&self.directory)?;
        let [free, size] = [space.f_bavail, space.f_blocks].map(|blocks| blocks.saturating_mul(space.f_frsize));
        if self.used.load(Relaxed) > free.saturating_sub(self.min_free.min(size / FREE_SHARES)) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

impl BodyFile {
    pub async fn append(mut self, bytes: impl AsRef<[u8]> + Send + 'static) -> io::Result<Self> {
        let append = move || -> io::Result<Self> {
            let bytes = bytes.as_ref();
            self.length += bytes.len() as u64;
            self.disk.used.fetch_add(bytes.len() as u64, Relaxed);
            self.disk.check_room()?;
            self.file.write_all(bytes)?;
            Ok(self)
        };
        spawn_blocking(append).await?
    }

    pub fn length(&self) -> u64 {
        self.length
    }

    pub fn into_body(self) -> Body {
        let frames = stream::try_unfold((self, 0), |(file, start)| async move {
            let read = spawn_blocking(move || file.piece_at(start).map(|piece| (file, piece)));
            let (file, piece) = read.await??;
            let next = start + piece.len() as u64;
            Ok::<_, BoxError>((next > start).then(|| (Frame::data(piece), (file, next))))
        });
        Body::filtered(StreamBody::new(frames).boxed_unsync())
    }

    /// It is empty at the end.
    fn piece_at(&self, start: u64) -> io::Result<Bytes> {
        let mut piece = vec![0; (self.length - start).min(PIECE as u64) as usize];
        self.file.read_exact_at(&mut piece, start)?;
        Ok(piece.into())
    }
}

impl Drop for BodyFile {
    fn drop(&mut self) {
        self.disk.used.fetch_sub(self.length, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::{super::budget::Budget, *};

    #[tokio::test]
    async fn the_files_leave_room_on_the_disk() {
        let directory = tempfile::tempdir().unwrap();
        let disk = Disk::new(Arc::new(File::open(&directory).unwrap().into()), 0);
        let create = || disk.clone().create(Budget::new(4).reservation([192, 0, 2, 1].into()));
        let file = create().await.unwrap().append("abc").await.unwrap();
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);

        let others = u64::MAX / 2;
        disk.used.fetch_add(others, Relaxed);
        let error = file.append("d").await.err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(disk.used.load(Relaxed), others);
    }
}
