//! Lists of the settings that are known to keep nobody out. A setting that is in no list holds back what it could affect.

/// Entries between spaces: a name, a name with `*` for any beginning or end, or `NAME=VALUE`.
pub struct AllowList(pub &'static str);

impl AllowList {
    pub fn has(&self, name: &str, value: &str) -> bool {
        self.0.split_whitespace().any(|entry| {
            if let Some(setting) = entry.split_once('=') {
                return setting == (name, value);
            }
            entry == name
                || entry.strip_suffix('*').is_some_and(|start| name.starts_with(start))
                || entry.strip_prefix('*').is_some_and(|end| name.ends_with(end))
        })
    }
}

/// A flag of a program. Its name is in lower case and without dashes; a word that is no flag has itself as its name.
pub struct Argument {
    pub name: String,
    pub value: String,
}

/// Reads `--name=value`, `--name value`, and `--name`, whose value is `true`.
pub fn arguments<'a>(words: impl Iterator<Item = &'a str>) -> Vec<Argument> {
    let mut words = words.peekable();
    let mut all = Vec::new();
    while let Some(word) = words.next() {
        let (name, value) = word.split_once('=').unwrap_or_else(|| {
            let value = words.next_if(|next| word.starts_with('-') && !next.starts_with('-'));
            (word, value.unwrap_or("true"))
        });
        all.push(Argument {
            name: name.trim_start_matches('-').to_lowercase(),
            value: value.to_owned(),
        });
    }
    all
}
