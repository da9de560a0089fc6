//! Runs components for the last release candidate of WASI 0.3, which Spin's SDKs use. Its interfaces are those of the release.
//!
//! A linker matches a pre-release only with itself, but ignores build metadata. So the `-` of the version becomes a `+`: no
//! section changes its size, and a component that imports both versions still has distinct names.
use std::borrow::Cow;
use wasmparser::{Parser, Payload};

const SUFFIX: &str = "-rc-2026-03-15";

/// Renames the imports and exports of the outermost component. An invalid file is left to the validator.
pub fn as_release(bytes: &[u8]) -> Cow<'_, [u8]> {
    let mut renamed = Cow::Borrowed(bytes);
    let mut rename = |name: &str| {
        let is_wasi = |stem: &&str| stem.starts_with("wasi:") && stem.ends_with("@0.3.0");
        if let Some(stem) = name.strip_suffix(SUFFIX).filter(is_wasi) {
            // The parser's names are slices of the file.
            renamed.to_mut()[stem.as_ptr().addr() - bytes.as_ptr().addr() + stem.len()] = b'+';
        }
    };

    let mut depth = 0;
    for payload in Parser::new(0).parse_all(bytes).map_while(Result::ok) {
        match payload {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth -= 1,
            Payload::ComponentImportSection(imports) if depth == 1 => {
                imports
                    .into_iter()
                    .flatten()
                    .for_each(|import| rename(import.name.name));
            }
            Payload::ComponentExportSection(exports) if depth == 1 => {
                exports
                    .into_iter()
                    .flatten()
                    .for_each(|export| rename(export.name.name));
            }
            _ => {}
        }
    }

    renamed
}
