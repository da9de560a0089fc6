//! The work of `sampan import`.
//!
//! `source` and `export` read the old cluster's objects. The rules in `rules` turn them into an [`ImportPlan`] without any I/O. `report`
//! prints the plan, `folder` writes its manifests, and `destination` carries it out.
//!
//! What a replaced component has is translated, on a list of the harmless, or accepted by the user. Anything else is the *cause* of a
//! hold: the objects that it could affect are not copied, and a `guard` in the cluster refuses later ones.
mod compare;
mod destination;
mod export;
mod folder;
mod guard;
mod item;
mod plan;
mod report;
mod rules;
mod source;
#[cfg(test)]
mod tests;

pub use destination::Destination;
pub use export::{Saved, read_exports};
pub use folder::{check_folder, write_folder};
pub use plan::{ImportPlan, Keep, Options};
pub use report::{report_json, report_text};
pub use rules::plan;
pub use source::read_cluster;
