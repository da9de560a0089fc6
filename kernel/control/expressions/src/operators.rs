//! Equality, order and arithmetic.
use crate::{
    Budget, Value,
    error::{EvalError, Evaluated},
    tree::Operator,
};
use jiff::Timestamp;
use std::cmp::Ordering;

impl<'a> Value<'a> {
    /// Compares any two values. Numbers are equal across their types; other values of different types are not.
    pub fn equals(&self, other: &Self, budget: &mut Budget) -> Evaluated<bool> {
        use Value as V;
        budget.charge(1)?;
        Ok(match (self, other) {
            (V::Null, V::Null) | (V::Optional(None), V::Optional(None)) => true,
            (V::Optional(Some(one)), V::Optional(Some(other))) => one.equals(other, budget)?,
            (V::Type(one), V::Type(other)) | (V::Format(one), V::Format(other)) => one == other,
            (V::Quantity(one), V::Quantity(other)) => one == other,
            (V::Url(one), V::Url(other)) => {
                budget.charge_bytes(one.bytes().min(other.bytes()))?;
                one == other
            }
            (V::Ip(one), V::Ip(other)) => one == other,
            (V::Cidr(one), V::Cidr(other)) => one == other,
            (V::Version(one), V::Version(other)) => one == other,
            _ if self.size() != other.size() => false,
            _ if self.is_list() && other.is_list() => self.has_items_of(other, budget)?,
            _ if self.is_map() && other.is_map() => self.has_entries_of(other, budget)?,
            _ => match self.compare(other, budget) {
                Err(error) if error.is_cost() => return Err(error),
                order => order == Ok(Ordering::Equal),
            },
        })
    }

    fn is_unordered(&self) -> bool {
        matches!(self, Value::JsonList(_, of) if of.is_unordered())
    }

