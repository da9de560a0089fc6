//! The events of an object, oldest first.
use super::page::Page;
use sampan_api::views::Event;
use sampan_kinds::event::{chronology, seen, source};
use sampan_manifests::doc::Doc;
use sampan_printers::Moment;

pub fn describe(events: &[Doc], now: Moment, page: &mut Page) {
    if events.is_empty() {
        page.field(0, "Events", "<none>");
        return;
    }

    let mut events = Vec::from_iter(events.iter().map(|event| Event::new(&event.value)));
    events.sort_by_key(|event| chronology(event.json()));

    let rows = events.into_iter().map(|event| row(event, now));
    page.head(0, "Events");
    page.table(1, &["Type", "Reason", "Age", "From", "Message"], rows);
}

fn row(event: Event<'_>, now: Moment) -> Vec<String> {
    let message = event.message().trim().replace('\n', " ");
    let message = match event.involved_object().field_path() {
        "" => message,
        part => format!("{part}: {message}"),
    };
    vec![
        event.type_().to_owned(),
        event.reason().to_owned(),
        seen(event.json(), now),
        source(event.json()),
        message,
    ]
}
