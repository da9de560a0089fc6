//! The flags with which `apply` and `diff` select server-side apply.
use anyhow::{Result, bail};
use clap::{ArgAction, Args};
use sampan_api::rpc::{FieldValidation, ServerSideApplyRequest, write_request::Call};
use sampan_manifests::doc::Doc;
use sampan_session::{Session, WriteOptions, Written};

/// The field manager without `--field-manager`.
const DEFAULT_MANAGER: &str = "sampan";

/// The remedy that follows the conflicts of an apply.
pub const CONFLICT_ADVICE: &str = "other managers own these fields: take them over with --force-conflicts, remove them \
                                   from the manifest, or give them their current values to share them";

#[derive(Debug, Args)]
pub struct ServerSideArgs {
    /// Record which manager owns which fields, and refuse to change those of other managers
    #[arg(long, action = ArgAction::Set, default_value_t, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", value_name = "BOOL")]
    pub server_side: bool,
    /// With --server-side: take over fields that other managers own
    #[arg(long, action = ArgAction::Set, default_value_t, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", value_name = "BOOL")]
    force_conflicts: bool,
    /// With --server-side: name of the manager that owns the applied fields [default: sampan]
    #[arg(long, value_name = "NAME")]
    field_manager: Option<String>,
}

impl ServerSideArgs {
    /// Refuses flags that would have no effect.
    pub fn check(&self, validation: FieldValidation) -> Result<()> {
        if !self.server_side && (self.force_conflicts || self.field_manager.is_some()) {
            bail!("--force-conflicts and --field-manager only work with --server-side");
        }
        if self.server_side && validation != FieldValidation::Strict {
            bail!("--server-side always refuses unknown fields: leave out --validate");
        }
        Ok(())
    }

    /// Applies a manifest in the selected way.
    pub async fn apply(&self, doc: &Doc, options: WriteOptions, session: &Session) -> Result<Written> {
        if !self.server_side {
            return session.apply(&doc.value, options).await;
        }
        session.server_side_apply(&self.request(doc, options, session)).await
    }

    /// Returns the call that [`Self::apply`] makes.
    pub fn call(&self, doc: &Doc, options: WriteOptions, session: &Session) -> Call {
        if self.server_side {
            Call::ServerSideApply(self.request(doc, options, session))
        } else {
            Call::Apply(session.apply_request(&doc.value, options))
        }
    }

    fn request(&self, doc: &Doc, options: WriteOptions, session: &Session) -> ServerSideApplyRequest {
        ServerSideApplyRequest {
            json: doc.value.to_string().into(),
            default_namespace: session.namespace.clone(),
            dry_run: options.dry_run,
            field_manager: self.field_manager.as_deref().unwrap_or(DEFAULT_MANAGER).to_owned(),
            force: self.force_conflicts,
            ..ServerSideApplyRequest::default()
        }
    }
}
