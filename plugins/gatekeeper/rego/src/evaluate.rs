//! Runs ordered statements. Only an iteration calls itself for the statements after it, so long bodies need little stack.
use crate::{
    budget,
    code::{Branch, Callee, Collection, NodeId, Query, Step, Target, Term, Tree},
    sorting::{is_in_order, members},
};
use regorus::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The most bodies, iterations and terms within each other. It keeps a recursive rule within the 1 MiB of a plugin's stack.
const MAX_DEPTH: usize = 400;

/// Why a term has no value.
pub enum Stop {
    /// The statement does not hold.
    Undefined,
    /// The whole evaluation ends with this error.
    Failed(String),
}

impl From<String> for Stop {
    fn from(why: String) -> Self {
        Stop::Failed(why)
    }
}

/// Makes `None` of an undefined result.
fn optional<T>(result: Result<T, Stop>) -> Result<Option<T>, Stop> {
    match result {
        Err(Stop::Undefined) => Ok(None),
        other => other.map(Some),
    }
}

pub fn defined(value: &Value) -> Result<Value, Stop> {
    match value {
        Value::Undefined => Err(Stop::Undefined),
        _ => Ok(value.clone()),
    }
}

/// What `with` can replace.
#[derive(Clone)]
pub struct Context {
    pub input: Value,
    /// The paths below `data` that are replaced, from the outermost `with`.
    pub replaced: Vec<(Vec<Value>, Value)>,
    pub mocks: Vec<(Target, Value)>,
}

pub struct Machine<'a> {
    pub tree: &'a Tree,
    /// The part of `data` that no rule defines.
    pub base: &'a Value,
    pub context: Context,
    /// The values of the rules so far, for this context.
    pub known: BTreeMap<NodeId, Option<Value>>,
    pub depth: usize,
}

/// The solutions of a query.
struct Solutions<'a> {
    heads: &'a [Term],
    needs_all: bool,
    count: usize,
    /// The values of the heads, one solution after the other.
    values: Vec<Value>,
}

