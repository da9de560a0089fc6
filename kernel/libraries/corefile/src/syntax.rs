//! Parses CoreDNS's Corefile, which has the syntax of a Caddyfile.

const MAX_DEPTH: usize = 8;

/// A line, and the lines of the block that it opens.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Directive {
    pub words: Vec<String>,
    pub block: Vec<Directive>,
}

/// Returns the words of a line without its comment. Quotes keep blanks and braces in a word, and stay around it.
fn words(line: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut word = String::new();
    let mut is_quoted = false;
    let mut is_escaped = false;
    for c in line.chars() {
        match c {
            '#' if !is_quoted => break,
            c if c.is_whitespace() && !is_quoted => all.push(std::mem::take(&mut word)),
            c => {
                is_quoted ^= c == '"' && !is_escaped;
                word.push(c);
            }
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    all.push(word);
    all.retain(|word| !word.is_empty());
    all
}

/// Returns the directives at the top; `None` if the braces do not match.
pub fn parse(text: &str) -> Option<Vec<Directive>> {
    let mut open = Vec::<Directive>::new();
    let mut current = Directive::default();
    for line in text.trim_start_matches('\u{FEFF}').lines() {
        let mut pending = Vec::new();
        for word in words(line).into_iter().chain(["\n".to_owned()]) {
            if !["{", "}", "\n"].contains(&word.as_str()) {
                pending.push(word);
                continue;
            }

            let directive = Directive {
                words: std::mem::take(&mut pending),
                block: Vec::new(),
            };
            if word == "{" {
                open.push(std::mem::replace(&mut current, directive));
            } else if !directive.words.is_empty() {
                current.block.push(directive);
            }
            if word == "}" {
                let closed = std::mem::replace(&mut current, open.pop()?);
                current.block.push(closed);
            }

            if open.len() > MAX_DEPTH {
                return None;
            }
        }
    }
    open.is_empty().then_some(current.block)
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::seeded::Random;

    fn directives(random: &mut Random, depth: usize, text: &mut String) -> Vec<Directive> {
        let one = |_| {
            let words = Vec::from_iter(
                (0..=random.index(3)).map(|_| random.pick(&["forward", ".", "\"a { # b\"", "{$X}", "é"]).to_owned()),
            );
            text.push_str(&words.join(random.pick(&[" ", "\t "])));
            let mut block = Vec::new();
            if depth < 3 && random.chance(1, 2) {
                text.push_str(" {\n");
                block = directives(random, depth + 1, text);
                text.push('}');
            }
            text.push_str(random.pick(&["\n", "\r\n", " # }\n\n"]));
            Directive { words, block }
        };
        (0..3).map(one).collect()
    }

    #[test]
    fn a_corefile_is_read_as_it_was_written() {
        for seed in 1..200 {
            let (mut random, mut text) = (Random::new(seed), String::new());
            let written = directives(&mut random, 0, &mut text);
            assert_eq!(parse(&text), Some(written), "{text}");
            assert_eq!(parse(&format!("{text}{}", random.pick(&["}", "a {"]))), None);
        }
    }
}
