//! Evaluates a compiled expression, and charges each step to the budget.
use crate::{
    Bindings, Budget, Expression, Value,
    bindings::Bound,
    error::{EvalError, Evaluated},
    library, operators,
    tree::{Constant, Element, ExprNode, Fold, Loop, Selection},
    value::Text,
};
use std::rc::Rc;

/// Limit of the recursion, which fields of `variables` that read each other add to.
const MAX_DEPTH: usize = 200;

pub(crate) fn run<'a>(root: &'a ExprNode, bindings: &Bindings<'a>, budget: &mut Budget) -> Evaluated<Value<'a>> {
    budget.begin_expression();
    let mut evaluator = Evaluator {
        bindings,
        budget,
        locals: Vec::new(),
        computed: Vec::new(),
        depth: 0,
    };
    evaluator.value(root)
}

struct Evaluator<'a, 'b> {
    bindings: &'b Bindings<'a>,
    budget: &'b mut Budget,
    locals: Vec<Value<'a>>,
    /// The fields of `variables` that have been read.
    computed: Vec<(&'a str, Evaluated<Value<'a>>)>,
    depth: usize,
}

/// The state of `&&`, `||`, `all` or `exists`: a decisive term wins even over an error in another.
struct Junction {
    decisive: bool,
    error: Option<EvalError>,
}

impl Junction {
    fn new(decisive: bool) -> Self {
        Junction { decisive, error: None }
    }

    fn is_decided_by(&mut self, term: Evaluated<bool>) -> Evaluated<bool> {
        match term {
            Ok(holds) => return Ok(holds == self.decisive),
            Err(error) if error.is_cost() => return Err(error),
            Err(error) => self.error = self.error.take().or(Some(error)),
        }
        Ok(false)
    }

    fn undecided<'a>(self) -> Evaluated<Value<'a>> {
        self.error.map_or(Ok(Value::Bool(!self.decisive)), Err)
    }
}

