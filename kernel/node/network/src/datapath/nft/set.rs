//! Sets and maps, and their elements.
use super::{
    expression::{Expression, Verdict},
    message::Bytes,
};

const INTERVAL: u32 = 4;
const MAP: u32 = 8;
const TIMEOUT: u32 = 16;
const DYNAMIC: u32 = 32;

const VERDICT_DATA: u32 = 0xffff_ff00;

/// Type of a field of a set's keys. The type numbers are those of the program `nft`, so that it can print the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::datapath) enum Field {
    V4,
    V6,
    Protocol,
    Port,
    Number,
    Interface,
}

impl Field {
    fn number(self) -> u32 {
        match self {
            Field::V4 => 7,
            Field::V6 => 8,
            Field::Protocol => 12,
            Field::Port => 13,
            Field::Number => 19,
            Field::Interface => 41,
        }
    }

    /// Returns the length, padded to whole registers.
    fn length(self) -> u32 {
        match self {
            Field::V6 | Field::Interface => 16,
            _ => 4,
        }
    }
}

/// Values of a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::datapath) enum MapValue {
    Keys,
    Values(&'static [Field]),
    Verdicts,
}

/// Definition of a set or map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::datapath) struct SetKind {
    pub(in crate::datapath) name: String,
    pub(in crate::datapath) key: &'static [Field],
    pub(in crate::datapath) holds: MapValue,
    /// The elements are the starts and ends of ranges.
    pub(in crate::datapath) interval: bool,
    /// Rules add elements, which expire; at most this many.
    pub(in crate::datapath) dynamic: Option<u32>,
    /// Each element counts the packets that it matched.
    pub(in crate::datapath) counts: bool,
}

impl SetKind {
    pub(super) fn write(&self, bytes: &mut Bytes, number: u32) {
        let kind = |fields: &[Field]| fields.iter().fold(0, |kind, field| kind << 6 | field.number());
        let length = |fields: &[Field]| fields.iter().map(|field| field.length()).sum();

        let mut flags = 0;
        if self.interval {
            flags |= INTERVAL;
        }
        if self.holds != MapValue::Keys {
            flags |= MAP;
        }
        if self.dynamic.is_some() {
            flags |= TIMEOUT | DYNAMIC;
        }

        bytes.text(2, &self.name);
        bytes.u32(3, flags);
        bytes.u32(4, kind(self.key));
        bytes.u32(5, length(self.key));
        match self.holds {
            MapValue::Keys => {}
            MapValue::Values(fields) => {
                bytes.u32(6, kind(fields));
                bytes.u32(7, length(fields));
            }
            MapValue::Verdicts => {
                bytes.u32(6, VERDICT_DATA);
                bytes.u32(7, 0);
            }
        }

        if let Some(most) = self.dynamic {
            bytes.nested(9, |bytes| bytes.u32(1, most));
        }
        bytes.u32(10, number);
        if self.counts {
            bytes.nested(17, |bytes| Expression::Counter.write_alone(bytes));
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::datapath) enum Data {
    Value(Vec<u8>),
    Verdict(Verdict),
}

/// An element of a set or map.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::datapath) struct Element {
    pub(in crate::datapath) key: Vec<u8>,
    /// Marks the end of a range; the key is the first address after it.
    pub(in crate::datapath) is_end: bool,
    pub(in crate::datapath) data: Option<Data>,
    /// Timeout and remaining time, in milliseconds.
    pub(in crate::datapath) stays: Option<(u64, u64)>,
}

impl Element {
    pub(in crate::datapath) fn key(key: Vec<u8>) -> Self {
        Element { key, ..Self::default() }
    }

    pub(in crate::datapath) fn value(key: Vec<u8>, data: Vec<u8>) -> Self {
        Element {
            data: Some(Data::Value(data)),
            ..Element::key(key)
        }
    }

    pub(in crate::datapath) fn verdict(key: Vec<u8>, verdict: Verdict) -> Self {
        Element {
            data: Some(Data::Verdict(verdict)),
            ..Element::key(key)
        }
    }

    /// Writes the element into a list. To remove an element, the key is sufficient.
    pub(super) fn write(&self, bytes: &mut Bytes, with_data: bool) {
        bytes.nested(1, |bytes| {
            bytes.nested(1, |bytes| bytes.bytes(1, &self.key));
            if self.is_end {
                bytes.u32(3, 1);
            }
            if !with_data {
                return;
            }
            match &self.data {
                Some(Data::Value(value)) => bytes.nested(2, |bytes| bytes.bytes(1, value)),
                Some(Data::Verdict(verdict)) => bytes.nested(2, |bytes| verdict.write(bytes)),
                None => {}
            }
            if let Some((whole, rest)) = self.stays {
                bytes.u64(4, whole);
                bytes.u64(5, rest);
            }
        });
    }
}
