//! Decides which image a name means for a container, and where the node gets it.
//!
//! The cluster's record decides for a name that was built or loaded, and the pull policy for any other. A container that starts
//! again keeps the node's copy where nobody answers. A new one waits, or takes a public copy from other nodes if its policy
//! allows an old image.
//!
//! Keeps the invariant N40 of `docs/internals/node.md`.
use super::{ImagePullError, Images, PresentImage, PullRights, ensured};
use crate::image_peers::Record;
use sampan_api::ApiError;
use sampan_client::{Backoff, is_unanswered};
use sampan_images::{Image, ImageError, Origin, Reference};
use std::time::{Duration, Instant};

/// Time for which a new container asks again for the record. A failure would cost it the back-off of pulls.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest delay between two such questions.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The image that a container or a volume names.
pub(super) struct Request<'a> {
    pub images: &'a Images,
    /// As the pod spells it.
    pub name: &'a str,
    pub reference: &'a Reference,
    pub policy: &'a str,
    pub rights: PullRights,
}

impl Request<'_> {
    pub async fn ensure(&self, pulling: impl FnOnce() + Send) -> Result<PresentImage, ImagePullError> {
        let kept = self.present().filter(|_| self.rights.is_restart);
        if let Some(image) = kept.as_ref().filter(|_| self.policy != "Always") {
            return Ok(ensured(self.reference, image, None));
        }

        match (self.record(kept.is_none()).await, kept) {
            (Ok(Some(record)), _) => Box::pin(self.follow_record(record, pulling)).await,
            (Ok(None), _) => self.follow_policy(pulling).await,
            (Err(error), Some(image)) => Ok(self.despite(&error, &image)),
            (Err(error), None) => {
                let message = format!("cannot learn whether an image was built or loaded under this name: {error}");
                Err(ImagePullError::new("ErrImagePull", &message))
            }
        }
    }

    /// Returns the node's image of this name. One that only other pods' credentials have pulled counts as absent.
    fn present(&self) -> Option<Image> {
        let Images {
            store, verification, ..
        } = self.images;
        store.resolve(self.reference).filter(|image| {
            self.rights.has_had_image
                || self.is_builtin()
                || store.admits(self.reference, image, &self.rights.auths, verification)
        })
    }

    /// Returns whether the binary carries the image, which then has neither a registry nor a record.
    fn is_builtin(&self) -> bool {
        let mut builtin = self.images.builtin.iter();
        builtin.any(|(repository, _)| *repository == self.reference.name())
    }

    async fn record(&self, is_patient: bool) -> Result<Option<Record>, ApiError> {
        let is_fixed = self.reference.digest().is_some() || self.is_builtin();
        let Some(peers) = self.images.peers.as_ref().filter(|_| !is_fixed) else {
            return Ok(None);
        };

        let begun = Instant::now();
        let mut retry = Backoff::default();
        retry.limit(MAX_RETRY_DELAY);
        loop {
            match peers.record(self.name, self.reference).await {
                Ok(Some(record)) if self.may_be_ahead_of(&record) => {}
                Err(error) if is_patient && is_unanswered(&error) && begun.elapsed() < RECORD_TIMEOUT => {}
                answer => return answer,
            }
            retry.wait().await;
        }
    }

    /// Returns whether the node's image may come from a newer load than the record, which must not undo it.
    fn may_be_ahead_of(&self, record: &Record) -> bool {
        let own = self.images.store.resolve(self.reference);
        own.is_some_and(|own| !own.pulled && !record.matches(&own)) && self.images.loads.may_be_unrecorded()
    }

    /// Gets the recorded image from this node, from others, or by its digest from the registry in its name.
    async fn follow_record(
        &self,
        mut record: Record,
        pulling: impl FnOnce() + Send,
    ) -> Result<PresentImage, ImagePullError> {
        let store = &self.images.store;
        let reference = self.reference;
        let begun = Instant::now();
        let mut copy = None;
        let mut failures = String::new();
        if !store.resolve(reference).is_some_and(|own| record.matches(&own)) {
            let digests = [record.digest, record.manifest];
            let peers = std::mem::take(&mut record.peers);
            match store
                .copy_from_peers(reference, digests, peers, Origin::Loaded, !self.images.rootless)
                .await
            {
                Ok(image) => copy = Some(transfer(begun, &image)),
                Err(error) => failures = format!("{error}; "),
            }
        }
        if let Some(image) = self.present().filter(|image| record.matches(image)) {
            return Ok(ensured(reference, &image, copy));
        }

        let unavailable = |reason, cause: &str| {
            let message = format!(
                "{} was built or loaded as {}, and no other image runs under that name: {failures}{cause}. Build or load it \
                 again, or free the name with `sampan image rm {0}`",
                reference.familiar(),
                record.digest
            );
            ImagePullError::new(reason, &message)
        };
        if self.policy == "Never" {
            return Err(unavailable("ErrImageNeverPull", "the pull policy is Never"));
        }

        pulling();
        let pull = async {
            let by_digest: Reference = format!("{}@{}", reference.name(), record.digest).parse()?;
            let image = self
                .images
                .pull(self.name, &by_digest, self.rights.auths.clone())
                .await?;
            store.rename(image, reference).await
        };
        match pull.await {
            Ok(image) => Ok(ensured(reference, &image, Some(transfer(begun, &image)))),
            Err(error) => Err(unavailable("ErrImagePull", &error.to_string())),
        }
    }

    async fn follow_policy(&self, pulling: impl FnOnce() + Send) -> Result<PresentImage, ImagePullError> {
        let present = self.present();
        match (self.policy, &present) {
            ("Never", None) => {
                let message = format!(
                    "Container image \"{}\" is not present with pull policy of Never",
                    self.name
                );
                return Err(ImagePullError::new("ErrImageNeverPull", &message));
            }
            ("Never" | "IfNotPresent", Some(image)) => return Ok(ensured(self.reference, image, None)),
            _ => pulling(),
        }

        // The registry could name a newer image only for a tag that came from there.
        let may_stand_in = |image: &Image| self.rights.is_restart || self.reference.digest().is_some() || !image.pulled;
        let allows_old_copy = self.policy != "Always" || self.reference.digest().is_some();
        let begun = Instant::now();
        let pull = Box::pin(self.images.pull(self.name, self.reference, self.rights.auths.clone()));
        match (pull.await, present.filter(may_stand_in)) {
            (Ok(image), _) => Ok(ensured(self.reference, &image, Some(transfer(begun, &image)))),
            (Err(error @ ImageError::Unreachable { .. }), Some(image)) => Ok(self.despite(&error, &image)),
            (Err(error @ ImageError::Unreachable { .. }), None) if allows_old_copy => {
                Box::pin(self.copy_in_outage(&error)).await
            }
            (Err(error), _) => Err(ImagePullError::new("ErrImagePull", &error)),
        }
    }

    /// Takes the image from nodes that have pulled it without credentials.
    async fn copy_in_outage(&self, outage: &ImageError) -> Result<PresentImage, ImagePullError> {
        let failure = |why: &dyn std::fmt::Display| {
            let message = format!("{outage}; no copy of another node stands in: {why}");
            ImagePullError::new("ErrImagePull", &message)
        };
        let copies = match &self.images.peers {
            Some(peers) => peers.copies(self.name, self.reference).await,
            None => Ok(Vec::new()),
        };

        let store = &self.images.store;
        let begun = Instant::now();
        let mut last_failure = ImagePullError::new("ErrImagePull", outage);
        for copy in copies.map_err(|error| failure(&error))? {
            let nodes = Vec::from_iter(copy.peers.iter().map(|peer| peer.name.as_str())).join(", ");
            let digests = [copy.digest, copy.manifest];
            let unpacks = !self.images.rootless;
            match store
                .copy_from_peers(self.reference, digests, copy.peers, Origin::Public, unpacks)
                .await
            {
                Ok(image) => {
                    let warning = format!(
                        "{outage}; using the copy on {nodes}, which may be outdated: {}",
                        image.digest
                    );
                    return Ok(PresentImage {
                        warning: Some(warning),
                        ..ensured(self.reference, &image, Some(transfer(begun, &image)))
                    });
                }
                Err(error) => last_failure = failure(&error),
            }
        }
        Err(last_failure)
    }

    fn despite(&self, error: &impl std::fmt::Display, image: &Image) -> PresentImage {
        let warning = format!("{error}; using the image that is already present, although its pull policy is Always");
        PresentImage {
            warning: Some(warning),
            ..ensured(self.reference, image, None)
        }
    }
}

/// Returns the milliseconds and bytes of a pull or a copy.
fn transfer(begun: Instant, image: &Image) -> (u64, u64) {
    (
        u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX),
        image.size,
    )
}
