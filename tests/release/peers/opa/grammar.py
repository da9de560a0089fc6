"""Generates modules of Rego from its grammar. Each has the rule `result`."""

import json
from collections.abc import Callable
from random import Random
from typing import Any

from peers.opa.values import ANY, KEYS, call, collection, document, literal, untyped

COMPARISONS = ["==", "==", "!=", "<", "<=", ">", ">="]
OPERATORS = [*COMPARISONS, "+", "-", "*", "%", "&", "|", "in"]
UNARY = ["count", "is_string", "is_number", "type_name", "sort", "max", "object.keys", "to_number"]


class Module:
    """Methods take the variables that are bound, and how deeply they may still nest. A statement adds those it binds."""

    def __init__(self, random: Random, package: str) -> None:
        self.random, self.package = random, package
        self.documents: list[str] = []
        self.functions: list[tuple[str, int]] = []
        self.names = 0

    def one(self, *choices: Callable[[], str]) -> str:
        return self.random.choice(choices)()

    def new(self, bound: list[str]) -> str:
        self.names += 1
        bound.append(f"v{self.names}")
        return bound[-1]

    def scalar(self) -> str:
        return json.dumps(document(self.random, 0))

    def atom(self, bound: list[str]) -> str:
        return self.random.choice(bound) if bound and self.random.random() < 0.7 else self.scalar()

    def source(self, bound: list[str]) -> str:
        """Returns a term that is usually a collection, and can start a reference."""
        inputs = [f"input.parameters.{key}" for key in KEYS]
        constant = json.dumps(document(self.random, 2))
        members = collection("set", [self.atom(bound) for _ in range(3)])
        return self.random.choice([*inputs, untyped(constant), untyped(members), *self.documents * 2, *bound[-1:]])

    def reference(self, bound: list[str]) -> str:
        return self.source(bound) + self.one(
            lambda: "", lambda: f".{self.random.choice(KEYS)}", lambda: f"[{self.atom(bound)}]", lambda: "[0]"
        )

    def term(self, bound: list[str], depth: int) -> str:
        if depth <= 0:
            return self.one(lambda: self.atom(bound), lambda: self.atom(bound), lambda: self.reference(bound))

        def inner() -> str:
            return self.term(bound, self.random.randrange(depth))

        def own_call() -> str:
            name, arity = self.random.choice(self.functions or [("is_null", 1)])
            return f"{name}({', '.join(inner() for _ in range(arity))})"

        return self.one(
            inner,
            own_call,
            own_call,
            lambda: collection(self.random.choice(["array", "set"]), [inner(), inner()]),
            lambda: f"{{{self.atom(bound)}: {inner()}}}",
            lambda: f"({untyped(inner())} {self.random.choice(OPERATORS)} {untyped(inner())})",
            lambda: f"{self.random.choice(UNARY)}({untyped(inner())})",
            lambda: f'$"a{{{self.term(bound, 0)}}}"',
            lambda: self.comprehension(bound, depth - 1),
            lambda: self.comprehension(bound, depth - 1),
        )

    def comprehension(self, outer: list[str], depth: int) -> str:
        bound = list(outer)
        body, head = self.body(bound, depth), self.term(bound, 0)
        key = self.atom(bound)
        return self.random.choice([f"[{head} | {body}]", f"{{{head} | {body}}}", f"{{{key}: {head} | {body}}}"])

    def pattern(self, bound: list[str]) -> str:
        def part() -> str:
            return self.one(lambda: self.new(bound), lambda: self.new(bound), lambda: "_", self.scalar)

        return self.one(lambda: f"[{part()}, {part()}]", lambda: f'{{"a": {part()}}}', *[lambda: self.new(bound)] * 4)

    def condition(self, bound: list[str], depth: int) -> str:
        left, right = self.term(bound, depth), self.term(bound, 0)
        comparison = self.random.choice([*COMPARISONS, "="])
        return self.random.choice([left, f"{left} {comparison} {right}", f"{left} in {self.source(bound)}"])

    def every(self, outer: list[str], depth: int) -> str:
        bound = list(outer)
        names = ", ".join(self.new(bound) for _ in range(self.random.randint(1, 2)))
        return f"every {names} in {self.source(outer)} {{ {self.condition(bound, depth)} }}"

    def modifier(self, bound: list[str]) -> str:
        targets = ["input.parameters.a", "input.parameters.b.a", "input", *self.documents]
        return f" with {self.random.choice(targets + [name for name, _ in self.functions])} as {self.term(bound, 0)}"

    def statement(self, bound: list[str], depth: int) -> str:
        source, term = self.source(bound), self.term(bound, depth)
        modifier = self.modifier(bound) if self.random.random() < 0.1 else ""
        statement = self.one(
            lambda: f"some {self.pattern(bound)} in {source}",
            lambda: f"some {self.new(bound)}, {self.pattern(bound)} in {source}",
            lambda: f"{self.pattern(bound)} = {source}[{self.new(bound)}]",
            lambda: f"{self.new(bound)} := {source}[_]",
            lambda: f"{source}[{self.pattern(bound)}]",
            lambda: f"{self.new(bound)} := {term}",
            lambda: f"{term} = {self.new(bound)}",
            lambda: f"walk({source}, [{self.new(bound)}, {self.new(bound)}])",
            lambda: self.condition(bound, depth),
            lambda: f"not {self.condition(bound, depth)}",
            lambda: f"not {self.condition(bound, depth)}",
            lambda: self.every(bound, depth),
        )
        return statement + modifier

    def body(self, bound: list[str], depth: int, is_of_rule: bool = False) -> str:
        statements = [self.statement(bound, depth) for _ in range(self.random.randint(1, 3))]
        # Only a declaration must stand before the uses of its variable. In a comprehension, OPA's compiler can put such
        # a use too early, and then it has no value.
        if is_of_rule and not any(":=" in statement or "some " in statement for statement in statements):
            self.random.shuffle(statements)
        return "; ".join(statements)

    def clause(self, head: str, given: list[str]) -> str:
        """Each `@` in the head becomes a term."""
        bound = list(given)
        body = self.body(bound, 1, is_of_rule=True) if self.random.random() < 0.8 else ""
        first, *rest = head.split("@")
        return first + "".join(self.term(bound, 0) + part for part in rest) + (body and f" if {{ {body} }}")

    def rule(self, name: str) -> list[str]:
        arity = self.random.choice([0, 0, 0, 1, 2])
        given = [f"p{index}" for index in range(arity)]
        head = f"{name}({', '.join(given)})" if arity else name
        parts = [] if arity else [" contains @", " contains @", "[@] := @", ".a[@] := @", "[@].b contains @"]
        form = self.random.choice([" := @", " := @", " := true", *parts])
        lines = [self.clause(head + form, given) for _ in range(self.random.randint(1, 2))]
        if form not in parts:
            if " if " in lines[0] and self.random.random() < 0.5:
                lines[0] += self.clause(" else := @", given)
            if self.random.random() < 0.3:
                lines.append(f"default {head} := {self.scalar()}")
        if arity:
            self.functions.append((name, arity))
        else:
            self.documents.append(self.random.choice([name, f"data.{self.package}.{name}"]))
        return lines


def module(random: Random, package: str, builtins: list[dict[str, Any]]) -> str:
    if random.random() < 0.5:
        lines = [f"result := [value | value := {call(random, random.choice(builtins))}]"]
    else:
        grammar = Module(random, package)
        lines = [line for index in range(random.randrange(3)) for line in grammar.rule(f"r{index}")]
        bound: list[str] = []
        body = grammar.body(bound, 2)
        heads = [*bound, grammar.term(bound, 0) if lines else literal(random, ANY)]
        lines.append(f"result := [{collection('array', heads)} | {body}]")
    return "\n".join([f"package {package}", *lines])