impl Machine<'_> {
    /// Returns the values of the heads, one solution after the other.
    fn solve(&mut self, query: &Query, frame: &mut [Value], needs_all: bool) -> Result<Vec<Value>, Stop> {
        Ok(self.solutions(&query.body, &query.heads, frame, needs_all)?.values)
    }

    /// Returns the solutions of the first branch that has any.
    pub fn branches(&mut self, branches: &[Branch], arguments: &[Value]) -> Result<Vec<Value>, Stop> {
        for Branch { query, variables } in branches {
            let mut frame = vec![Value::Undefined; *variables];
            frame
                .iter_mut()
                .zip(arguments)
                .for_each(|(variable, argument)| variable.clone_from(argument));
            let is_constant = query.heads.iter().all(|head| matches!(head, Term::Value(_)));
            let values = self.solve(query, &mut frame, !is_constant)?;
            if !values.is_empty() {
                return Ok(values);
            }
        }
        Ok(Vec::new())
    }

    fn solutions<'q>(
        &mut self,
        body: &[Step],
        heads: &'q [Term],
        frame: &mut [Value],
        needs_all: bool,
    ) -> Result<Solutions<'q>, Stop> {
        let mut found = Solutions {
            heads,
            needs_all,
            count: 0,
            values: Vec::new(),
        };
        self.run(body, frame, &mut found)?;
        Ok(found)
    }

    fn holds(&mut self, body: &[Step], frame: &mut [Value]) -> Result<bool, Stop> {
        Ok(self.solutions(body, &[], frame, false)?.count > 0)
    }

    pub fn nested<T>(&mut self, evaluate: impl FnOnce(&mut Self) -> Result<T, Stop>) -> Result<T, Stop> {
        budget::step()?;
        if self.depth == MAX_DEPTH {
            return Err(format!("the nesting is deeper than {MAX_DEPTH}: a rule may refer to itself").into());
        }
        self.depth += 1;
        let result = evaluate(self);
        self.depth -= 1;
        result
    }

    /// Adds the solutions to `found`. It is never undefined.
    fn run(&mut self, steps: &[Step], frame: &mut [Value], found: &mut Solutions<'_>) -> Result<(), Stop> {
        optional(self.nested(|this| this.run_steps(steps, frame, found))).map(drop)
    }

    fn run_steps(&mut self, mut steps: &[Step], frame: &mut [Value], found: &mut Solutions<'_>) -> Result<(), Stop> {
        while let [step, rest @ ..] = steps {
            let holds = match step {
                Step::Test(term) => !matches!(self.value(term, frame)?, Value::Bool(false)),
                Step::Unify(call @ Term::Call(..), term) => self.value(call, frame)? == self.value(term, frame)?,
                Step::Unify(pattern, term) => {
                    let value = self.value(term, frame)?;
                    self.fits(pattern, &value, frame)?
                }
                Step::Not(negated) => !self.holds(std::slice::from_ref(negated), frame)?,
                Step::Every(collection, [key_variable, value_variable], body) => {
                    each_member(&self.value(collection, frame)?, &mut |key, value| {
                        (frame[*key_variable], frame[*value_variable]) = (key.clone(), value.clone());
                        self.holds(body, frame)
                    })?
                }
                Step::Each(collection, patterns) => return self.iterate(collection, patterns, rest, frame, found),
                Step::With(modifiers, query) => return self.run_with(modifiers, query, rest, frame, found),
                Step::Fail(why) => return Err(why.clone().into()),
            };
            if !holds {
                return Ok(());
            }
            steps = rest;
        }

        let before = found.values.len();
        for head in found.heads {
            let value = self.value(head, frame).inspect_err(|_| found.values.truncate(before))?;
            found.values.push(value);
        }
        found.count += 1;
        Ok(())
    }

    fn iterate(
        &mut self,
        collection: &Term,
        patterns: &[Term; 2],
        rest: &[Step],
        frame: &mut [Value],
        found: &mut Solutions<'_>,
    ) -> Result<(), Stop> {
        let collection = self.value(collection, frame)?;
        let mut visit = |key: &Value, value: &Value| {
            budget::step()?;
            if self.fits(&patterns[0], key, frame)? && self.fits(&patterns[1], value, frame)? {
                self.run(rest, frame, found)?;
            }
            Ok(found.needs_all || found.count == 0)
        };
        each_member(&collection, &mut visit).map(drop)
    }

    /// The statements after a `with` run without its replacements, so it finds all its solutions first.
    fn run_with(
        &mut self,
        modifiers: &[(Target, Term)],
        query: &Query,
        rest: &[Step],
        frame: &mut [Value],
        found: &mut Solutions<'_>,
    ) -> Result<(), Stop> {
        let mut context = self.context.clone();
        for (target, term) in modifiers {
            let value = self.value(term, frame)?;
            match target {
                Target::Input(path) => put(&mut context.input, path, value),
                Target::Data(path) => context.replaced.push((path.clone(), value)),
                Target::Result(_) | Target::Function(..) => context.mocks.push((target.clone(), value)),
            }
        }
        let inner = self.within(context, |this| this.solutions(&query.body, &query.heads, frame, true))?;
        let mut values = inner.values.into_iter();
        for _ in 0..inner.count {
            for (head, value) in query.heads.iter().zip(&mut values) {
                if let Term::Var(variable) = head {
                    frame[*variable] = value;
                }
            }
            self.run(rest, frame, found)?;
        }
        Ok(())
    }

    pub fn within<T>(&mut self, context: Context, evaluate: impl FnOnce(&mut Self) -> T) -> T {
        let outer = (
            std::mem::replace(&mut self.context, context),
            std::mem::take(&mut self.known),
        );
        let result = evaluate(self);
        (self.context, self.known) = outer;
        result
    }

    /// Returns whether a value fits a pattern, and binds the pattern's variables.
    fn fits(&mut self, pattern: &Term, value: &Value, frame: &mut [Value]) -> Result<bool, Stop> {
        match (pattern, value) {
            (Term::Bind(variable), _) => frame[*variable] = value.clone(),
            (Term::Literal(Collection::Array, patterns), Value::Array(items)) if patterns.len() == items.len() => {
                for (pattern, item) in patterns.iter().zip(items.iter()) {
                    if !self.fits(pattern, item, frame)? {
                        return Ok(false);
                    }
                }
            }
            (Term::Literal(Collection::Object, patterns), Value::Object(fields))
                if patterns.len() == 2 * fields.len() =>
            {
                for field in patterns.chunks(2) {
                    let member = optional(self.value(&field[0], frame))?.and_then(|key| fields.get(&key));
                    if !member.map_or(Ok(false), |member| self.fits(&field[1], member, frame))? {
                        return Ok(false);
                    }
                }
            }
            (Term::Literal(Collection::Array | Collection::Object, _), _) => return Ok(false),
            _ => return Ok(optional(self.value(pattern, frame))?.is_some_and(|own| own == *value)),
        }
        Ok(true)
    }

    fn value(&mut self, term: &Term, frame: &mut [Value]) -> Result<Value, Stop> {
        match term {
            Term::Value(value) => Ok(value.clone()),
            Term::Var(variable) | Term::Bind(variable) => defined(&frame[*variable]),
            Term::Input => defined(&self.context.input),
            Term::Data(path) => self.nested(|this| this.values(path, frame).and_then(|path| this.document_at(&path))),
            Term::Index(root, path) => self.nested(|this| {
                let root = this.value(root, frame)?;
                let member = path
                    .iter()
                    .try_fold(&root, |above, key| Ok::<_, Stop>(&above[&this.value(key, frame)?]));
                defined(member?)
            }),
            Term::Literal(kind, members) => self.nested(|this| collection(*kind, this.values(members, frame)?, false)),
            Term::Comprehension(kind, query) => collection(*kind, self.solve(query, frame, true)?, true),
            Term::Call(callee, arguments) => self.nested(|this| this.call_with(*callee, arguments, frame)),
        }
    }

    fn values(&mut self, terms: &[Term], frame: &mut [Value]) -> Result<Vec<Value>, Stop> {
        let mut rest = terms.iter();
        std::iter::from_fn(|| Some(self.operand(rest.next()?, rest.as_slice(), frame))).collect()
    }

    /// OPA evaluates the calls among the `later` operands before a reference, so their errors count even if it is undefined.
    fn operand(&mut self, term: &Term, later: &[Term], frame: &mut [Value]) -> Result<Value, Stop> {
        let value = self.value(term, frame);
        let is_call = |term: &Term| matches!(term, Term::Call(..));
        if matches!(value, Err(Stop::Undefined)) && !is_call(term) {
            for call in later.iter().filter(|term| is_call(term)) {
                self.value(call, frame)?;
            }
        }
        value
    }

    /// Operators have two arguments, and need no allocation for them.
    fn call_with(&mut self, callee: Callee, arguments: &[Term], frame: &mut [Value]) -> Result<Value, Stop> {
        if let [one, other] = arguments {
            let arguments = [self.operand(one, &arguments[1..], frame)?, self.value(other, frame)?];
            return self.call(callee, &arguments);
        }
        let arguments = self.values(arguments, frame)?;
        self.call(callee, &arguments)
    }
}

