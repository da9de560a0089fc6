//! Builds the plugins that are not built in.
use anyhow::Result;
use sampan_nested_build::{Nested, table};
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
    Ok(())
}
