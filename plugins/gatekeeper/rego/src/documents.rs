//! Computes the values of rules and functions. A rule is evaluated when it is first read, and once for each `with` around it.
use crate::{
    code::{Callee, NodeId, RuleNode, Target, Tree},
    evaluate::{Context, Machine, Stop, defined, put},
};
use regorus::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the value at a path below `data`, unless it is undefined. `base` is the part of `data` that no rule defines.
pub fn value_at(tree: &Tree, path: &[Value], base: &Value, input: Value) -> Result<Option<Value>, String> {
    let context = Context {
        input,
        replaced: Vec::new(),
        mocks: Vec::new(),
    };
    let mut machine = Machine {
        tree,
        base,
        context,
        known: BTreeMap::new(),
        depth: 0,
    };
    match machine.document_at(path) {
        Ok(value) => Ok(Some(value)),
        Err(Stop::Undefined) => Ok(None),
        Err(Stop::Failed(why)) => Err(why),
    }
}

fn member<'a>(value: &'a Value, path: &[Value]) -> &'a Value {
    path.iter().fold(value, |above, key| &above[key])
}

fn several_values(node: &RuleNode) -> String {
    format!("the rule {} has several values", node.name)
}

impl Machine<'_> {
    pub fn document_at(&mut self, path: &[Value]) -> Result<Value, Stop> {
        let replaced = &self.context.replaced;
        let above = replaced.iter().rposition(|(prefix, _)| path.starts_with(prefix));
        let mut value = match above.map(|at| &replaced[at]) {
            Some((prefix, value)) => member(value, &path[prefix.len()..]).clone(),
            None => self.original_at(path)?,
        };
        for (below, part) in self.context.replaced.iter().skip(above.map_or(0, |at| at + 1)) {
            if let Some(rest) = below.strip_prefix(path) {
                put(&mut value, rest, part.clone());
            }
        }
        defined(&value)
    }

    /// Evaluates only the rules on which the path depends. The result may be `Value::Undefined`.
    fn original_at(&mut self, path: &[Value]) -> Result<Value, Stop> {
        let mut id = 0;
        let mut rest = path;
        while let [key, after @ ..] = rest {
            let node = &self.tree.0[id];
            match node.children.get(key).filter(|_| !node.has_computed_keys) {
                Some(child) => (id, rest) = (*child, after),
                None if node.clauses.is_empty() && node.default.is_none() => return Ok(member(self.base, path).clone()),
                None => break,
            }
        }
        let node = &self.tree.0[id];
        let value = match self.document(id) {
            // OPA computes only the member that is asked for, so several values at another key are no error.
            Err(Stop::Failed(why)) if node.has_computed_keys && !rest.is_empty() && why == several_values(node) => {
                let mut part = Part::Empty;
                self.nested(|this| this.fill(id, &mut part, false, rest))?;
                part.finish()
            }
            whole => whole?,
        };
        Ok(value.map_or(Value::Undefined, |value| member(&value, rest).clone()))
    }

    fn document(&mut self, id: NodeId) -> Result<Option<Value>, Stop> {
        if let Some(known) = self.known.get(&id) {
            return Ok(known.clone());
        }
        let mut part = Part::Empty;
        self.nested(|this| this.fill(id, &mut part, false, &[]))?;
        let value = part.finish();
        self.known.insert(id, value.clone());
        Ok(value)
    }

    /// Adds the values of a node's rules and children. With `is_shared`, a rule above the node adds to the same part.
    /// Computed keys that lead away from the path `wanted` are left out.
    fn fill(&mut self, id: NodeId, part: &mut Part, is_shared: bool, wanted: &[Value]) -> Result<(), Stop> {
        let node = &self.tree.0[id];
        let conflict = || Stop::from(several_values(node));
        if node.arity.is_some_and(|arity| arity > 0) {
            return Ok(());
        }

        if node.is_object && (node.has_computed_keys || node.clauses.is_empty()) && !is_shared {
            *part = Part::Object(BTreeMap::new());
        }

        for clause in &node.clauses {
            let width = clause.branches.first().map_or(1, |branch| branch.query.heads.len());
            if clause.is_set && width == 1 && !is_shared {
                part.members().ok_or_else(conflict)?;
            }
            let values = self.branches(&clause.branches, &[])?;
            for (value, keys) in values.chunks(width).filter_map(<[_]>::split_last) {
                if keys.iter().zip(wanted).any(|(key, wanted)| key != wanted) {
                    continue;
                }
                let part = part.at(keys).ok_or_else(conflict)?;
                if clause.is_set {
                    part.members().ok_or_else(conflict)?.insert(value.clone());
                } else {
                    part.set(value).ok_or_else(conflict)?;
                }
            }
            if !values.is_empty() && node.is_constant() {
                break;
            }
        }

        if matches!(part, Part::Empty) {
            *part = self
                .branches(node.default.as_slice(), &[])?
                .pop()
                .map_or(Part::Empty, Part::Value);
        }

        for (key, child) in &node.children {
            let part = part.at(std::slice::from_ref(key)).ok_or_else(conflict)?;
            if is_shared || node.has_computed_keys {
                self.nested(|this| this.fill(*child, part, true, &[]))?;
                part.drop_if_hollow();
            } else if let Some(value) = self.document(*child)? {
                *part = Part::Value(value);
            }
        }
        Ok(())
    }

    pub fn call(&mut self, callee: Callee, arguments: &[Value]) -> Result<Value, Stop> {
        let is_mock =
            |target: &Target| matches!(target, Target::Result(old) | Target::Function(old, _) if *old == callee);
        match (self.context.mocks.iter().rfind(|mock| is_mock(&mock.0)), callee) {
            // A replacement can call the function that it replaces.
            (Some(&(Target::Function(_, new), _)), _) => {
                let context = Context {
                    mocks: Vec::new(),
                    ..self.context.clone()
                };
                self.within(context, |this| this.call(new, arguments))
            }
            (Some((_, result)), _) => Ok(result.clone()),
            (None, Callee::Builtin(builtin)) => defined(&builtin.call(arguments)?),
            (None, Callee::Function(id)) if self.tree.0[id].arity.unwrap_or_default() == 0 => {
                self.document(id)?.ok_or(Stop::Undefined)
            }
            (None, Callee::Function(id)) => self.function(id, arguments),
        }
    }

    fn function(&mut self, id: NodeId, arguments: &[Value]) -> Result<Value, Stop> {
        let node = &self.tree.0[id];
        let mut result = Part::Empty;
        for clause in &node.clauses {
            for value in self.branches(&clause.branches, arguments)? {
                let conflict = || format!("the function {} has several values for the same arguments", node.name);
                result.set(&value).ok_or_else(conflict)?;
            }
            if !matches!(result, Part::Empty) && node.is_constant() {
                break;
            }
        }
        match result.finish() {
            Some(value) => Ok(value),
            None => self
                .branches(node.default.as_slice(), arguments)?
                .pop()
                .ok_or(Stop::Undefined),
        }
    }
}

