//! Progress bars on stderr, hidden unless it is a terminal.
use crate::terminal;
use indicatif::{ProgressBar, ProgressStyle};
use std::time::Duration;

pub use sampan_printers::size;

/// Returns a progress bar of bytes. `total` is 0 if it is not known yet.
pub fn bytes(what: &str, total: u64) -> ProgressBar {
    if !terminal::draws_progress() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new(total);
    style(
        &bar,
        "{msg:40!} [{bar:28}] {binary_bytes}/{binary_total_bytes} {binary_bytes_per_sec}",
    );
    bar.set_message(what.to_owned());
    bar
}

/// Returns a byte counter for a stream of unknown length.
pub fn stream(what: &str) -> ProgressBar {
    if !terminal::draws_progress() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new_spinner();
    style(
        &bar,
        "{spinner} {msg} {binary_bytes} {binary_bytes_per_sec} ({elapsed})",
    );
    bar.set_message(what.to_owned());
    bar
}

/// Returns a spinner with a message.
pub fn spinner(what: &str) -> ProgressBar {
    if !terminal::draws_progress() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new_spinner();
    style(&bar, "{spinner} {msg} ({elapsed})");
    bar.set_message(what.to_owned());
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}

fn style(bar: &ProgressBar, template: &str) {
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
}
