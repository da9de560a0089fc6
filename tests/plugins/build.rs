//! Builds the plugins that are not built in, and the filter of `images/`.
use anyhow::Result;
use sampan_nested_build::{Build, Nested, copy_changed, table};
use std::fs;

fn main() -> Result<()> {
    let nested = Nested::from_env()?;
    println!(
        "cargo:rustc-env=GUEST_RUSTFLAGS={}",
        nested.remapped_paths()?.join("\x1f")
    );
    let (mut hostile, mut others) = (Vec::new(), Vec::new());
    let plugins = nested.plugins()?;
    for plugin in plugins.iter().filter(|plugin| plugin.declaration.is_none()) {
        let names = if plugin.is_hostile { &mut hostile } else { &mut others };
        names.push(plugin.name.as_str());
    }
    nested.build_plugins(&[&hostile[..], &others].concat())?;
    fs::write(nested.out.join("hostile.rs"), table(&hostile))?;
    fs::write(nested.out.join("others.rs"), table(&others))?;

    let built = nested.run(&Build {
        workspace: "images",
        packages: &["sampan-image-gate"],
        target: "wasm32-wasip2",
        rustflags: "",
    })?;
    copy_changed(&built.join("sampan_image_gate.wasm"), &nested.out.join("gate.wasm"))
}
