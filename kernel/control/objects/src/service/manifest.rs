//! Parses the manifest of a call: first only its key, for the check of rights, and then the whole of it.
use super::{Writer, hooks};
use sampan_api::{ApiError, Key, Object, rpc::FieldValidation};
use sampan_custom::{KindVersion, objects as custom};
use sampan_kinds::{Document, admission, validate};

/// A manifest that has been read.
#[derive(Clone)]
pub struct Manifest {
    pub key: Key,
    /// The version of a custom object.
    pub custom: Option<KindVersion>,
    pub document: Document,
    /// Warnings for the user.
    pub warnings: Vec<String>,
    /// The deleted custom object that an undo brings back with this manifest.
    pub restores: Option<Box<Object>>,
}

impl Manifest {
    /// Gives a document its namespace and its normal form.
    ///
    /// # Errors
    /// `BadRequest` for an unknown kind.
    pub fn new(mut document: Document, custom: Option<KindVersion>, default_namespace: &str) -> Result<Self, ApiError> {
        let key = match &custom {
            Some(custom) => custom::assign_key(custom, &mut document.metadata, default_namespace),
            None => admission::assign_key(&mut document, default_namespace)?,
        };
        admission::normalize(&mut document);
        let warnings = Vec::from_iter(custom.as_ref().and_then(KindVersion::deprecation));
        Ok(Manifest {
            key,
            custom,
            document,
            warnings,
            restores: None,
        })
    }

    /// Turns the manifest into a new object.
    pub fn prepare_creation(&mut self) {
        admission::prepare_creation(&mut self.document);
        admission::normalize_values(None, &mut self.document);
    }
}

impl Writer {
    /// Returns the key of a manifest without parsing its other fields.
    pub(super) async fn key_of_manifest(&self, json: &[u8], default_namespace: &str) -> Result<Key, ApiError> {
        let head = Document::from(Object::head(json)?);
        let custom = self.kinds.kind_of_manifest(&head).await?;
        Ok(Manifest::new(head, custom, default_namespace)?.key)
    }

    /// Parses a manifest, and validates it if its kind is built in. A custom object is pruned here, and validated in its admission.
    pub(super) async fn read_manifest(
        &self,
        json: &[u8],
        default_namespace: &str,
        unknown: FieldValidation,
    ) -> Result<Manifest, ApiError> {
        self.read_replacement(json, default_namespace, unknown, None).await
    }

    /// As [`Writer::read_manifest`], but accepts the errors that the replaced object has.
    pub(super) async fn read_replacement(
        &self,
        json: &[u8],
        default_namespace: &str,
        unknown: FieldValidation,
        replaced: Option<&Object>,
    ) -> Result<Manifest, ApiError> {
        let (mut document, metadata) = Document::parse(json)?;
        let custom = self.kinds.kind_of_manifest(&document).await?;

        let mut warnings = match &custom {
            Some(custom) => {
                let fields = custom::prune(custom, &mut document, metadata)?.unknown;
                validate::unknown_fields(&document, fields, unknown)?
            }
            None => validate::call(&document, &metadata, unknown, replaced)?,
        };

        let mut manifest = Manifest::new(document, custom, default_namespace)?;
        if let Some(unknown_fields) = hooks::of(&manifest.key.resource).unknown_fields {
            let keys = unknown_fields(&manifest.document.to_object());
            warnings.extend(validate::unknown_fields(&manifest.document, keys, unknown)?);
        }
        manifest.warnings.splice(..0, warnings);
        Ok(manifest)
    }
}
