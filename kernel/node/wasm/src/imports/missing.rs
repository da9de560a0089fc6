//! Stands in for the interfaces that nodes lack, with functions that trap. Some toolchains import a whole world, whatever
//! the program calls.
//!
//! Wasmtime's `define_unknown_imports_as_traps` would hide the interfaces that are linked in another compatible version.
use sampan_wasm_host::Host;
use wasmtime::{
    Engine,
    component::{Component, Linker, LinkerInstance, ResourceType, types::ComponentItem},
    format_err,
};

/// The type of all missing resources. No function returns one.
struct Missing;

/// Returns the end of a message about a missing import, with what to use instead. It is empty for most imports.
pub(crate) fn advice(import: &str) -> &'static str {
    const DATABASES: [&str; 4] = [
        "fermyon:spin/postgres",
        "fermyon:spin/mysql",
        "spin:postgres/",
        "spin:mysql/",
    ];
    if DATABASES.iter().any(|prefix| import.starts_with(prefix)) {
        ". To reach PostgreSQL or MySQL, use a driver that opens a socket, as examples/postgres in Sampan's repository does"
    } else {
        ""
    }
}

pub(super) fn define(
    linker: &mut Linker<Host>,
    component: &Component,
    is_known: fn(&str) -> bool,
) -> wasmtime::Result<()> {
    let engine = component.engine();
    let ty = component.component_type();
    let mut resources = Vec::new();
    for (name, import) in ty.imports(engine) {
        if !is_known(name) {
            define_item(&mut linker.root(), engine, (name, name), import.ty, &mut resources)?;
        } else if let ComponentItem::ComponentInstance(interface) = import.ty {
            resources.extend(interface.exports(engine).filter_map(|(_, export)| match export.ty {
                ComponentItem::Resource(resource) => Some(resource),
                _ => None,
            }));
        }
    }
    Ok(())
}

/// `resources` are those of earlier imports. An interface that only uses one must not define it again.
fn define_item(
    linker: &mut LinkerInstance<'_, Host>,
    engine: &Engine,
    (name, full_name): (&str, &str),
    item: ComponentItem,
    resources: &mut Vec<ResourceType>,
) -> wasmtime::Result<()> {
    match item {
        ComponentItem::ComponentFunc(function) => {
            let full_name = full_name.to_owned();
            let advice = advice(&full_name);
            let trap = move || Err(format_err!("it called {full_name}, which nodes lack{advice}"));
            if function.async_() {
                linker.func_new_concurrent(name, move |_, _, _, _| Box::pin(std::future::ready(trap())))?;
            } else {
                linker.func_new(name, move |_, _, _, _| trap())?;
            }
        }
        ComponentItem::ComponentInstance(interface) => {
            let linker = &mut linker.instance(name)?;
            for (name, export) in interface.exports(engine) {
                define_item(
                    linker,
                    engine,
                    (name, &format!("{full_name}#{name}")),
                    export.ty,
                    resources,
                )?;
            }
        }
        ComponentItem::Resource(resource) if !resources.contains(&resource) => {
            resources.push(resource);
            linker.resource(name, ResourceType::host::<Missing>(), |_, _| Ok(()))?;
        }
        _ => {}
    }
    Ok(())
}