/// Visits keys and values as long as `visit` returns true, and returns whether it always did. It is undefined for a scalar.
fn each_member(collection: &Value, visit: &mut dyn FnMut(&Value, &Value) -> Result<bool, Stop>) -> Result<bool, Stop> {
    let is_last = |result: &Result<bool, Stop>| !matches!(result, Ok(true));
    let last = match collection {
        _ if !is_in_order(collection) => members(collection)
            .into_iter()
            .map(|(key, value)| visit(key, value))
            .find(is_last),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .map(|(index, item)| visit(&index.into(), item))
            .find(is_last),
        Value::Set(items) => items.iter_sorted().map(|item| visit(item, item)).find(is_last),
        Value::Object(fields) => fields.iter_sorted().map(|(key, value)| visit(key, value)).find(is_last),
        _ => return Err(Stop::Undefined),
    };
    last.unwrap_or(Ok(true))
}

/// In an object, keys and values alternate. Only in a comprehension is it an error if a key has two values.
fn collection(kind: Collection, members: Vec<Value>, is_comprehension: bool) -> Result<Value, Stop> {
    Ok(match kind {
        Collection::Array => members.into(),
        Collection::Set => BTreeSet::from_iter(members).into(),
        Collection::Object => {
            let mut fields = BTreeMap::new();
            for field in members.chunks(2) {
                let before = fields.insert(field[0].clone(), field[1].clone());
                if is_comprehension && before.is_some_and(|before| before != field[1]) {
                    return Err("a comprehension has several values for one key".to_owned().into());
                }
            }
            fields.into()
        }
    })
}

/// Sets the value at a path. Whatever lies above it becomes an object.
pub fn put(mut into: &mut Value, path: &[Value], value: Value) {
    for key in path {
        if !matches!(into, Value::Object(_)) {
            *into = Value::new_object();
        }
        let Ok(fields) = into.as_object_mut() else { return };
        into = fields.get_or_insert_with(key.clone(), Value::new_object);
    }
    *into = value;
}
