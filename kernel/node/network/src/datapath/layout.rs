//! The static part of the table: its sets, and its chains with their hooks.
use super::{
    changes::Changes,
    enforcing::{self, ALLOWING, RECEIVING, UNRESTRICTED},
    guard::POLICY_PRIORITY,
    intervals,
    nft::{Element, Hook, HookPoint, SetKind, Verdict, set::*},
    registers::{FAMILIES, PacketRegisters, named, no_priority, number, rule, verdict},
    rules::{self, ASSIGNED},
    settings::Settings,
    silent::{self, SILENT},
};
use sampan_node_plugins::network::{Family, Range};

/// Maximum number of recorded session affinities, for all Services. Further clients get a random backend.
const MAX_AFFINITY_ENTRIES: u32 = 262_144;

/// Values of frontends without a backend, instead of a shape's number.
pub(super) const REJECT: u32 = 1;
pub(super) const DROP: u32 = 2;
/// Value of addresses and ports that are never redirected.
pub(super) const PASS: u32 = 3;

/// Sets, one for each family, whose elements count the connections of frontends.
pub(super) const COUNTED: &str = "counted";

fn sets() -> Vec<SetKind> {
    let mut sets = vec![
        kind("shapes".to_owned(), &[Field::Number], MapValue::Verdicts),
        kind("source-lists".to_owned(), &[Field::Number], MapValue::Verdicts),
        kind("refusals".to_owned(), &[Field::Number], MapValue::Verdicts),
        kind("speakers".to_owned(), &[Field::Interface], MapValue::Keys),
    ];
    for family in FAMILIES {
        sets.extend(match family {
            Family::V4 => sets_of(family, &KEYS_V4),
            Family::V6 => sets_of(family, &KEYS_V6),
        });
    }
    sets
}

/// Key types of a family's sets.
struct KeyTypes {
    address: &'static [Field],
    pair: &'static [Field],
    sender: &'static [Field],
    frontend: &'static [Field],
    place: &'static [Field],
    member: &'static [Field],
    client: &'static [Field],
    target: &'static [Field],
}

macro_rules! keys {
    ($address:expr) => {
        KeyTypes {
            address: &[$address],
            pair: &[$address, $address],
            sender: &[Field::Interface, $address],
            frontend: &[$address, Field::Protocol, Field::Port],
            place: &[$address, Field::Protocol, Field::Port, Field::Number],
            member: &[$address, Field::Protocol, Field::Port, $address, Field::Port],
            client: &[$address, $address, Field::Protocol, Field::Port],
            target: &[$address, Field::Port],
        }
    };
}

static KEYS_V4: KeyTypes = keys!(Field::V4);
static KEYS_V6: KeyTypes = keys!(Field::V6);

pub(super) fn kind(name: String, key: &'static [Field], holds: MapValue) -> SetKind {
    SetKind {
        name,
        key,
        holds,
        interval: false,
        dynamic: None,
        counts: false,
    }
}

/// A set of ranges.
pub(super) fn ranges(name: String, family: Family) -> SetKind {
    let keys = match family {
        Family::V4 => &KEYS_V4,
        Family::V6 => &KEYS_V6,
    };
    SetKind {
        interval: true,
        ..kind(name, keys.address, MapValue::Keys)
    }
}

fn sets_of(family: Family, keys: &'static KeyTypes) -> Vec<SetKind> {
    let of = |name, key, holds| kind(named(name, family), key, holds);
    let mut sets: Vec<SetKind> = ["own", ASSIGNED, "cluster"]
        .map(|name| ranges(named(name, family), family))
        .into();

    sets.extend([
        SetKind {
            interval: true,
            ..of("services", keys.address, MapValue::Verdicts)
        },
        of("senders", keys.sender, MapValue::Keys),
        of("hairpins", keys.pair, MapValue::Keys),
        of("rules-in", keys.address, MapValue::Verdicts),
        of("rules-out", keys.address, MapValue::Verdicts),
        of(UNRESTRICTED, keys.address, MapValue::Keys),
        SetKind {
            dynamic: Some(silent::MAX_ENTRIES),
            ..of(SILENT, keys.address, MapValue::Keys)
        },
        of("inside", keys.frontend, MapValue::Values(&[Field::Number])),
        of("outside", keys.frontend, MapValue::Values(&[Field::Number])),
        of("sourced", keys.frontend, MapValue::Values(&[Field::Number])),
        SetKind {
            counts: true,
            ..of(COUNTED, keys.frontend, MapValue::Keys)
        },
        of("inside-places", keys.place, MapValue::Values(keys.target)),
        of("outside-places", keys.place, MapValue::Values(keys.target)),
        of("inside-members", keys.member, MapValue::Keys),
        of("outside-members", keys.member, MapValue::Keys),
        SetKind {
            dynamic: Some(MAX_AFFINITY_ENTRIES),
            ..of("affinity", keys.client, MapValue::Values(keys.target))
        },
    ]);

    sets
}

