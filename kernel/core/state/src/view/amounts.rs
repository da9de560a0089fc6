//! Maps of resource names to quantities, as pods and nodes have them.
use crate::resource_list::ResourceList;
use sampan_api::quantity::{ParseQuantityError, Resources, units};
use serde::{
    Deserialize, Deserializer,
    de::{Error, MapAccess, Visitor},
};
use serde_json::value::RawValue;
use std::{borrow::Cow, collections::BTreeMap, fmt};

/// A map of resource names to quantities.
#[derive(Default)]
pub struct Amounts<'a> {
    pub cpu: Option<Text<'a>>,
    pub memory: Option<Text<'a>>,
    pub ephemeral_storage: Option<Text<'a>>,
    pub pods: Option<Text<'a>>,
    /// Unparsed JSON values.
    pub others: BTreeMap<Cow<'a, str>, &'a RawValue>,
}

impl<'de: 'a, 'a> Deserialize<'de> for Amounts<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct AmountsVisitor;

        impl<'de> Visitor<'de> for AmountsVisitor {
            type Value = Amounts<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map of resource names to quantities")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Amounts<'de>, A::Error> {
                let mut amounts = Amounts::default();
                while let Some(Text(name)) = map.next_key()? {
                    let amount = match &*name {
                        "cpu" => &mut amounts.cpu,
                        "memory" => &mut amounts.memory,
                        "ephemeral-storage" => &mut amounts.ephemeral_storage,
                        "pods" => &mut amounts.pods,
                        _ => {
                            amounts.others.insert(name, map.next_value()?);
                            continue;
                        }
                    };
                    if amount.is_some() {
                        return Err(Error::custom(format!("duplicate field `{name}`")));
                    }
                    *amount = map.next_value()?;
                }
                Ok(amounts)
            }
        }

        deserializer.deserialize_map(AmountsVisitor)
    }
}

impl Amounts<'_> {
    /// Parses all amounts. An extended resource whose amount is not a quantity counts as 0; `unreadable` names one of
    /// them.
    pub fn resources(&self, unreadable: &mut Option<String>) -> Result<ResourceList, ParseQuantityError> {
        let named = [
            ("cpu", &self.cpu),
            ("memory", &self.memory),
            ("ephemeral-storage", &self.ephemeral_storage),
            ("pods", &self.pods),
        ];
        let given = named
            .into_iter()
            .filter_map(|(name, text)| Some((name, &*text.as_ref()?.0)));
        let mut room = ResourceList::from(Resources::from_quantities(given)?);
        for (name, amount) in &self.others {
            match amount_of(amount) {
                Some(0) => {}
                Some(amount) => drop(room.others.insert(name.to_string(), amount)),
                None => *unreadable = Some(name.to_string()),
            }
        }
        Ok(room)
    }
}

/// Parses a quantity in whole units.
fn amount_of(json: &RawValue) -> Option<u64> {
    let text: Text<'_> = serde_json::from_str(json.get()).ok()?;
    units(&text.0).ok()?.try_into().ok()
}

/// A string, borrowed if the JSON has no escapes in it. Numbers are read as strings: `cpu: 1`.
pub struct Text<'a>(pub Cow<'a, str>);

impl<'de: 'a, 'a> Deserialize<'de> for Text<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextVisitor;
        impl<'de> Visitor<'de> for TextVisitor {
            type Value = Text<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string or a number")
            }
            fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<Text<'de>, E> {
                Ok(Text(Cow::Borrowed(text)))
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<Text<'de>, E> {
                Ok(Text(Cow::Owned(text.to_owned())))
            }
            fn visit_u64<E: Error>(self, number: u64) -> Result<Text<'de>, E> {
                Ok(Text(Cow::Owned(number.to_string())))
            }
            fn visit_i64<E: Error>(self, number: i64) -> Result<Text<'de>, E> {
                Ok(Text(Cow::Owned(number.to_string())))
            }
            fn visit_f64<E: Error>(self, number: f64) -> Result<Text<'de>, E> {
                Ok(Text(Cow::Owned(number.to_string())))
            }
        }
        deserializer.deserialize_any(TextVisitor)
    }
}
