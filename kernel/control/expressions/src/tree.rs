//! A compiled expression: a tree whose names are resolved.
use regex::Regex;

#[derive(Debug)]
pub(crate) enum ExprNode {
    Constant(Constant),
    /// A declared variable.
    Variable(String),
    /// The variable of an enclosing loop, by its position from the outermost.
    Local(usize),
    Select(Box<ExprNode>, String, Selection),
    Index {
        of: Box<ExprNode>,
        index: Box<ExprNode>,
        optional: bool,
    },
    List(Vec<Element>),
    Map(Vec<(ExprNode, Element)>),
    /// `&&` if `decisive` is false, `||` if it is true.
    Logic {
        decisive: bool,
        terms: Vec<ExprNode>,
    },
    /// The condition and the two results.
    Conditional(Box<[ExprNode; 3]>),
    /// `or`, or with `unwrap`, `orValue`. The second operand is evaluated only if the first is empty.
    Or {
        operands: Box<[ExprNode; 2]>,
        unwrap: bool,
    },
    Binary(Operator, Box<[ExprNode; 2]>),
    /// A function of the library. A receiver is the first argument.
    Call(&'static str, Vec<ExprNode>),
    Loop(Box<Loop>),
}

#[derive(Debug)]
pub(crate) enum Constant {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(String),
    Bytes(Vec<u8>),
    Type(&'static str),
    Pattern(Regex),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    /// `a.b`
    Value,
    /// `has(a.b)`
    Presence,
    /// `a.?b`
    Optional,
}

/// An item of a list or a value of a map. An optional one (`[?a]`) is left out if it is empty.
#[derive(Debug)]
pub(crate) struct Element {
    pub value: ExprNode,
    pub optional: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

/// A macro that evaluates `body` with variables of its own.
#[derive(Debug)]
pub(crate) struct Loop {
    pub fold: Fold,
    pub range: ExprNode,
    /// True if it has two variables: the index or key, and the value.
    pub pairs: bool,
    pub filter: Option<ExprNode>,
    pub body: ExprNode,
}

/// The way in which a loop combines the results of its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fold {
    All,
    Exists,
    ExistsOne,
    List,
    Map,
    MapEntries,
    SortBy,
    OptMap,
    OptFlatMap,
}
