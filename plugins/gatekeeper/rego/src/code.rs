//! The compiled form of Rego: a tree of rules, whose statements refer to variables by number.
use crate::builtins::Builtin;
use regorus::Value;
use std::collections::BTreeMap;

/// The position of a variable among those of its rule.
pub type VariableId = usize;

/// The position of a node in the [`Tree`].
pub type NodeId = usize;

/// Once it is ordered, a term has at most one value.
#[derive(Clone)]
pub enum Term {
    Value(Value),
    Var(VariableId),
    /// A variable that gets its value here, as part of a pattern.
    Bind(VariableId),
    Input,
    /// A path below `data`.
    Data(Vec<Term>),
    /// A path below any other term.
    Index(Box<Term>, Vec<Term>),
    /// The members of a collection. In an object, keys and values alternate.
    Literal(Collection, Vec<Term>),
    Comprehension(Collection, Query),
    Call(Callee, Vec<Term>),
}

#[derive(Clone, Copy, PartialEq)]
pub enum Collection {
    Array,
    Set,
    Object,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Callee {
    Builtin(Builtin),
    Function(NodeId),
}

/// Statements, and the terms to evaluate for each of their solutions.
#[derive(Clone, Default)]
pub struct Query {
    pub body: Vec<Step>,
    pub heads: Vec<Term>,
}

#[derive(Clone)]
pub enum Step {
    /// Holds if the term is defined and not `false`.
    Test(Term),
    /// Once it is ordered, only the first term is a pattern.
    Unify(Term, Term),
    /// Has a solution for each member of the collection whose key and value fit the two patterns.
    Each(Term, [Term; 2]),
    /// Holds if the statements hold for each member of the collection, with its key and value in the two variables.
    Every(Term, [VariableId; 2], Vec<Step>),
    Not(Box<Step>),
    /// Once it is ordered, the heads are the variables that the statements bind.
    With(Vec<(Target, Term)>, Query),
    /// Stands for a rule that cannot be compiled.
    Fail(String),
}

/// What `with` replaces.
#[derive(Clone)]
pub enum Target {
    Input(Vec<Value>),
    Data(Vec<Value>),
    /// The result of a function.
    Result(Callee),
    /// The first function by the second, or by the value of a rule.
    Function(Callee, Callee),
}

/// One body of a rule. The heads are the keys of the rule's path that are not constant, and then its value. The arguments of a
/// function are its first variables.
pub struct Branch {
    pub query: Query,
    pub variables: usize,
}

/// One definition of a rule. Each further branch is an `else`.
pub struct Clause {
    pub branches: Vec<Branch>,
    /// The clause adds its value to a set.
    pub is_set: bool,
}

/// A constant path below `data`, with the rules that are defined there.
#[derive(Default)]
pub struct RuleNode {
    /// The path, for messages.
    pub name: String,
    pub children: BTreeMap<Value, NodeId>,
    pub clauses: Vec<Clause>,
    pub default: Option<Branch>,
    /// The number of arguments, if it is a function.
    pub arity: Option<usize>,
    /// The node is an object even without members, as a package is.
    pub is_object: bool,
    /// A clause of the node computes its keys, so it can add members to the node's children.
    pub has_computed_keys: bool,
}

/// The first node is `data` itself.
pub struct Tree(pub Vec<RuleNode>);

impl Tree {
    pub fn find(&self, path: &[Value]) -> Option<NodeId> {
        path.iter().try_fold(0, |id, key| self.0[id].children.get(key).copied())
    }
}

impl RuleNode {
    /// Returns whether all clauses have one constant value. As in OPA, the first that holds then ends the evaluation.
    pub fn is_constant(&self) -> bool {
        let branches = self.clauses.iter().flat_map(|clause| &clause.branches);
        let mut values = branches.map(|branch| match &branch.query.heads[..] {
            [Term::Value(value)] => Some(value),
            _ => None,
        });
        let first = values.next().flatten();
        first.is_some() && values.all(|value| value == first) && self.clauses.iter().all(|clause| !clause.is_set)
    }
}

impl Term {
    /// Adds the variables to `found`. Those within comprehensions count only if `is_deep`.
    pub fn variables(&self, is_deep: bool, found: &mut Vec<VariableId>) {
        let parts = match self {
            Term::Var(variable) | Term::Bind(variable) => return found.push(*variable),
            Term::Value(_) | Term::Input => return,
            Term::Comprehension(..) if !is_deep => return,
            Term::Comprehension(_, query) => {
                query.body.iter().for_each(|step| step.variables(is_deep, found));
                &query.heads
            }
            Term::Index(root, path) => {
                root.variables(is_deep, found);
                path
            }
            Term::Data(parts) | Term::Literal(_, parts) | Term::Call(_, parts) => parts,
        };
        parts.iter().for_each(|part| part.variables(is_deep, found));
    }
}

impl Step {
    /// As [`Term::variables`]. The body of `every` is like that of a comprehension.
    pub fn variables(&self, is_deep: bool, found: &mut Vec<VariableId>) {
        let (terms, steps): (Vec<&Term>, &[Step]) = match self {
            Step::Test(term) => (vec![term], &[]),
            Step::Unify(one, other) => (vec![one, other], &[]),
            Step::Each(collection, [key, value]) => (vec![collection, key, value], &[]),
            Step::Every(collection, _, body) => (vec![collection], if is_deep { body } else { &[] }),
            Step::Not(step) => return step.variables(is_deep, found),
            Step::With(modifiers, query) => (modifiers.iter().map(|(_, value)| value).collect(), &query.body),
            Step::Fail(_) => return,
        };
        terms.iter().for_each(|term| term.variables(is_deep, found));
        steps.iter().for_each(|step| step.variables(is_deep, found));
    }
}
