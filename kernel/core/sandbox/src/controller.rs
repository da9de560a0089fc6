//! Plugins of the world `controller`.
mod imports;
mod plan;

pub use crate::log::{LogLevel, LogLine};
pub use imports::{Applier, Imports, LabelRequirement, Query, SnapshotReader, SnapshotResource};
pub use plan::{ControllerPlan, PolicyEvent};

use crate::{
    CallError, Declaration, Description,
    instance::{Data, Instance, World},
    world,
};
use additions::{Additions, AdditionsPre, sampan::controller0_2_0::label_reader};
use bindings::{
    beside::{Beside, BesidePre},
    sampan::controller::types,
};
use later_additions::sampan::controller0_3_0::planning;
use sampan_api::{
    ApiError, FieldSelector, Key, LabelSelector, Selection, kinds,
    plugin::access::{Access, AccessRequest, AccessVerb, check_grant},
};
use std::sync::Arc;
use wasmtime::{
    Store,
    component::{HasSelf, InstancePre, Linker, Resource},
};

mod bindings {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: ["../../../wit/lifecycle", "../../../wit/controller"],
        world: "sampan:controller/controller",
        additional_derives: [PartialEq, Clone],
        with: { "sampan:controller/reader.snapshot": super::SnapshotResource },
    });

    /// Interfaces that a controller may export in addition.
    pub mod beside {
        wasmtime::component::bindgen!({
            inline: "package sampan:beside; world beside { export sampan:controller/selection@0.1.0; }",
            path: ["../../../wit/lifecycle", "../../../wit/controller"],
            world: "sampan:beside/beside",
        });
    }
}

/// The additions of contract 0.2, which a controller of 0.1 may use.
mod additions {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: ["../../../wit/lifecycle", "../../../wit/controller", "../../../wit/controller/0.2"],
        world: "sampan:controller/additions@0.2.0",
        additional_derives: [PartialEq, Clone],
        with: {
            "sampan:controller/types@0.1.0": super::bindings::sampan::controller::types,
            "sampan:controller/reader@0.1.0": super::bindings::sampan::controller::reader,
        },
    });
}

/// The additions of contract 0.3.
mod later_additions {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: ["../../../wit/lifecycle", "../../../wit/controller", "../../../wit/controller/0.3"],
        world: "sampan:controller/additions@0.3.0",
        with: { "sampan:controller/types@0.1.0": super::bindings::sampan::controller::types },
    });
}

/// How a change of a watched object maps to keys.
pub use types::Mapping;
/// Resources whose changes trigger a controller.
pub use types::Watch;

world!(
    Controller,
    ControllerPre,
    policy: "sampan:controller/policy@0.1.0",
    imports: [
        "sampan:controller/types@0.1.0",
        "sampan:controller/reader@0.1.0",
        "sampan:controller/label-reader@0.2.0",
        PLANNING,
    ],
    deadline_ms: 1000,
    Imports,
    |linker| {
        bindings::Controller::add_to_linker::<_, HasSelf<Imports>>(linker, |data: &mut Data<Imports>| &mut data.imports)
    }
);

/// The world with its optional exports.
pub(crate) struct ControllerWorld {
    controller: bindings::Controller,
    beside: Option<Beside>,
    additions: Option<Additions>,
    tracking: Option<later_additions::Additions>,
}

/// A component linked to the world.
pub(crate) struct ControllerPre {
    controller: bindings::ControllerPre<Data<Imports>>,
    beside: Option<BesidePre<Data<Imports>>>,
    additions: Option<AdditionsPre<Data<Imports>>>,
    tracks: bool,
}

const SELECTION: &str = "sampan:controller/selection@0.1.0";
const DECLARATION: &str = "sampan:controller/declaration@0.2.0";
const TRACKING: &str = "sampan:controller/tracking@0.3.0";

/// The import with server-side apply and secret bytes.
pub const PLANNING: &str = "sampan:controller/planning@0.3.0";

impl World for ControllerWorld {
    const CONTRACT: crate::Contract = bindings::Controller::CONTRACT.called_as::<Self>();

