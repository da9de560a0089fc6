//! The images that the binary contains, for `sampan demo` and `sampan image load --demo`. Their sources are in `images/`.
use anyhow::{Context, Result};
use sampan_container::{BuildSource, ImageConfig, Reference, build_archive};
use std::{
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// An image of one file: a component or a static program.
pub struct DemoImage {
    pub name: &'static str,
    file: &'static str,
    bytes: &'static [u8],
}

pub static ALL: [DemoImage; 3] = [
    DemoImage {
        name: "demo/hello:1",
        file: "hello.wasm",
        bytes: sampan_builtin::HELLO,
    },
    DemoImage {
        name: "demo/primes:1",
        file: "primes.wasm",
        bytes: sampan_builtin::PRIMES,
    },
    DemoImage {
        name: "demo/web:1",
        file: "web",
        bytes: sampan_builtin::WEB,
    },
];

impl DemoImage {
    pub fn is_wasm(&self) -> bool {
        self.file.ends_with(".wasm")
    }

    /// Writes the image as an OCI archive in a temporary directory, and returns its path.
    ///
    /// # Errors
    /// If the directory is not writable.
    pub async fn pack(&self, dir: &Path) -> Result<PathBuf> {
        let reference: Reference = self.name.parse()?;
        let source = self.source(dir.join(self.file));
        let source = source.with_context(|| format!("cannot write in {}", dir.display()))?;
        let archive = dir.join(self.file).with_extension("tar");
        let built = build_archive(&reference, source, &archive).await;
        built.with_context(|| format!("cannot build {}", self.name))?;
        Ok(archive)
    }

    /// Writes the component, or a root filesystem with the program, at `path`.
    fn source(&self, path: PathBuf) -> io::Result<BuildSource> {
        if self.is_wasm() {
            fs::write(&path, self.bytes)?;
            return Ok(BuildSource::Wasm { path });
        }
        let program = path.join(self.file);
        fs::create_dir(&path)?;
        fs::write(&program, self.bytes)?;
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
        let config = Box::new(ImageConfig {
            entrypoint: vec![format!("/{}", self.file)],
            ..ImageConfig::default()
        });
        Ok(BuildSource::Folder { path, config })
    }
}
