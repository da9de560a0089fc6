//! Server-side apply of the subresource `scale`. Its managers own the number of replicas in the object itself.
use super::{Apply, CustomVersion, FieldSet, Owners, shape_of};
use sampan_api::{ApiError, Object, meta::ManagedOperation};
use std::collections::BTreeMap;

const SUBRESOURCE: &str = "scale";

/// Returns the set of the one field at a path such as `.spec.replicas`.
fn field_at(path: &str) -> FieldSet {
    let field = FieldSet {
        is_member: true,
        children: BTreeMap::new(),
    };
    let names = path.rsplit('.').filter(|name| !name.is_empty());
    names.fold(field, |inner, name| FieldSet {
        is_member: false,
        children: BTreeMap::from([(format!("f:{name}"), inner)]),
    })
}

impl<V: CustomVersion> Apply<'_, V> {
    /// Records the apply of a Scale. `scaled` is the stored object with the replicas of the manifest; `None` if the manifest
    /// has none, which ends the manager's ownership and leaves the number as it is.
    ///
    /// # Errors
    /// `Conflict` if the number changes, and another manager owns it.
    pub fn to_scale(&self, stored: &Object, scaled: Option<Object>) -> Result<Object, ApiError> {
        let path = self.custom.and_then(V::replicas_path).unwrap_or(".spec.replicas");
        let claimed = scaled.as_ref().map(|_| field_at(path)).unwrap_or_default();
        let mut next = scaled.unwrap_or_else(|| stored.clone());
        let shape = shape_of(self.custom, stored)?;
        let live = stored.to_value();
        let merged = next.to_value();
        let mut owners = Owners::before_apply(stored, || FieldSet::all(shape, &live), self.now);
        let owner = owners.entry_of(self.manager, ManagedOperation::Apply, SUBRESOURCE);
        let is_repeated = std::mem::take(&mut owner.fields) == claimed && merged == live;
        if !self.force {
            owners.check(&FieldSet::changed(shape, Some(&live), &merged).intersection(&claimed))?;
        }
        owners.release_changed(shape, &live, &merged);
        let owner = owners.entry_of(self.manager, ManagedOperation::Apply, SUBRESOURCE);
        // A repeated apply keeps its time, so that it writes nothing.
        let time = owner.time.filter(|_| is_repeated);
        owner.set(claimed, time.unwrap_or(self.now));
        owners.store(&mut next);
        Ok(next)
    }
}
