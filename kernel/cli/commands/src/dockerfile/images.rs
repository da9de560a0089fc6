//! Images that a build begins with or copies from. They are pulled into a store of their own.
use sampan_images::{Auth, BaseImage, Progress, PullOptions, Reference, Store};
use sampan_manifests::build_error::{At, Error, Result, refuse};
use sampan_output::progress;
use std::collections::HashMap;
use tempfile::TempDir;

/// The images of a build. Its result refers to their files, so they must be kept until it is packed.
#[derive(Default)]
pub struct Images {
    read: HashMap<String, BaseImage>,
    /// The store and its temporary directory.
    store: Option<(Store, TempDir)>,
}

impl Images {
    /// Returns an image, which is pulled from its registry at first.
    ///
    /// # Errors
    /// If the registry does not have it, or it is no container image.
    pub async fn get(&mut self, name: &str) -> Result<&BaseImage> {
        if !self.read.contains_key(name) {
            let image = self.pull(name).await?;
            self.read.insert(name.to_owned(), image);
        }
        self.read
            .get(name)
            .ok_or_else(|| Error::Invalid(format!("{name} is missing")))
    }

    async fn pull(&mut self, name: &str) -> Result<BaseImage> {
        let reference = name.parse::<Reference>().map_err(Error::other)?;
        let store = self.store()?;

        let options = PullOptions {
            auth: Auth::of_user(),
            ..PullOptions::default()
        };
        let bar = progress::bytes(&format!("pulling {}", reference.familiar()), 0);
        let pulled = store.pull(&reference, &options, |step| {
            if let Progress::Blob { done, total, .. } = step {
                bar.set_length(total);
                bar.set_position(done);
            }
        });
        let pulled = pulled.await.map_err(Error::other);
        bar.finish_and_clear();
        pulled.at(|| {
            format!(
                "cannot pull {name} (a build takes images from registries, not from the nodes; `FROM scratch` and \
                 earlier stages need no registry)"
            )
        })?;

        let spinner = progress::spinner(&format!("reading {}", reference.familiar()));
        let image = store.base_image(&reference).await;
        spinner.finish_and_clear();
        let image = image.map_err(Error::other)?;

        if let Some(instruction) = image.on_build.first() {
            refuse!(
                Unsupported,
                "{name} is not supported as a base: it has the instruction ONBUILD {instruction}"
            );
        }
        Ok(image)
    }

    fn store(&mut self) -> Result<Store> {
        if let Some((store, _)) = &self.store {
            return Ok(store.clone());
        }
        // Fails if a provider is installed already, which is fine.
        sampan_tls::install_provider();
        let dir = tempfile::tempdir()
            .map_err(|error| Error::other(format!("cannot create a temporary directory for images: {error}")))?;
        let store = Store::open(dir.path().join("images")).map_err(Error::other)?;
        self.store = Some((store.clone(), dir));
        Ok(store)
    }
}