    fn has_items_of(&self, other: &Self, budget: &mut Budget) -> Evaluated<bool> {
        let own = self.items(budget)?;
        let others = other.items(budget)?;
        for (item, counterpart) in own.iter().zip(&others) {
            if !(item.equals(counterpart, budget)? || (self.is_unordered() && item.is_in(&others, budget)?)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn has_entries_of(&self, other: &Self, budget: &mut Budget) -> Evaluated<bool> {
        for (key, value) in self.entries(budget)? {
            // `get` hides an object's fields that are null.
            let hidden = matches!((other, &key), (Value::JsonMap(fields, _), Value::String(name)) if fields.contains_key(&**name));
            match other.get(&key, budget)?.or(hidden.then_some(Value::Null)) {
                Some(counterpart) if counterpart.equals(&value, budget)? => {}
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    pub fn is_in(&self, items: &[Self], budget: &mut Budget) -> Evaluated<bool> {
        for item in items {
            if self.equals(item, budget)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub fn compare(&self, other: &Self, budget: &mut Budget) -> Evaluated<Ordering> {
        use Value as V;
        Ok(match (self, other) {
            (V::Bool(one), V::Bool(other)) => one.cmp(other),
            (V::Duration(one), V::Duration(other)) => one.cmp(other),
            (V::Timestamp(one), V::Timestamp(other)) => one.cmp(other),
            (V::String(one), V::String(other)) => {
                budget.charge_bytes(one.len().min(other.len()))?;
                str::cmp(one, other)
            }
            (V::Bytes(one), V::Bytes(other)) => {
                budget.charge_bytes(one.len().min(other.len()))?;
                one.cmp(other)
            }
            _ => match (self.integer(), other.integer()) {
                (Some(one), Some(other)) => one.cmp(&other),
                _ => {
                    let (one, other) = self.double().zip(other.double()).ok_or(EvalError::NoOverload)?;
                    one.partial_cmp(&other)
                        .ok_or_else(|| EvalError::failed("NaN values cannot be ordered"))?
                }
            },
        })
    }

    pub fn integer(&self) -> Option<i128> {
        match self {
            Value::Int(value) => Some((*value).into()),
            Value::Uint(value) => Some((*value).into()),
            _ => None,
        }
    }

    pub fn double(&self) -> Option<f64> {
        match self {
            Value::Double(value) => Some(*value),
            _ => self.integer().map(|value| value as f64),
        }
    }
}

pub(crate) fn apply<'a>(
    operator: Operator,
    left: &Value<'a>,
    right: &Value<'a>,
    budget: &mut Budget,
) -> Evaluated<Value<'a>> {
    Ok(Value::Bool(match operator {
        Operator::Equal => left.equals(right, budget)?,
        Operator::NotEqual => !left.equals(right, budget)?,
        Operator::Less => left.compare(right, budget)?.is_lt(),
        Operator::LessOrEqual => left.compare(right, budget)?.is_le(),
        Operator::Greater => left.compare(right, budget)?.is_gt(),
        Operator::GreaterOrEqual => left.compare(right, budget)?.is_ge(),
        Operator::In if right.is_map() => right.get(left, budget)?.is_some(),
        Operator::In => left.is_in(&right.items(budget)?, budget)?,
        _ => return arithmetic(operator, left, right, budget),
    }))
}

fn arithmetic<'a>(
    operator: Operator,
    left: &Value<'a>,
    right: &Value<'a>,
    budget: &mut Budget,
) -> Evaluated<Value<'a>> {
    use Operator::{Add, Divide, Multiply, Subtract};
    use Value as V;
    let time = |nanos: i128| {
        Timestamp::from_nanosecond(nanos)
            .map(V::Timestamp)
            .map_err(|_| overflow())
    };

    Ok(match (operator, left, right) {
        (_, V::Int(one), V::Int(other)) => V::Int(whole(operator, (*one).into(), (*other).into())?),
        (_, V::Uint(one), V::Uint(other)) => V::Uint(whole(operator, (*one).into(), (*other).into())?),
        (Add, V::Double(one), V::Double(other)) => V::Double(one + other),
        (Subtract, V::Double(one), V::Double(other)) => V::Double(one - other),
        (Multiply, V::Double(one), V::Double(other)) => V::Double(one * other),
        (Divide, V::Double(one), V::Double(other)) => V::Double(one / other),
        (Add | Subtract, V::Duration(one), V::Duration(other)) => {
            V::Duration(whole(operator, (*one).into(), (*other).into())?)
        }
        (Add, V::Duration(nanos), V::Timestamp(start)) | (Add | Subtract, V::Timestamp(start), V::Duration(nanos)) => {
            time(whole(operator, start.as_nanosecond(), (*nanos).into())?)?
        }
        (Subtract, V::Timestamp(one), V::Timestamp(other)) => {
            V::Duration(whole(operator, one.as_nanosecond(), other.as_nanosecond())?)
        }
        (Add, V::String(one), V::String(other)) => {
            budget.charge_bytes(one.len() + other.len())?;
            V::string([&**one, &**other].concat())
        }
        (Add, V::Bytes(one), V::Bytes(other)) => {
            budget.charge_bytes(one.len() + other.len())?;
            V::Bytes([&**one, &**other].concat().into())
        }
        (Add, ..) => {
            let mut items = left.items(budget)?;
            for item in right.items(budget)? {
                if !left.is_unordered() || !item.is_in(&items, budget)? {
                    items.push(item);
                }
            }
            V::list(items)
        }
        _ => return Err(EvalError::NoOverload),
    })
}

fn whole<T: TryFrom<i128>>(operator: Operator, one: i128, other: i128) -> Evaluated<T> {
    let result = match operator {
        Operator::Add => one.checked_add(other),
        Operator::Subtract => one.checked_sub(other),
        Operator::Multiply => one.checked_mul(other),
        Operator::Divide if other == 0 => return Err(EvalError::failed("division by zero")),
        Operator::Divide => one.checked_div(other),
        _ if other == 0 => return Err(EvalError::failed("modulus by zero")),
        _ => one.checked_rem(other),
    };
    result.and_then(|result| T::try_from(result).ok()).ok_or_else(overflow)
}

pub(crate) fn overflow() -> EvalError {
    EvalError::failed("integer overflow")
}