impl<'a> Evaluator<'a, '_> {
    fn value(&mut self, node: &'a ExprNode) -> Evaluated<Value<'a>> {
        self.budget.charge(1)?;
        if self.depth >= MAX_DEPTH {
            return Err(EvalError::failed("the variables are nested too deeply"));
        }
        self.depth += 1;
        let value = match node {
            ExprNode::Constant(constant) => self.constant(constant),
            ExprNode::Variable(name) => self.bindings.get(name).map_or_else(|| Err(unbound(name)), Bound::value),
            ExprNode::Local(at) => self.locals.get(*at).cloned().ok_or(EvalError::NoOverload),
            ExprNode::Select(operand, field, selection) => self.select(operand, field, *selection),
            ExprNode::Index { of, index, optional } => self.index(of, index, *optional),
            ExprNode::List(elements) => self.list(elements),
            ExprNode::Map(entries) => self.map(entries),
            ExprNode::Logic { decisive, terms } => self.logic(*decisive, terms),
            ExprNode::Conditional(parts) => self
                .holds(&parts[0])
                .and_then(|holds| self.value(&parts[if holds { 1 } else { 2 }])),
            ExprNode::Or { operands, unwrap } => self.or(operands, *unwrap),
            ExprNode::Binary(operator, operands) => self.value(&operands[0]).and_then(|left| {
                let right = self.value(&operands[1])?;
                operators::apply(*operator, &left, &right, self.budget)
            }),
            ExprNode::Call(name, arguments) => self.call(name, arguments),
            ExprNode::Loop(repeated) => self.repeat(repeated),
        };
        self.depth -= 1;
        value.and_then(Value::within_depth)
    }

    fn holds(&mut self, node: &'a ExprNode) -> Evaluated<bool> {
        as_bool(self.value(node))
    }

    fn constant(&mut self, constant: &'a Constant) -> Evaluated<Value<'a>> {
        Ok(match constant {
            Constant::Null => Value::Null,
            Constant::Bool(value) => Value::Bool(*value),
            Constant::Int(value) => Value::Int(*value),
            Constant::Uint(value) => Value::Uint(*value),
            Constant::Double(value) => Value::Double(*value),
            Constant::String(text) => Value::String(Text::Borrowed(text)),
            Constant::Bytes(bytes) => {
                self.budget.charge_bytes(bytes.len())?;
                Value::Bytes(bytes.as_slice().into())
            }
            Constant::Type(name) => Value::Type(name),
            Constant::Pattern(pattern) => Value::Pattern(pattern),
        })
    }

    fn select(&mut self, operand: &'a ExprNode, field: &'a str, selection: Selection) -> Evaluated<Value<'a>> {
        let (operand, is_optional) = unwrapped(self.value(operand)?);
        let found = match &operand {
            None => None,
            Some(Value::Expressions(fields)) => self.compute(fields, field)?,
            Some(Value::Access(_)) => match (field, self.bindings.get("authorizer")) {
                ("requestResource", Some(Bound::Authorizer(request))) => Some(Value::Access(Rc::new(request.clone()))),
                _ => None,
            },
            Some(object @ Value::JsonMap(_, of)) if field.contains("__") => {
                object.get(&Value::string(of.unescaped(field)), self.budget)?
            }
            Some(map) if map.is_map() => map.get(&Value::String(Text::Borrowed(field)), self.budget)?,
            Some(_) => None,
        };
        match selection {
            Selection::Presence => Ok(Value::Bool(found.is_some())),
            Selection::Value if !is_optional => found.ok_or_else(|| EvalError::no_such_key(field)),
            _ => Ok(Value::optional(found)),
        }
    }

    fn compute(&mut self, fields: &'a [(String, Expression)], name: &str) -> Evaluated<Option<Value<'a>>> {
        self.budget.charge(fields.len() / 16)?;
        if let Some((_, known)) = self.computed.iter().find(|(known, _)| *known == name) {
            return known.clone().map(Some);
        }
        let Some((name, expression)) = fields.iter().find(|(known, _)| known == name) else {
            return Ok(None);
        };
        let locals = std::mem::take(&mut self.locals);
        let value = self.value(&expression.root);
        self.locals = locals;
        self.computed.push((name, value.clone()));
        value.map(Some)
    }

    fn index(&mut self, of: &'a ExprNode, index: &'a ExprNode, optional: bool) -> Evaluated<Value<'a>> {
        let (of, is_optional) = unwrapped(self.value(of)?);
        let index = self.value(index)?;
        let found = match &of {
            None => None,
            Some(list) if list.is_list() => match usize::try_from(index.integer().ok_or(EvalError::NoOverload)?) {
                Ok(at) => list.item(at, self.budget)?,
                Err(_) => None,
            },
            Some(map) => map.get(&index, self.budget)?,
        };
        match found {
            found if optional || is_optional => Ok(Value::optional(found)),
            Some(found) => Ok(found),
            None if of.is_some_and(|of| of.is_list()) => {
                Err(EvalError::failed(format!("index out of bounds: {}", index.text()?)))
            }
            None => {
                // The key is copied, and a loop may go on after the error.
                match &index {
                    Value::String(text) => self.budget.charge_bytes(text.len())?,
                    Value::Bytes(bytes) => self.budget.charge_bytes(bytes.len())?,
                    _ => {}
                }
                Err(EvalError::no_such_key(&index.text()?))
            }
        }
    }

    fn element(&mut self, element: &'a Element) -> Evaluated<Option<Value<'a>>> {
        match self.value(&element.value)? {
            value if !element.optional => Ok(Some(value)),
            Value::Optional(value) => Ok(value.as_deref().cloned()),
            _ => Err(EvalError::NoOverload),
        }
    }

    fn list(&mut self, elements: &'a [Element]) -> Evaluated<Value<'a>> {
        let items = elements.iter().filter_map(|element| self.element(element).transpose());
        items.collect::<Evaluated<_>>().map(Value::list)
    }

    fn map(&mut self, entries: &'a [(ExprNode, Element)]) -> Evaluated<Value<'a>> {
        let mut map = Vec::new();
        for (key, element) in entries {
            let key = self.value(key)?;
            if let Some(value) = self.element(element)? {
                self.insert(&mut map, key, value)?;
            }
        }
        Ok(Value::map(map))
    }

    fn insert(&mut self, map: &mut Vec<(Value<'a>, Value<'a>)>, key: Value<'a>, value: Value<'a>) -> Evaluated<()> {
        for (known, _) in &*map {
            if known.equals(&key, self.budget)? {
                return Err(EvalError::failed(format!("the map has the key {} twice", key.text()?)));
            }
        }
        map.push((key, value));
        Ok(())
    }

    fn logic(&mut self, decisive: bool, terms: &'a [ExprNode]) -> Evaluated<Value<'a>> {
        let mut junction = Junction::new(decisive);
        for term in terms {
            if junction.is_decided_by(self.holds(term))? {
                return Ok(Value::Bool(decisive));
            }
        }
        junction.undecided()
    }

    fn or(&mut self, operands: &'a [ExprNode; 2], unwrap: bool) -> Evaluated<Value<'a>> {
        match self.value(&operands[0])? {
            Value::Optional(None) => self.value(&operands[1]),
            Value::Optional(Some(value)) if unwrap => Ok(Value::clone(&value)),
            present @ Value::Optional(_) => Ok(present),
            _ => Err(EvalError::NoOverload),
        }
    }

    fn call(&mut self, name: &'static str, arguments: &'a [ExprNode]) -> Evaluated<Value<'a>> {
        let arguments = arguments
            .iter()
            .map(|argument| self.value(argument))
            .collect::<Evaluated<Vec<_>>>()?;
        match (arguments.first(), self.bindings.authorize) {
            (Some(Value::Access(_) | Value::Decision(_)), Some(authorize)) => {
                library::authorizer::call(name, &arguments, self.budget, authorize)
            }
            _ => library::call(name, &arguments, self.budget),
        }
    }

    /// Evaluates the body of a loop with these variables. Returns `None` if the filter skips them.
    fn step(
        &mut self,
        repeated: &'a Loop,
        first: Value<'a>,
        second: Option<Value<'a>>,
    ) -> Option<Evaluated<Value<'a>>> {
        let outer = self.locals.len();
        self.locals.push(first);
        self.locals.extend(second);
        let result = match repeated.filter.as_ref().map(|filter| self.holds(filter)) {
            Some(Ok(false)) => None,
            Some(Err(error)) => Some(Err(error)),
            _ => Some(self.value(&repeated.body)),
        };
        self.locals.truncate(outer);
        result
    }

    fn repeat(&mut self, repeated: &'a Loop) -> Evaluated<Value<'a>> {
        let range = self.value(&repeated.range)?;
        let fold = repeated.fold;
        let entries = match (fold, &range) {
            (Fold::OptMap | Fold::OptFlatMap, Value::Optional(value)) => {
                let result = value
                    .as_deref()
                    .and_then(|value| self.step(repeated, value.clone(), None));
                return Ok(match result.transpose()? {
                    Some(result) if fold == Fold::OptFlatMap => result,
                    result => Value::optional(result),
                });
            }
            (Fold::OptMap | Fold::OptFlatMap, _) => return Err(EvalError::NoOverload),
            _ if range.is_list() => (0..).map(Value::Int).zip(range.items(self.budget)?).collect(),
            _ => range.entries(self.budget)?,
        };

        let mut junction = Junction::new(fold == Fold::Exists);
        let mut results = Vec::new();
        for (key, value) in entries {
            let first = if repeated.pairs || range.is_map() {
                key
            } else {
                value.clone()
            };
            let Some(result) = self.step(repeated, first.clone(), repeated.pairs.then_some(value)) else {
                continue;
            };
            if !matches!(fold, Fold::All | Fold::Exists) {
                results.push((first, result?));
            } else if junction.is_decided_by(as_bool(result))? {
                return Ok(Value::Bool(junction.decisive));
            }
        }

        match fold {
            Fold::All | Fold::Exists => junction.undecided(),
            _ => self.combine(fold, results),
        }
    }

    /// Combines the results of a loop's body, each with the loop's first variable.
    fn combine(&mut self, fold: Fold, results: Vec<(Value<'a>, Value<'a>)>) -> Evaluated<Value<'a>> {
        match fold {
            Fold::ExistsOne => {
                let holding = results
                    .into_iter()
                    .map(|(_, result)| as_bool(Ok(result)).map(usize::from));
                Ok(Value::Bool(holding.sum::<Evaluated<usize>>()? == 1))
            }
            Fold::Map => Ok(Value::map(results)),
            Fold::MapEntries => {
                let mut map = Vec::new();
                for (_, entries) in results {
                    for (key, value) in entries.entries(self.budget)? {
                        self.insert(&mut map, key, value)?;
                    }
                }
                Ok(Value::map(map))
            }
            Fold::SortBy => library::lists::sorted(results, self.budget),
            _ => Ok(Value::list(results.into_iter().map(|(_, result)| result).collect())),
        }
    }
}

fn as_bool(value: Evaluated<Value<'_>>) -> Evaluated<bool> {
    match value? {
        Value::Bool(holds) => Ok(holds),
        _ => Err(EvalError::NoOverload),
    }
}

/// Unwraps an optional, and returns whether the value was one.
fn unwrapped(value: Value<'_>) -> (Option<Value<'_>>, bool) {
    match value {
        Value::Optional(value) => (value.as_deref().cloned(), true),
        value => (Some(value), false),
    }
}

fn unbound(name: &str) -> EvalError {
    EvalError::failed(format!("no such attribute(s): {name}"))
}
