//! Progress bars on stderr, hidden unless it is a terminal.
use crate::terminal;
use indicatif::{ProgressBar, ProgressStyle};
use std::time::Duration;

pub use sampan_printers::size;

/// Returns a progress bar of bytes. `total` is 0 if it is not known yet.
pub fn bytes(what: &str, total: u64) -> ProgressBar {
    let template = "{msg:40!} [{bar:28}] {binary_bytes}/{binary_total_bytes} {binary_bytes_per_sec}";
    styled(|| ProgressBar::new(total), template, what)
}

/// Returns a progress bar of things that are counted.
pub fn items(what: &str, total: u64) -> ProgressBar {
    styled(
        || ProgressBar::new(total),
        "{msg} [{bar:28}] {pos}/{len} ({elapsed})",
        what,
    )
}

/// Returns a byte counter for a stream of unknown length.
pub fn stream(what: &str) -> ProgressBar {
    let template = "{spinner} {msg} {binary_bytes} {binary_bytes_per_sec} ({elapsed})";
    styled(ProgressBar::new_spinner, template, what)
}

/// Returns a spinner with a message.
pub fn spinner(what: &str) -> ProgressBar {
    let bar = styled(ProgressBar::new_spinner, "{spinner} {msg} ({elapsed})", what);
    if terminal::draws_progress() {
        bar.enable_steady_tick(Duration::from_millis(100));
    }
    bar
}

/// Prints a line to stderr in the place of a spinner, which then draws itself below it.
pub fn note_above(line: &str) {
    let erase = if terminal::draws_progress() { "\r\u{1b}[2K" } else { "" };
    terminal::note(&format!("{erase}{line}"));
}

fn styled(create: impl FnOnce() -> ProgressBar, template: &str, what: &str) -> ProgressBar {
    if !terminal::draws_progress() {
        return ProgressBar::hidden();
    }
    let bar = create();
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.set_message(what.to_owned());
    bar
}
