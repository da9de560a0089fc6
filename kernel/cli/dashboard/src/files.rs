//! The files of the page, which the binary carries.

macro_rules! files {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../page/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = files![
    "actions.js",
    "api.js",
    "capacity.js",
    "charts.js",
    "comparison.js",
    "contexts.js",
    "deleted.js",
    "dialog.js",
    "dom.js",
    "drain.js",
    "editor.js",
    "facts.js",
    "history.js",
    "icon.svg",
    "index.html",
    "lists.js",
    "log-lines.js",
    "logs.js",
    "main.js",
    "object.js",
    "overview.js",
    "plan.js",
    "plugins.js",
    "problems.js",
    "route.js",
    "search.js",
    "style.css",
    "table.js",
    "trial.js",
    "undo.js",
];

/// Returns the media type and the text of the file at a URL's path.
pub fn at(path: &str) -> Option<(&'static str, &'static str)> {
    let wanted = match path.strip_prefix('/')? {
        "" => "index.html",
        name => name,
    };
    let (name, text) = FILES.iter().copied().find(|(name, _)| *name == wanted)?;
    let media_type = match name.rsplit('.').next()? {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some((media_type, text))
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_file_of_the_page_is_served_and_no_other() {
        for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/page")).unwrap() {
            let path = format!("/{}", entry.unwrap().file_name().display());
            assert!(super::at(&path).is_some(), "{path}");
        }
        assert_eq!(super::at("/../Cargo.toml"), None);
    }
}