/// A document that rules are adding to. Its methods return `None` if two rules conflict.
enum Part {
    Empty,
    Value(Value),
    Set(BTreeSet<Value>),
    Object(BTreeMap<Value, Part>),
}

impl Part {
    fn at(&mut self, path: &[Value]) -> Option<&mut Part> {
        path.iter().try_fold(self, |part, key| {
            if matches!(part, Part::Empty) {
                *part = Part::Object(BTreeMap::new());
            }
            let Part::Object(fields) = part else { return None };
            Some(fields.entry(key.clone()).or_insert(Part::Empty))
        })
    }

    fn set(&mut self, value: &Value) -> Option<()> {
        if matches!(self, Part::Empty) {
            *self = Part::Value(value.clone());
            return Some(());
        }
        matches!(self, Part::Value(own) if own == value).then_some(())
    }

    fn members(&mut self) -> Option<&mut BTreeSet<Value>> {
        if matches!(self, Part::Empty) {
            *self = Part::Set(BTreeSet::new());
        }
        let Part::Set(members) = self else { return None };
        Some(members)
    }

    /// Below a rule that computes keys, an object exists only if a rule has put something into it.
    fn drop_if_hollow(&mut self) {
        if matches!(self, Part::Object(fields) if fields.values().all(|part| matches!(part, Part::Empty))) {
            *self = Part::Empty;
        }
    }

    fn finish(self) -> Option<Value> {
        match self {
            Part::Empty => None,
            Part::Value(value) => Some(value),
            Part::Set(members) => Some(members.into()),
            Part::Object(fields) => {
                let fields = fields.into_iter().filter_map(|(key, part)| Some((key, part.finish()?)));
                Some(BTreeMap::from_iter(fields).into())
            }
        }
    }
}