    type Imports = Imports;
    type Pre = ControllerPre;

    fn grant(linker: &mut Linker<Data<Imports>>) -> wasmtime::Result<()> {
        bindings::Controller::grant(linker)?;
        // `Additions::add_to_linker` would define the interfaces of 0.1 a second time.
        label_reader::add_to_linker::<_, HasSelf<Imports>>(linker, |data: &mut Data<Imports>| &mut data.imports)?;
        planning::add_to_linker::<_, HasSelf<Imports>>(linker, |data: &mut Data<Imports>| &mut data.imports)
    }

    fn check(pre: InstancePre<Data<Imports>>) -> wasmtime::Result<Self::Pre> {
        let exports = |name: &str| pre.component().get_export_index(None, name).is_some();
        let selects = exports(SELECTION);
        let declares = exports(DECLARATION);
        Ok(ControllerPre {
            tracks: exports(TRACKING),
            beside: selects.then(|| BesidePre::new(pre.clone())).transpose()?,
            additions: declares.then(|| AdditionsPre::new(pre.clone())).transpose()?,
            controller: bindings::ControllerPre::new(pre)?,
        })
    }

    fn instantiate(pre: &Self::Pre, store: &mut Store<Data<Imports>>) -> wasmtime::Result<Self> {
        let instance = pre.controller.instance_pre().instantiate(&mut *store)?;
        Ok(ControllerWorld {
            controller: bindings::Controller::new(&mut *store, &instance)?,
            beside: pre
                .beside
                .as_ref()
                .map(|_| Beside::new(&mut *store, &instance))
                .transpose()?,
            additions: pre
                .additions
                .as_ref()
                .map(|_| Additions::new(&mut *store, &instance))
                .transpose()?,
            tracking: pre
                .tracks
                .then(|| later_additions::Additions::new(&mut *store, &instance))
                .transpose()?,
        })
    }

    fn configure(&self, store: &mut Store<Data<Imports>>, config: &str) -> wasmtime::Result<Result<(), String>> {
        World::configure(&self.controller, store, config)
    }

    fn describe(&self, store: &mut Store<Data<Imports>>) -> wasmtime::Result<Description> {
        World::describe(&self.controller, store)
    }

    fn declare(instance: Instance<Self>) -> Result<Declaration, CallError> {
        let mut plugin = ControllerPlugin(instance);
        let access_request = Some(plugin.access_request()?);
        plugin.predicates()?;
        Ok(Declaration {
            description: plugin.0.describe()?,
            access_request,
            details: None,
        })
    }
}

/// An instance of a controller. It may read and write everything until it is restricted.
pub struct ControllerPlugin(pub(crate) Instance<ControllerWorld>);

impl ControllerPlugin {
    /// Returns what triggers the controller.
    ///
    /// # Errors
    /// If the call fails.
    pub fn watches(&mut self) -> Result<Vec<Watch>, CallError> {
        let policy = self.0.world.controller.sampan_controller_policy();
        self.0.guarded.call(|store| policy.call_watches(store))
    }

    /// Returns the resources that the controller's own objects select by labels.
    ///
    /// # Errors
    /// If the call fails.
    pub fn selects(&mut self) -> Result<Vec<String>, CallError> {
        let Some(beside) = &self.0.world.beside else {
            return Ok(Vec::new());
        };
        let selection = beside.sampan_controller_selection();
        self.0.guarded.call(|store| selection.call_selects(store))
    }

    /// Returns whether a key is to be reconciled again when something changes that its last call has read.
    ///
    /// # Errors
    /// If the call fails.
    pub fn tracks_reads(&mut self) -> Result<bool, CallError> {
        let Some(tracking) = &self.0.world.tracking else {
            return Ok(false);
        };
        let tracking = tracking.sampan_controller0_3_0_tracking();
        self.0.guarded.call(|store| tracking.call_tracks_reads(store))
    }