/// Adds everything that does not depend on entries.
pub(super) fn begin(settings: &Settings, changes: &mut Changes) -> Result<(), super::settings::InvalidInterface> {
    sets().into_iter().for_each(|set| changes.set(set));
    let point = |hook, priority, is_nat| Some(HookPoint { hook, priority, is_nat });

    changes.chain(
        "spoofing",
        point(Hook::Prerouting, -300, false),
        rules::spoofing(settings)?,
    );
    changes.chain("spoofing-pods", None, rules::spoofing_pods());
    changes.chain("spoofing-nodes", None, rules::spoofing_nodes(settings)?);

    changes.chain(
        "refusing",
        point(Hook::Prerouting, -145, false),
        rules::by_origin("refuse", true),
    );
    let mut refusing_own = rules::by_origin("refuse", false);
    // The first rule has let the packets of open connections pass, which so cost nothing more.
    refusing_own.splice(1..1, FAMILIES.map(silent::recording));
    changes.chain("refusing-own", point(Hook::Output, -145, false), refusing_own);

    changes.chain(
        "balancing",
        point(Hook::Prerouting, -100, true),
        rules::by_origin("balance", true),
    );
    changes.chain(
        "balancing-own",
        point(Hook::Output, -100, true),
        rules::by_origin("balance", false),
    );

    policies(settings, changes);
    let leaving = [vec![silent::dropping(Family::V6)], rules::leaving(settings)?].concat();
    changes.chain("leaving", point(Hook::Postrouting, 100, true), leaving);
    changes.chain("rejecting", None, rules::reject());

    for family in FAMILIES {
        for side in ["inside", "outside"] {
            changes.chain(
                &named(&format!("refuse-{side}"), family),
                None,
                rules::refuse(side, family),
            );
            changes.chain(
                &named(&format!("balance-{side}"), family),
                None,
                rules::balance(side, family),
            );
            let sentinel = Element::value(PacketRegisters(family).sentinel_key(), number(REJECT));
            changes.add(&named(side, family), sentinel);
        }
        changes.add_all(&named("own", family), elements(&settings.pod_ranges, family));
        reject(&settings.service_ranges, family, changes);
    }

    without_backend(changes);
    Ok(())
}

/// Adds the chains that lead connections to the policies of pods.
fn policies(settings: &Settings, changes: &mut Changes) {
    for (name, hook, rules) in [
        ("forwarding", Hook::Forward, enforcing::forwarding(settings)),
        ("entering", Hook::Input, enforcing::entering(settings)),
        ("proxying", Hook::Output, enforcing::proxying(settings)),
    ] {
        let point = HookPoint {
            hook,
            priority: POLICY_PRIORITY,
            is_nat: false,
        };
        changes.chain(name, Some(point), rules);
    }
    changes.chain(ALLOWING, None, enforcing::allowing());
    changes.chain(RECEIVING, None, enforcing::receiving());
}

pub(super) fn elements(ranges: &[Range], family: Family) -> Vec<Element> {
    intervals::changes(&Vec::new(), &intervals::joined(ranges, family), family).1
}

/// Rejects the connections to these ranges that find no frontend.
pub(super) fn reject(ranges: &[Range], family: Family, changes: &mut Changes) {
    let rejected = elements(ranges, family).into_iter().map(|element| Element {
        data: (!element.is_end).then(|| Data::Verdict(Verdict::Goto("rejecting".to_owned()))),
        ..element
    });
    changes.add_all(&named("services", family), rejected);
}

/// Adds the handling of connections to frontends that have no shape.
fn without_backend(changes: &mut Changes) {
    for (refusal, verdict) in [(REJECT, Verdict::Goto("rejecting".to_owned())), (DROP, Verdict::Drop)] {
        changes.add("refusals", Element::verdict(number(refusal), verdict));
        changes.add("shapes", Element::verdict(number(refusal), Verdict::Accept));
    }
    changes.chain("passing", None, vec![rule([no_priority(), verdict(Verdict::Accept)])]);
    let pass = Verdict::Goto("passing".to_owned());
    changes.add("shapes", Element::verdict(number(PASS), pass));
}