    /// Returns the filters of watched objects. Of the filters for a resource, an object must match one.
    ///
    /// # Errors
    /// If the call fails; `Invalid` if a selector is malformed.
    pub fn predicates(&mut self) -> Result<Vec<Selection>, CallError> {
        let Some(additions) = &self.0.world.additions else {
            return Ok(Vec::new());
        };
        let declaration = additions.sampan_controller0_2_0_declaration();
        let predicates = self.0.guarded.call(|store| declaration.call_predicates(store))?;
        let selections = predicates.into_iter().map(|predicate| {
            let mut fields = FieldSelector::parse(&predicate.field_selector)?;
            fields.check(kinds::of_resource(&predicate.resource))?;
            Ok::<_, ApiError>(Selection {
                resource: predicate.resource,
                labels: LabelSelector::parse(&predicate.label_selector)?,
                fields,
                ..Selection::default()
            })
        });
        let selections: Result<_, _> = selections.collect();
        selections.map_err(|error| self.0.guarded.invalid(error.message))
    }

    /// Returns what the controller asks to read and write.
    ///
    /// # Errors
    /// If the call fails; `Invalid` if it declares an unknown resource.
    pub fn access_request(&mut self) -> Result<AccessRequest, CallError> {
        let mut watched: Vec<String> = self.watches()?.into_iter().map(|watch| watch.resource).collect();
        watched.extend(self.selects()?);
        let Some(additions) = &self.0.world.additions else {
            return Ok(AccessRequest::new(&watched, None, true));
        };
        let declaration = additions.sampan_controller0_2_0_declaration();
        let declared = self.0.guarded.call(|store| declaration.call_access(store))?;
        let declared = declared.map(|rules| (rules.reads, rules.writes));
        let request = AccessRequest::new(&watched, declared, true);
        match request.grants.iter().find_map(|grant| check_grant(grant).err()) {
            Some(wrong) => Err(self.0.guarded.invalid(wrong)),
            None => Ok(request),
        }
    }

    /// Restricts what the controller may read and write from now on.
    pub fn restrict(&mut self, access: Access) {
        self.0.guarded.store.data_mut().imports.access = access;
    }

    /// Returns the lines that the controller has logged since the last call of this function.
    pub fn take_log(&mut self) -> Vec<(LogLevel, String)> {
        self.0.guarded.store.data_mut().lines.take()
    }

    /// Decides for keys, given a snapshot and the time in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// If the call fails. After `Refused`, with the controller's message, and after `Forbidden` the instance can be
    /// called again.
    pub fn reconcile(
        &mut self,
        keys: &[Key],
        reader: Arc<dyn SnapshotReader>,
        now_ms: u64,
    ) -> Result<ControllerPlan, CallError> {
        let policy = self.0.world.controller.sampan_controller_policy();
        let keys: Vec<types::Key> = keys.iter().map(plan::guest_key).collect();

        self.0.guarded.store.data_mut().imports.reader = Some(reader);
        // Borrowed for the call, so the guest cannot keep it.
        let result = self
            .0
            .guarded
            .call(|store| policy.call_reconcile(store, &keys, Resource::new_borrow(0), now_ms));
        let imports = &mut self.0.guarded.store.data_mut().imports;
        imports.reader = None;
        let denied = imports.take_denied();

        let answer = match (result, denied) {
            // A controller that does not expect a read to find nothing may trap.
            (Err(CallError::Trap(words)), Some(denied)) => Err(CallError::Trap(format!("{words}; before, {denied}"))),
            (Ok(_), Some(denied)) => Err(CallError::Forbidden(denied)),
            (result, _) => result,
        };
        let answer = answer?.map_err(CallError::refused)?;
        let plan = plan::kernel_plan(answer).map_err(|what| self.0.guarded.invalid(what))?;

        let access = &self.0.guarded.store.data().imports.access;
        let mut resources = plan.writes.iter().map(|write| &*write.key.resource);
        let denied = resources.find(|resource| !access.allows(AccessVerb::Write, resource));
        match denied.map(|resource| imports::forbidden(AccessVerb::Write, resource)) {
            Some(what) => Err(CallError::Forbidden(what)),
            None => Ok(plan),
        }
    }
}
